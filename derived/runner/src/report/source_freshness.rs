//! Source freshness: watches the raw tables that declare a `freshness`, whether or not a derived table reads them.
//!
//! The time of a source's last write is kept in its [state](TableState), so a restart does not reset it. This task also deletes the
//! records of tables that are gone.

use super::failure_cause::version_hash;
use super::shared_state::SharedState;
use cluster_client::Cluster;
use common::Result;
use common::ids::TableId;
use common::schema::TableKind;
use common::time::Micros;
use common::version::RangeSet;
use futures::{StreamExt, stream};
use protocol::catalog::table_state::{self, LastWrite, SourceFreshness, TableState};
use protocol::catalog::{Alert, AlertKind, Catalog, RecordWrite};
use protocol::rpc::master::Command;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The time between two polls of a source.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A source that does not answer in this time is skipped, so that it delays no other.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// The sources that are polled at once.
const MAX_CONCURRENT_POLLS: usize = 16;
/// The last write of a busy source is stored at a tenth of its `freshness`, and at least this often.
const MAX_STORE_INTERVAL: Duration = Duration::from_secs(60);

/// The declarations of sources, by table.
pub type Sources = BTreeMap<TableId, SourceFreshness>;

/// Watches all sources until it is dropped.
pub async fn run(cluster: Arc<Cluster>, shared: Arc<SharedState>) {
    let mut seen: BTreeMap<TableId, LastWrite> = BTreeMap::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let catalog = cluster.catalog();
        let mut sources: Sources = SourceFreshness::all(&catalog).collect();
        sources.retain(|table, _| catalog.table_by_id(*table).is_some());
        seen.retain(|table, _| sources.contains_key(table));
        let began = cluster.clock().now();
        let polls: Vec<_> = sources.keys().map(|table| poll(cluster.clone(), *table)).collect();
        let versions: Vec<_> = stream::iter(polls).buffer_unordered(MAX_CONCURRENT_POLLS).collect().await;
        let (catalog, now) = (cluster.catalog(), cluster.clock().now());
        let (mut commands, mut alerts) = (Vec::new(), undeclared_alerts(&catalog, &sources));
        for (table, version) in versions.into_iter().flatten() {
            // Another gateway has seen a write that this poll may have missed.
            let is_overtaken = TableState::of(&catalog, table).last_write.is_some_and(|stored| began < stored.at && stored.at <= now);
            let Some(source) = sources.get(&table).filter(|_| !is_overtaken) else { continue };
            let last = last_write(&catalog, table, source, seen.get(&table).copied(), LastWrite { version, at: now });
            seen.insert(table, last);
            commands.extend(store(&catalog, table, source, last, now).ok().flatten());
            alerts.extend(alert(&catalog, table, source, last, now));
        }
        commands.extend(garbage(&catalog, &sources));
        commands.extend(alerts.into_iter().filter(|_| shared.alerts.get().is_some()));
        for command in commands {
            if let Err(e) = cluster.submit(command).await {
                tracing::debug!(error = %e, "cannot record the freshness of a source; retrying");
            }
        }
    }
}

/// The hash of a source's version.
async fn poll(cluster: Arc<Cluster>, id: TableId) -> Option<(TableId, u64)> {
    let table = cluster.catalog().table_by_id(id)?.clone();
    let version = tokio::time::timeout(POLL_TIMEOUT, cluster.snapshot(&table)).await.ok()?.ok()?;
    Some((id, version_hash(&version)))
}

/// The earliest sighting of the `polled` version.
fn last_write(catalog: &Catalog, table: TableId, source: &SourceFreshness, seen: Option<LastWrite>, polled: LastWrite) -> LastWrite {
    let known = [TableState::of(catalog, table).last_write, seen];
    match catalog.alerts.get(&(table, AlertKind::Stale)) {
        // The alert has no record of a write, and none is known since.
        Some(alert) if known == [None, None] => LastWrite { at: alert.since.before(source.freshness), ..polled },
        _ => known.into_iter().flatten().find(|known| known.version == polled.version).unwrap_or(polled),
    }
}

fn store(catalog: &Catalog, table: TableId, source: &SourceFreshness, last: LastWrite, now: Micros) -> Result<Option<Command>> {
    let interval = (source.freshness / 10).min(MAX_STORE_INTERVAL);
    if TableState::of(catalog, table).last_write.is_some_and(|stored| stored == last || now < stored.at.after(interval)) {
        return Ok(None);
    }
    let version = catalog.record(&table_state::key(table)).map_or(0, |record| record.version);
    let write = TableState { last_write: Some(last), ..TableState::default() }.write(table)?;
    Ok(Some(Command::write_records(vec![write.if_version(version)])))
}

/// The command that raises or settles the alert of a source.
fn alert(catalog: &Catalog, table: TableId, source: &SourceFreshness, last: LastWrite, now: Micros) -> Option<Command> {
    let (trouble, is_stale) = (AlertKind::Stale, last.at.after(source.freshness) <= now);
    if let Some(open) = catalog.alerts.get(&(table, trouble)) {
        return (!is_stale).then_some(Command::Settle { table, trouble, since: open.since });
    }
    let error = format!("no row has come since {}, and one is expected every {} s", last.at, source.freshness.as_secs_f64());
    let alert = Alert { table, trouble, since: now, windows: RangeSet::all(), error, owner: source.owner.clone(), is_source: true };
    is_stale.then_some(Command::Raise { alert })
}

/// Settles the alerts of sources that have lost their `freshness`.
fn undeclared_alerts(catalog: &Catalog, sources: &Sources) -> Vec<Command> {
    let is_raw = |table| catalog.table_by_id(table).is_some_and(|table| table.kind != TableKind::Derived);
    let over = catalog.alerts.values().filter(|a| a.trouble == AlertKind::Stale && is_raw(a.table) && !sources.contains_key(&a.table));
    over.map(|alert| Command::Settle { table: alert.table, trouble: alert.trouble, since: alert.since }).collect()
}

/// Deletes the records of tables that are gone, retired, or watched no more.
fn garbage(catalog: &Catalog, sources: &Sources) -> Option<Command> {
    let is_live = |id: TableId| sources.contains_key(&id) || catalog.table_by_id(id).is_some_and(|t| catalog.definition(&t.name).is_some());
    let states = catalog.records_under(table_state::PREFIX);
    let states = states.filter(|record| table_state::table_of(&record.key, table_state::PREFIX).is_some_and(|table| !is_live(table)));
    let declared = catalog.records_under(table_state::FRESHNESS_PREFIX).filter(|record| {
        table_state::table_of(&record.key, table_state::FRESHNESS_PREFIX).is_some_and(|table| catalog.tables.stored(table).is_none())
    });
    let writes: Vec<_> = states.chain(declared).map(|record| RecordWrite::delete(record.key.clone()).if_version(record.version)).collect();
    (!writes.is_empty()).then(|| Command::write_records(writes))
}
