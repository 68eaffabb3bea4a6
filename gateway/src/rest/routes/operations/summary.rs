//! The overview route: the problems that need attention, and the cluster's totals.

use super::attention::{Attention, Facts, evaluate, gather, is_responsive};
use super::response::json_off_thread;
use crate::rest::App;
use crate::rest::problem::ApiError;
use axum::extract::State;
use axum::response::Response;
use protocol::catalog::backups::Backups;
use protocol::rpc::master::ServerView;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use utoipa::ToSchema;

/// The state of the cluster at a glance. A value is null if the master leader did not provide it in time.
#[derive(Debug, Serialize, ToSchema)]
pub struct Overview {
    /// The current time.
    now: String,
    /// The problems, most severe first. At most five of a kind and severity are listed, and one more item counts the rest.
    attention: Vec<Attention>,
    /// The masters.
    masters: Option<ProcessCount>,
    /// The tablet servers. The total includes those that died in the last hour, unless they were drained or replaced.
    servers: Option<ProcessCount>,
    /// The gateways.
    gateways: Option<ProcessCount>,
    /// The number of tables.
    tables: usize,
    /// The tablets.
    tablets: TabletCount,
    /// The size of all SSTables and memtables, in bytes.
    bytes: Option<u64>,
    /// Rows read per second, over the last few seconds.
    reads: Option<u64>,
    /// Rows written per second, over the last few seconds.
    writes: Option<u64>,
    /// The number of running procedures.
    running_procedures: Option<usize>,
    /// The newest time to which a backup can restore the cluster. The loss of the object store loses all later writes.
    restorable_until: Option<String>,
    /// The age of that time, in seconds.
    restorable_age_seconds: Option<u64>,
    /// The number of derived tables in production, by state. The state is `unknown` if no gateway has reported it, and
    /// `unavailable` or `damaged` if the table cannot be read.
    derived: BTreeMap<String, u64>,
}

/// The number of processes of one role.
#[derive(Debug, Serialize, ToSchema)]
pub struct ProcessCount {
    /// The number of live processes.
    live: usize,
    /// The number of known processes.
    total: usize,
}

/// The number of tablets.
#[derive(Debug, Serialize, ToSchema)]
pub struct TabletCount {
    /// The number of tablets that serve requests.
    open: usize,
    /// The number of all tablets.
    total: usize,
}

impl ProcessCount {
    fn of(liveness: impl Iterator<Item = bool>) -> Self {
        let (live, total) = liveness.fold((0, 0), |(live, total), is_live| (live + usize::from(is_live), total + 1));
        Self { live, total }
    }
}

impl Overview {
    fn of(facts: &Facts) -> Self {
        let servers = facts.servers.as_ref().ok();
        let sum = |value: fn(&ServerView) -> u64| servers.map(|servers| servers.iter().map(value).fold(0, u64::saturating_add));
        let tablets: Vec<_> = facts.catalog.live_tablets().collect();
        let mut derived: BTreeMap<String, u64> = BTreeMap::new();
        for (_, state) in facts.derived_states() {
            *derived.entry(state.to_owned()).or_default() += 1;
        }
        let backups = Backups::of(&facts.catalog);
        Self {
            now: facts.now.to_rfc3339(),
            restorable_until: backups.restorable_until().map(|until| until.to_rfc3339()),
            restorable_age_seconds: backups.restorable_age(facts.now),
            attention: evaluate(facts),
            masters: facts.masters.as_ref().ok().map(|nodes| ProcessCount::of(nodes.iter().map(is_responsive))),
            servers: servers.map(|servers| ProcessCount::of(servers.iter().chain(facts.lost_servers()).map(|server| server.live))),
            gateways: facts.gateways.as_ref().ok().map(|gateways| ProcessCount::of(gateways.iter().map(|gateway| gateway.live))),
            tables: facts.catalog.tables.iter().count(),
            tablets: TabletCount { open: tablets.iter().filter(|tablet| tablet.open).count(), total: tablets.len() },
            bytes: sum(|server| server.bytes),
            reads: sum(|server| server.load.reads),
            writes: sum(|server| server.load.writes),
            running_procedures: facts.procedures.as_ref().ok().map(|all| all.iter().filter(|p| p.ended_at.is_none()).count()),
            derived,
        }
    }
}

/// Show the problems that need attention, and the cluster's totals.
///
/// The route answers within about three seconds, even if the masters do not. It then reports that as a problem.
#[utoipa::path(get, path = "/v1/admin/overview", tag = "admin", responses((status = 200, body = Overview)))]
pub async fn overview(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    let facts = gather(&app).await;
    json_off_thread(move || Overview::of(&facts)).await
}
