//! Collection of the facts. All sources are queried concurrently under one deadline, so a slow one costs only its own data.

use super::facts::{ClosedTablet, Facts};
use crate::rest::routes::operations::leader;
use crate::rest::{App, Role};
use crate::telemetry::derived_states;
use cluster_client::Cluster;
use common::ids::TabletId;
use common::{Error, Result};
use futures::future::join_all;
use protocol::catalog::{Catalog, Tablet};
use protocol::rpc::master::telemetry::{GATEWAY_REPORT_INTERVAL, GatewayView, HotKeyQuery, TableOrder, TableQuery};
use protocol::rpc::master::{Command, Reply, TabletView};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The time that all sources have to answer.
const TIMEOUT: Duration = Duration::from_millis(2_500);
/// A closed tablet counts only if it stays closed for this many checks. Tablets of new tables and of splits open sooner.
const GRACE_CHECKS: usize = 10;
const GRACE_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The leader is asked for the reasons of closed tablets in at most this many tables.
const MAX_EXPLAINED_TABLES: usize = 10;
/// The number of tablets that are fetched of each such table, from its first closed one.
const MAX_EXPLAINED_TABLETS: u32 = 200;
/// The number of tables that are checked for compaction debt, and the number of hot keys that are checked.
const MAX_CANDIDATES: u32 = 50;

/// Takes a snapshot of the cluster within [`TIMEOUT`].
pub async fn gather(app: &App) -> Facts {
    let cluster: &Cluster = &app.cluster;
    let deadline = Instant::now() + TIMEOUT;
    let by_debt = TableQuery { order: TableOrder::Debt, limit: MAX_CANDIDATES, ..TableQuery::default() };
    let hottest = HotKeyQuery { window_seconds: 60, limit: MAX_CANDIDATES, ..HotKeyQuery::default() };
    let (masters, servers, dead_servers, faults, gateways, procedures, tables, hot_keys, derived, closed_tablets) = tokio::join!(
        before(deadline, leader::masters(cluster)),
        before(deadline, leader::servers(cluster)),
        before(deadline, leader::dead_servers(cluster)),
        before(deadline, leader::faults(cluster)),
        before(deadline, settled_gateways(cluster)),
        before(deadline, leader::procedures(cluster)),
        before(deadline, leader::tables(cluster, by_debt)),
        before(deadline, leader::hot_keys(cluster, hottest)),
        before(deadline, derived_states(app)),
        find_closed_tablets(cluster, deadline),
    );
    Facts {
        now: cluster.clock().now(),
        catalog: cluster.catalog(),
        version: env!("CARGO_PKG_VERSION"),
        is_gateway: app.role == Role::Gateway,
        has_runner: app.runner.is_some(),
        masters,
        servers,
        dead_servers,
        faults,
        gateways,
        procedures,
        indebted_tables: tables.map(|(_, tables)| tables),
        hot_keys,
        derived,
        closed_tablets,
    }
}

async fn before<T>(deadline: Instant, source: impl Future<Output = Result<T>>) -> Result<T> {
    let answer = timeout_at(deadline, Box::pin(source)).await;
    answer.unwrap_or_else(|_| Err(Error::unavailable(format!("no answer within {} s", TIMEOUT.as_secs_f64()))))
}

/// A new leader knows no gateways until their next reports, so an empty list is confirmed after one report interval.
async fn settled_gateways(cluster: &Cluster) -> Result<Vec<GatewayView>> {
    let gateways = leader::gateways(cluster).await?;
    if !gateways.is_empty() {
        return Ok(gateways);
    }
    sleep(GATEWAY_REPORT_INTERVAL).await;
    leader::gateways(cluster).await
}

/// The tablets that stay closed for the grace period. Where the leader gives no state, it is inferred from the local catalog.
async fn find_closed_tablets(cluster: &Cluster, deadline: Instant) -> Vec<ClosedTablet> {
    let mut catalog = cluster.catalog();
    let mut ids: Vec<TabletId> = catalog.live_tablets().filter(|tablet| !tablet.open).map(|tablet| tablet.id).collect();
    for _ in 0..GRACE_CHECKS {
        if ids.is_empty() {
            return Vec::new();
        }
        sleep(GRACE_CHECK_INTERVAL).await;
        catalog = cluster.catalog();
        ids.retain(|id| catalog.tablets.get(*id).is_some_and(|tablet| !tablet.open));
    }
    let closed: Vec<&Tablet> = ids.iter().filter_map(|id| catalog.tablets.get(*id)).collect();
    let mut firsts = closed.clone();
    firsts.dedup_by_key(|tablet| tablet.table);
    let mut pages = Vec::new();
    for first in firsts.into_iter().take(MAX_EXPLAINED_TABLES) {
        pages.push(before(deadline, cluster.submit(page_from(&catalog, first))));
    }
    let mut views: HashMap<TabletId, TabletView> = HashMap::new();
    for page in join_all(pages).await {
        if let Ok(Reply::Tablets { tablets, .. }) = page {
            views.extend(tablets.into_iter().map(|view| (view.id, view)));
        }
    }
    closed.into_iter().map(|tablet| described(tablet, views.remove(&tablet.id))).filter(|tablet| tablet.state != "open").collect()
}

/// The request for the page of tablets that starts with `first`.
fn page_from(catalog: &Catalog, first: &Tablet) -> Command {
    let previous = catalog.tablets_of(first.table).iter().take_while(|tablet| tablet.id != first.id).last();
    let after = catalog.table_by_id(first.table).zip(previous).map(|(table, tablet)| (table.name.clone(), tablet.range.start.clone()));
    Command::ListTablets { table: Some(first.table), after, limit: MAX_EXPLAINED_TABLETS }
}

fn described(tablet: &Tablet, view: Option<TabletView>) -> ClosedTablet {
    let inferred = if tablet.server.is_some() { "opening" } else { "waiting" };
    ClosedTablet {
        id: tablet.id,
        table: tablet.table,
        epoch: tablet.epoch,
        in_procedure: view.as_ref().is_some_and(|view| view.procedure.is_some()),
        waits_for_server: view.as_ref().and_then(|view| view.waits_for_server),
        failure: view.as_ref().and_then(|view| view.failure.clone()),
        state: view.map_or_else(|| inferred.to_owned(), |view| view.state),
    }
}
