//! Input version cache: the last polled version, watermark and earliest event time of each input without windows, raw or derived.

use super::definition_cache::DefinitionCache;
use super::min_event_time;
use cluster_client::{Cluster, Snapshot, TabletScan};
use common::ids::TableId;
use common::partial_aggregate::{Function, Grouping, Measure};
use common::row::ReadSpec;
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, Result};
use futures::{StreamExt, TryStreamExt, stream};
use protocol::catalog::{Catalog, Tablet};
use protocol::connectors::captured::{Owner, Versions};
use protocol::rpc::tablet::StatusResponse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The poll interval for raw inputs of a definition that awaits its first build. Each such poll reads the oldest rows, or all rows.
const FIRST_BUILD_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The result of the last poll of a table.
#[derive(Clone, Debug)]
struct PolledInput {
    pin: VersionMap,
    /// `Some` once it was looked for at `pin` or before and lowered by all changes since.
    earliest: Option<Option<Micros>>,
    /// Rows changed at unknown times since `earliest` was found, so an earlier row may exist.
    stale: bool,
    /// Whether a reader still needed the earliest row.
    was_first: bool,
    /// See [`InputVersions::is_expired`].
    expired: bool,
    /// Whether `pin` is not the published checkpoint of its source. The source's other tables may then be pinned at another one.
    unaligned: bool,
    /// At most at `pin`; `Some` if somebody had yet to learn where to begin then.
    rows: Option<u64>,
    /// Monotonic.
    at: Duration,
    /// The loader's state at that time: the watermark, and whether a bulk ingest is open.
    load_state: (Option<Micros>, bool),
}

/// The last polled state of every input without windows.
#[derive(Default)]
pub struct InputVersions {
    seen: HashMap<TableId, PolledInput>,
    watermarks: BTreeMap<TableId, Micros>,
}

/// The versions of all raw inputs, which have all of each commit or none of it.
pub struct Snapshots {
    /// Monotonic, and by the wall clock. Both precede the versions.
    at: (Duration, Micros),
    tables: BTreeMap<TableId, Result<Snapshot>>,
    /// The names of the captured tables.
    captured: BTreeSet<String>,
}

impl Snapshots {
    /// Whether a source writes the table. Its version then comes from the catalog.
    #[must_use]
    pub fn is_captured(&self, table: &Table) -> bool {
        self.captured.contains(&table.name)
    }

    /// The versions that no [poll](InputVersions::poll) has taken.
    pub fn rest(self) -> impl Iterator<Item = (TableId, VersionMap)> {
        self.tables.into_iter().filter_map(|(table, found)| Some((table, found.ok()?.version)))
    }
}

impl InputVersions {
    /// The newest version seen.
    #[must_use]
    pub fn pin(&self, table: TableId) -> Option<&VersionMap> {
        self.seen.get(&table).map(|l| &l.pin)
    }

    /// Monotonic: when a table was looked at last; zero if never.
    #[must_use]
    pub fn at(&self, table: TableId) -> Duration {
        self.seen.get(&table).map_or(Duration::ZERO, |l| l.at)
    }

    /// See [`derived::due::Facts::earliest`].
    #[must_use]
    pub fn earliest(&self) -> BTreeMap<TableId, Micros> {
        self.seen.iter().filter_map(|(id, polled)| Some((*id, polled.earliest??))).collect()
    }

    /// The same for one table.
    #[must_use]
    pub fn earliest_of(&self, table: TableId) -> Option<Micros> {
        self.seen.get(&table)?.earliest?
    }

    /// See [`derived::due::Loads::watermarks`].
    #[must_use]
    pub fn watermarks(&self) -> &BTreeMap<TableId, Micros> {
        &self.watermarks
    }

    /// How many rows a table has at most; known while somebody has yet to begin with it.
    #[must_use]
    pub fn rows(&self, table: TableId) -> Option<u64> {
        self.seen.get(&table).and_then(|l| l.rows)
    }

    /// The time before which a new row changes where readers of a table begin.
    #[must_use]
    pub fn begin(&self, table: TableId) -> Micros {
        self.seen.get(&table).filter(|l| !l.stale).and_then(|l| l.earliest).map_or(Micros::MIN, |earliest| earliest.unwrap_or(Micros::MAX))
    }

    /// Whether it is known where readers of a table begin.
    #[must_use]
    pub fn knows_earliest(&self, table: TableId) -> bool {
        self.seen.get(&table).is_some_and(|l| l.earliest.is_some())
    }

    /// Whether [`Self::refresh_earliest`] may find an earlier row than the known one.
    #[must_use]
    pub fn is_earliest_stale(&self, table: TableId) -> bool {
        self.seen.get(&table).is_some_and(|l| l.stale)
    }

    /// Whether the cached version of a table predates a request to compute one of its readers. No run may read it until the next poll.
    /// The same holds for a captured table that is not at its source's checkpoint.
    #[must_use]
    pub fn is_expired(&self, table: TableId) -> bool {
        self.seen.get(&table).is_some_and(|l| l.expired || l.unaligned)
    }

    /// Expires the raw inputs of those `readers` that were backfilled, invalidated, resumed or redefined between two catalogs.
    /// Returns whether any expired.
    ///
    /// The requested run must read every write that was acknowledged before the request. With `on_change: ignore` or `late: ignore`,
    /// no later run would add a missed write.
    pub fn expire(&mut self, definitions: &DefinitionCache, readers: &BTreeSet<String>, before: &Catalog, after: &Catalog) -> bool {
        let requested = readers.iter().filter(|name| request_state(before, name) != request_state(after, name));
        let inputs = requested.filter_map(|name| definitions.compiled.get(name)).flat_map(|compiled| &compiled.artifact.inputs);
        let mut has_expired = false;
        for table in inputs.filter_map(|input| after.table(&input.name)).filter(|table| table.kind != TableKind::Derived) {
            if let Some(polled) = self.seen.get_mut(&table.id) {
                polled.expired = true;
                has_expired = true;
            }
        }
        has_expired
    }

    /// Asks the tablets of the raw inputs among `tables`.
    ///
    /// A table that does not answer keeps its old version. So do those that a view may combine with it, if they may share a commit.
    pub async fn take_snapshots(&self, cluster: &Cluster, catalog: &Catalog, mut tables: Vec<Arc<Table>>) -> Snapshots {
        let captured = Owner::tables(catalog);
        tables.retain(|table| table.kind != TableKind::Derived && !captured.contains(&table.name));
        let at = (cluster.clock().monotonic(), cluster.clock().now());
        let mut tables = cluster.snapshots(&tables, None).await;
        let failed: BTreeSet<TableId> = tables.iter().filter(|(_, found)| found.is_err()).map(|(id, _)| *id).collect();
        if let Some(since) = failed.iter().map(|id| self.at(*id)).min().filter(|_| cluster.has_two_phase_commits()) {
            let outage = cluster.clock().monotonic().saturating_sub(since);
            for id in catalog.cuts.connected(failed) {
                if let Some(found) = tables.get_mut(&id).filter(|found| found.as_ref().is_ok_and(|found| found.quiet <= outage)) {
                    *found = Err(Error::unavailable("it may share a commit with a table that does not answer"));
                }
            }
        }
        Snapshots { at, tables, captured }
    }

    /// Takes in the version of a table, and returns whether it changed.
    /// `catalog` is that of the `snapshots`. `first` means that a reader still needs the table's earliest event time.
    ///
    /// # Errors
    /// The errors of cluster reads, such as `Unavailable`.
    pub async fn poll(
        &mut self,
        cluster: &Arc<Cluster>,
        catalog: &Catalog,
        table: &Arc<Table>,
        first: bool,
        snapshots: &mut Snapshots,
    ) -> Result<bool> {
        let ((at, now), snapshot) = (snapshots.at, snapshots.tables.remove(&table.id).transpose()?);
        let is_captured = snapshots.is_captured(table);
        let watermark =
            if is_captured { derived::due::watermark(catalog, table, now) } else { derived::due::loader_watermark(catalog, table, now) };
        let loading = |catalog: &Catalog| (catalog.watermarks.get(&table.id).copied(), catalog.ingesting.contains(&table.id));
        let load_state = loading(catalog);
        // A captured table has the empty version until its first snapshot is published.
        let checkpoint = is_captured.then(|| Versions::of(catalog, &table.name).published.unwrap_or_default());
        let unaligned = checkpoint.as_ref().is_some_and(VersionMap::is_empty);
        let first = first && !unaligned;
        if let Some(checkpoint) = &checkpoint
            && let Some(polled) = self.seen.get_mut(&table.id)
        {
            polled.unaligned |= polled.pin != *checkpoint;
        }
        let known = self.seen.get(&table.id);
        let is_raw = table.kind != TableKind::Derived;
        if is_raw
            && first
            && known.is_some_and(|l| !l.expired)
            && snapshot.as_ref().is_none_or(|snapshot| snapshot.quiet > 2 * FIRST_BUILD_POLL_INTERVAL || !cluster.has_two_phase_commits())
            && known.is_some_and(|l| l.earliest.is_some() && l.load_state == load_state && at < l.at + FIRST_BUILD_POLL_INTERVAL)
        {
            return Ok(false);
        }
        let published = || VersionMap::whole(catalog.published(table.id).map(|p| p.version).unwrap_or_default());
        let pin = checkpoint.or(snapshot.map(|snapshot| snapshot.version)).unwrap_or_else(published);
        // A load began after `catalog` was read. Its rows may be in the snapshot, and must not count as complete up to the wall clock.
        if load_state == (None, false) && loading(&cluster.catalog()) != load_state {
            return Ok(false);
        }
        let mut earliest = known.and_then(|l| l.earliest);
        let mut rows = known.filter(|l| l.pin == pin).and_then(|l| l.rows);
        if first && (earliest.is_none() || rows.is_none()) {
            let tablets = cluster.status(table).await?;
            rows = Some(tablets.iter().map(|(_, tablet)| tablet.row_estimate).sum());
            earliest = Some(find_earliest(cluster, table, &tablets, &pin).await?);
        }
        let is_same = known.is_some_and(|l| l.pin == pin && l.earliest == earliest);
        // A first build may have read a later cut than the last poll, and no change scan covers the rows in between.
        let stale = known.is_some_and(|l| l.stale || (l.was_first && !first && l.pin != pin));
        self.seen.insert(table.id, PolledInput { pin, earliest, stale, was_first: first, expired: false, unaligned, rows, at, load_state });
        self.watermarks.extend(is_raw.then_some((table.id, watermark)));
        Ok(!is_same)
    }

    /// A changed row may be earlier than all before it.
    pub fn lower_earliest(&mut self, table: TableId, changed: Option<Micros>) {
        let (Some(polled), Some(changed)) = (self.seen.get_mut(&table), changed) else { return };
        match &mut polled.earliest {
            Some(_) if changed == Micros::MIN => polled.stale = true,
            Some(known) => *known = Some(known.map_or(changed, |known| known.min(changed))),
            None => {}
        }
    }

    /// Finds the earliest row of a table at the version last seen, and lowers the known one to it.
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn refresh_earliest(&mut self, cluster: &Arc<Cluster>, table: &Arc<Table>) -> Result<()> {
        let Some(polled) = self.seen.get_mut(&table.id) else { return Ok(()) };
        let found = find_earliest(cluster, table, &cluster.status(table).await?, &polled.pin).await?;
        polled.earliest = Some(polled.earliest.flatten().into_iter().chain(found).min());
        polled.stale = false;
        Ok(())
    }

    /// Forgets tables that are no more.
    pub fn forget(&mut self, catalog: &Catalog) {
        self.seen.retain(|id, _| catalog.table_by_id(*id).is_some());
        self.watermarks.retain(|id, _| self.seen.contains_key(id));
    }
}

/// The values that change with each request to compute a derived table: its ID, its fingerprint and its request counter.
fn request_state<'a>(catalog: &'a Catalog, name: &str) -> Option<(TableId, &'a str, u64)> {
    let definition = catalog.definition(name)?;
    Some((definition.table, definition.fingerprint.as_str(), catalog.published(definition.table).map_or(0, |p| p.resumed)))
}

/// The earliest event time of a table at `pin`; `None` if it is empty. If no row has a time it is the present, so that readers
/// still get a first window.
async fn find_earliest(
    cluster: &Arc<Cluster>,
    table: &Arc<Table>,
    tablets: &[(Tablet, StatusResponse)],
    pin: &VersionMap,
) -> Result<Option<Micros>> {
    let stored = tablets.iter().filter_map(|(_, tablet)| tablet.earliest).min();
    let has_rows = AtomicBool::new(false);
    let scan = |times| {
        let spec = ReadSpec { event_time: Some(times), ..ReadSpec::range(table.key_schema().data_range()) };
        let measures = table.time_column.iter().map(|time| Measure { function: Function::Min, column: time.clone() }).collect();
        let wanted = TabletScan { spec, grouping: Some(Grouping { keys: Vec::new(), measures }), ..TabletScan::default() };
        let each = tablets.iter().map(|(tablet, _)| cluster.scan_tablet(table, tablet, wanted.clone(), Some(pin.clone())));
        stream::iter(each.collect::<Vec<_>>()).flatten().inspect_ok(|groups| {
            has_rows.fetch_or(groups.num_rows() > 0, Ordering::Relaxed);
        })
    };
    let found = min_event_time::earliest(stored.map(Micros), scan).await?;
    Ok(found.or_else(|| has_rows.into_inner().then(|| cluster.clock().now())))
}
