//! Telemetry: the heat map, the history of the cluster, and the status of gateways, in bounded memory and outside Raft.
//!
//! Reports of tablet servers and gateways go in, and replies to operators' queries come out. Nothing here reads a clock or does I/O.
//! See `docs/reference/internal-state.md#telemetry`.
//!
//! - `inbox` queues reports, `recorder` turns them into columns, and `archive` keeps the columns in tiers.
//! - `heat` is the traffic of one column by key range. It uses `counts`, `span`, and the re-bucketing of `grid`.
//! - `heat_map` and `history` answer queries on a window of columns, and `tables` lists tables.
//! - `gateways`, `derived_status` and `roster` hold the last reports of gateways, runners and tablet servers. `text` cuts their text.
//! - `query_history` holds the recent and the slow SQL queries.

mod archive;
mod counts;
mod derived_status;
mod gateways;
mod grid;
mod heat;
mod heat_map;
mod history;
mod inbox;
mod query_history;
mod recorder;
mod roster;
mod span;
mod tables;
mod text;

#[cfg(test)]
mod tests;

pub(crate) use tables::{TabletUsage, list_tables};

use crate::policy::{Now, StorageTotal};
use crate::state::ClusterState;
use common::ids::{Incarnation, ServerId};
use common::metrics::resources::Resources;
use common::{Error, Result};
use derived_status::DerivedStatus;
use gateways::Gateways;
use inbox::Inbox;
use parking_lot::{Mutex, MutexGuard};
use protocol::rpc::master::Report;
use protocol::rpc::master::telemetry::{
    DerivedSnapshot, GatewayOrders, GatewayReport, GatewayView, HeatMap, HeatQuery, HotKeyQuery, HotKeyView, ServerTelemetry,
    TelemetryReply,
};
use query_history::QueryHistory;
use recorder::{Page, Position, Recorder, Sample};
use roster::{LastContact, Roster};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The most masters whose resource usage is kept. Node ids ascend, so the lowest is dropped.
const MAX_MASTERS: usize = 32;

/// The leader's view of the cluster at the time of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Context<'a> {
    /// The term in which this master leads.
    pub(crate) term: u64,
    /// The applied state.
    pub(crate) state: &'a ClusterState,
    /// The size of all tables.
    pub(crate) storage: StorageTotal,
    /// The present.
    pub(crate) now: Now,
}

/// The reply to a follower.
#[derive(Debug, Serialize, Deserialize)]
struct Export {
    page: Page,
    servers: Vec<LastContact>,
}

/// The telemetry of one master.
///
/// Heartbeats take only `inbox` and `roster`, which are never held for long. The other locks belong to methods that may compute or
/// wait for many milliseconds: all that take a [`Context`], and [`Self::import`] and [`Self::position`].
#[derive(Debug, Default)]
pub(crate) struct Telemetry {
    inbox: Mutex<Inbox>,
    roster: Mutex<Roster>,
    /// Taken before `inbox` and `roster`. A query holds it only while it collects its columns.
    recorder: Mutex<Recorder>,
    /// Taken before `derived` and `inbox`.
    gateways: Mutex<Gateways>,
    derived: Mutex<DerivedStatus>,
    queries: Mutex<QueryHistory>,
    /// The last resource usage of this master, and of the followers that have reported to it.
    masters: Mutex<BTreeMap<u64, Resources>>,
    /// The sizes of `recorder`, `gateways` and `derived`, so that a scrape does not wait for those locks.
    history_bytes: AtomicUsize,
    gateway_bytes: AtomicUsize,
    derived_bytes: AtomicUsize,
}

impl Telemetry {
    /// Records a tablet server's heartbeat, and queues the telemetry that it carried for [`Self::advance`].
    pub(crate) fn record_heartbeat(&self, report: &Report, telemetry: Option<Box<ServerTelemetry>>, now: Now) {
        // A server repeats an unacknowledged message on its next stream.
        let recorded = || self.last_contact(report.server, report.incarnation, now).and_then(|contact| contact.stats);
        let telemetry = telemetry.filter(|new| new.stats.sequence == 0 || recorded().is_none_or(|old| old.sequence < new.stats.sequence));
        let stats = telemetry.as_ref().map(|telemetry| &telemetry.stats);
        self.roster.lock().record(report.server, report.incarnation, report.leaving, stats, now.monotonic);
        if let Some(telemetry) = telemetry {
            self.inbox.lock().push(Sample::Server(report.server, telemetry), now.monotonic);
        }
    }

    /// The last contact of any leader with this incarnation, as far as this master knows.
    pub(crate) fn last_contact(&self, server: ServerId, incarnation: Incarnation, now: Now) -> Option<LastContact> {
        self.roster.lock().get(server, incarnation, now.monotonic)
    }

    /// Records the queued reports, and drops entries that have expired. Returns the time until the next call is due.
    pub(crate) fn advance(&self, context: Context<'_>) -> Duration {
        self.roster.lock().retain(|server| !context.state.has_forgotten(server));
        self.gateway_bytes.store(self.current_gateways(context).bytes(), Ordering::Relaxed);
        self.derived_bytes.store(self.current_derived(context).bytes(), Ordering::Relaxed);
        self.queries.lock().expire(context.state, context.now.wall);
        self.record_inbox(&mut self.recorder.lock(), context)
    }

    /// Records the resource usage of a master.
    pub(crate) fn record_master(&self, node: u64, resources: Resources) {
        let mut masters = self.masters.lock();
        if masters.len() >= MAX_MASTERS && !masters.contains_key(&node) {
            masters.pop_first();
        }
        masters.insert(node, resources);
    }

    /// The last resource usage of a master.
    pub(crate) fn master_resources(&self, node: u64) -> Option<Resources> {
        self.masters.lock().get(&node).copied()
    }

    /// The recent and the slow SQL queries.
    pub(crate) fn query_history(&self, context: Context<'_>) -> TelemetryReply {
        let mut history = self.queries.lock();
        history.expire(context.state, context.now.wall);
        let (recent, slow) = history.lists();
        TelemetryReply::QueryHistory { recent, slow }
    }

    /// Records a gateway's heartbeat.
    ///
    /// # Errors
    /// Those of [`Gateways::report`].
    pub(crate) fn report_gateway(&self, report: GatewayReport, context: Context<'_>) -> Result<GatewayOrders> {
        let now = context.now.monotonic;
        let mut registry = self.current_gateways(context);
        self.inbox.lock().push(Sample::Gateway(gateways::bounded(&report.requests)), now);
        let cancel = registry.report(&report, now)?;
        self.queries.lock().record(&report.name, &report.finished);
        if !registry.elect_reporter(&report.id, now) {
            return Ok(GatewayOrders { cancel, derived_version: None });
        }
        let is_defined = |table: &str| context.state.definitions.contains_key(table);
        let version = self.current_derived(context).apply(&report.id, report.derived, is_defined, now);
        Ok(GatewayOrders { cancel, derived_version: Some(version) })
    }

    /// The gateways, ordered by name.
    pub(crate) fn gateways(&self, context: Context<'_>) -> Vec<GatewayView> {
        self.current_gateways(context).views(context.now.monotonic)
    }

    /// The first error that `check` gives for a live gateway.
    pub(crate) fn check_gateways(&self, now: Duration, check: fn(&GatewayView) -> Result<()>) -> Result<()> {
        self.gateways.lock().live(now).try_for_each(check)
    }

    /// Cancels a query with its gateway's next heartbeat.
    ///
    /// # Errors
    /// `NotFound` if no live gateway has reported it.
    pub(crate) fn cancel_query(&self, id: &str, context: Context<'_>) -> Result<()> {
        self.current_gateways(context).cancel(id)
    }

    /// One derived table with its whole status, or all without it.
    pub(crate) fn derived(&self, table: Option<&str>, context: Context<'_>) -> DerivedSnapshot {
        self.current_derived(context).snapshot(table, context.now.monotonic)
    }

    /// The cluster's totals over time.
    ///
    /// # Errors
    /// `InvalidArgument` if the window is out of range.
    pub(crate) fn history(&self, window_seconds: u64, context: Context<'_>) -> Result<TelemetryReply> {
        let window = self.current_recorder(context).window(window_seconds)?;
        Ok(TelemetryReply::History { step_seconds: window.step_seconds, points: history::points(&window) })
    }

    /// Traffic by key range and time.
    ///
    /// # Errors
    /// `InvalidArgument` if the window, the rows or the keys are out of range.
    pub(crate) fn heat_map(&self, query: &HeatQuery, context: Context<'_>) -> Result<HeatMap> {
        let window = self.current_recorder(context).window(query.window_seconds)?;
        let tables = &context.state.tables;
        heat_map::query(&window, query, move |id| tables.get(&id).map(|table| table.name.as_str()))
    }

    /// The hottest keys.
    ///
    /// # Errors
    /// `InvalidArgument` if the window is out of range.
    pub(crate) fn hot_keys(&self, query: &HotKeyQuery, context: Context<'_>) -> Result<Vec<HotKeyView>> {
        let window = self.current_recorder(context).window(query.window_seconds)?;
        Ok(history::hot_keys(&window, query, |id| context.state.tables.contains_key(&id)))
    }

    /// The next part of the history for a follower.
    ///
    /// # Errors
    /// `InvalidArgument` if `position` is neither null nor a result of [`Self::position`].
    pub(crate) fn export(&self, position: Value, context: Context<'_>) -> Result<Value> {
        let position: Option<Position> = serde_json::from_value(position)
            .map_err(|e| Error::invalid(format!("the position of a telemetry export is malformed ({e}): send null to start again")))?;
        let page = self.current_recorder(context).export(position.unwrap_or_default(), context.now)?;
        let servers = self.roster.lock().export(context.now.monotonic);
        to_json(&Export { page, servers })
    }

    /// On a follower, the position to send to the leader. Drops the reports and queries that an earlier leadership has left.
    ///
    /// # Errors
    /// `Internal` if it has no JSON form.
    pub(crate) fn position(&self) -> Result<Value> {
        let position = self.recorder.lock().position();
        self.inbox.lock().take();
        *self.queries.lock() = QueryHistory::default();
        to_json(&position)
    }

    /// On a follower, takes a result of the leader's [`Self::export`]. Returns whether the leader has more.
    ///
    /// # Errors
    /// An error if it has an unknown format. The copy is then unchanged.
    pub(crate) fn import(&self, export: Value, now: Now) -> Result<bool> {
        let Export { page, servers } =
            serde_json::from_value(export).map_err(|e| Error::invalid(format!("the leader's telemetry has an unknown format: {e}")))?;
        let mut recorder = self.recorder.lock();
        if !recorder.import(&page, now)? {
            return Ok(false);
        }
        self.history_bytes.store(recorder.bytes(), Ordering::Relaxed);
        self.roster.lock().import(servers, now.monotonic);
        Ok(page.more)
    }

    /// The memory that the queue, the history, the gateways and the status of derived tables take.
    pub(crate) fn bytes(&self) -> usize {
        let stored = [&self.history_bytes, &self.gateway_bytes, &self.derived_bytes].map(|bytes| bytes.load(Ordering::Relaxed));
        self.inbox.lock().bytes() + stored.iter().sum::<usize>()
    }

    fn record_inbox(&self, recorder: &mut Recorder, context: Context<'_>) -> Duration {
        let samples = self.inbox.lock().take();
        let next = recorder.advance(context.term, samples, context.storage, context.now);
        self.history_bytes.store(recorder.bytes(), Ordering::Relaxed);
        next
    }

    fn current_recorder(&self, context: Context<'_>) -> MutexGuard<'_, Recorder> {
        let mut recorder = self.recorder.lock();
        self.record_inbox(&mut recorder, context);
        recorder
    }

    fn current_gateways(&self, context: Context<'_>) -> MutexGuard<'_, Gateways> {
        let mut registry = self.gateways.lock();
        registry.expire(context.term, context.now.monotonic);
        registry
    }

    fn current_derived(&self, context: Context<'_>) -> MutexGuard<'_, DerivedStatus> {
        let mut status = self.derived.lock();
        status.prune(context.state.definitions_version, |table| context.state.definitions.contains_key(table));
        status
    }
}

fn to_json(value: &impl Serialize) -> Result<Value> {
    serde_json::to_value(value).map_err(|e| Error::internal(format!("telemetry does not encode: {e}")))
}
