//! What gateways and tablet servers see of the state, and what of it changes from one state to the next.

use super::{ByTable, ClusterState, DerivedState, Step, Tablet, TabletProcedure, differences};
use crate::entry::WHY_LOAD;
use common::delta_sync::Part;
use common::ids::{Incarnation, ProcedureId, Seq, ServerId, TableId, TabletId};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use imbl::OrdMap;
use protocol::catalog::erasure::{CHECKED, DONE, OPEN, UNCHECKED};
use protocol::catalog::{self, Catalog, CatalogChanges, RefreshState, feed_holds};
use protocol::connectors::captured;
use protocol::rpc::master::{DesiredTablet, SplitBy};
use std::collections::BTreeSet;

/// The catalog that gateways watch.
#[must_use]
pub fn catalog(state: &ClusterState) -> Catalog {
    Catalog::default().after(catalog_changes(None, state)).unwrap_or_default()
}

/// What brings a gateway's catalog from one state to another, in the time of what differs; `None`: from nothing.
#[must_use]
pub fn catalog_changes(from: Option<&ClusterState>, to: &ClusterState) -> CatalogChanges {
    let base = from.map(|from| from.version);
    let nothing = ClusterState::default();
    let from = from.unwrap_or(&nothing);
    let same_watermarks = from.watermarks == to.watermarks;
    CatalogChanges {
        cluster: None,
        base,
        version: to.version,
        tables: part(&from.tables, &to.tables, |_, table| Some(table.clone())),
        tablets: part(&from.tablets, &to.tablets, |id, tablet| Some(shown(*id, tablet))),
        servers: part(&from.servers, &to.servers, |id, s| s.live.then(|| catalog::Server { id: *id, address: s.address.clone() })),
        definitions: part(&from.definitions, &to.definitions, |name, d| Some(definition(name, d))),
        retired: part(&from.retired, &to.retired, |name, d| (!is_dropped(to, d.table)).then(|| definition(name, d))),
        definitions_version: to.definitions_version,
        published: published_part(from, to),
        cuts: part(&from.cuts.list, &to.cuts.list, |_, cut| Some(**cut)),
        cut_nodes: part(&from.cuts.nodes, &to.cuts.nodes, |_, node| Some(node.as_ref().clone())),
        cut_spans: part(&from.cuts.spans, &to.cuts.spans, |_, span| Some(span.as_ref().clone())),
        watermarks: (base.is_none() || !same_watermarks).then(|| to.watermarks.iter().map(|(id, at)| (*id, *at)).collect()),
        ingesting: (base.is_none() || from.ingesting != to.ingesting).then(|| to.ingesting.iter().copied().collect()),
        protected: (base.is_none() || from.protected != to.protected).then(|| to.protected.iter().copied().collect()),
        seeds: (base.is_none() || from.seeds != to.seeds).then(|| to.seeds.iter().map(|(id, since)| (*id, *since)).collect()),
        run_records: part(&from.outbox, &to.outbox, |_, record| Some(record.clone())),
        alerts: part(&from.alerts, &to.alerts, |_, alert| Some(alert.clone())),
        notices: part(&from.notices, &to.notices, |_, notice| Some(notice.clone())),
        change_records: (base.is_none() || from.changes != to.changes).then(|| to.changes.iter().cloned().collect()),
        records: part(&from.records, &to.records, |_, record| Some(record.clone())),
        stage_workers: None,
    }
}

/// What `show` makes of two maps, told apart; `None` is shown to nobody.
fn part<K, V, T>(from: &OrdMap<K, V>, to: &OrdMap<K, V>, show: impl Fn(&K, &V) -> Option<T>) -> Part<T>
where
    K: Ord + Clone,
    V: Clone + PartialEq,
    T: common::delta_sync::Keyed<Key = K>,
{
    let mut part = Part::default();
    for (key, value) in differences(from, to) {
        match value.and_then(|value| show(key, value)) {
            Some(item) => part.put.push(item),
            None => part.gone.push(key.clone()),
        }
    }
    part
}

/// Gateways see neither the definition nor the refresh state of a dropped roll-up.
fn is_dropped(state: &ClusterState, table: TableId) -> bool {
    state.tables.get(&table).is_some_and(|table| table.dropped.is_some())
}

fn shown(id: TabletId, t: &Tablet) -> catalog::Tablet {
    let server = t.owner.map(|(server, _)| server);
    catalog::Tablet { id, table: t.table, range: t.range.clone(), epoch: t.epoch, server, open: t.open }
}

/// Where derived tables stand depends on their claims too.
fn published_part(from: &ClusterState, to: &ClusterState) -> Part<RefreshState> {
    let mut part = Part::default();
    for table in refresh_state_changed(from, to) {
        match to.derived.get(&table).filter(|_| !is_dropped(to, table)) {
            Some(derived) => part.put.push(published(to, table, derived)),
            None => part.gone.push(table),
        }
    }
    part
}

/// Derived tables whose refresh state or claims differ.
fn refresh_state_changed(from: &ClusterState, to: &ClusterState) -> BTreeSet<TableId> {
    let refresh_state = differences(&from.derived, &to.derived).map(|(id, _)| *id);
    let claims = differences(&from.claims, &to.claims).map(|(id, _)| id);
    let claimed = claims.flat_map(|id| from.claims.get(id).into_iter().chain(to.claims.get(id))).map(|c| c.table);
    refresh_state.chain(claimed).collect()
}

fn definition(name: &str, d: &super::Definition) -> catalog::Definition {
    catalog::Definition {
        name: name.to_owned(),
        table: d.table,
        document: d.document.clone(),
        fingerprint: d.fingerprint.clone(),
        paused: d.paused,
        applied_at: d.applied_at,
    }
}

fn published(state: &ClusterState, table: TableId, d: &DerivedState) -> RefreshState {
    let claims: Vec<_> = state.claims.values().filter(|c| c.table == table).collect();
    let under_way = |c: &&super::Claim| catalog::ActiveRun { run: c.run, runner: c.runner.clone(), since: c.since };
    RefreshState {
        table,
        version: d.version,
        published_at: d.published_at,
        windows: d.windows.clone(),
        complete: d.complete.clone(),
        forced: d.due_anyway(),
        lacking: d.lacking.as_ref().and_then(|lacking| lacking.without(&d.forced)),
        inputs: d.inputs.clone(),
        claimed: claims.iter().fold(RangeSet::empty(), |all, c| all.union(&c.windows)),
        under_way: claims.iter().map(under_way).collect(),
        cancelled: d.cancelled.clone(),
        backfill: d.backfill.clone(),
        caught_up: d.caught_up,
        late_rows: d.late_rows,
        expired: d.expired.clone(),
        resumed: d.resumed,
        runs: d.runs.clone(),
        resyncing: d.unverified,
        delta: d.delta.clone(),
    }
}

/// The tablets that one incarnation of a server should hold.
#[must_use]
pub fn desired(state: &ClusterState, server: ServerId, incarnation: Incarnation) -> Vec<DesiredTablet> {
    let by_table = ByTable::of(state);
    state.tablets.keys().filter_map(|id| desired_tablet(state, &by_table, *id, (server, incarnation))).collect()
}

/// What one incarnation of a server should know of a tablet; `None`: it should not hold it. `by_table` is of the same state.
#[must_use]
pub fn desired_tablet(state: &ClusterState, by_table: &ByTable, id: TabletId, owner: (ServerId, Incarnation)) -> Option<DesiredTablet> {
    let tablet = state.tablets.get(&id).filter(|t| t.owner == Some(owner) && !is_closing(state, t))?;
    let derived = state.derived.get(&tablet.table);
    Some(DesiredTablet {
        tablet: id,
        range: tablet.range.clone(),
        epoch: tablet.epoch,
        table: tablet.table,
        pin: reader_pin(state, by_table, tablet).into_iter().chain(state.backup_pin(tablet.table, &tablet.range)).min(),
        ledger_fence: ledger_fence(state, tablet.table),
        age_hold: age_hold(state, by_table, tablet.table),
        runs: derived.map(|d| d.runs.clone()).unwrap_or_default(),
        // An aborted run of an unverified table may turn out to be published.
        aborted: derived.filter(|d| !d.unverified).map(|d| d.aborted.iter().map(|a| a.run).collect()).unwrap_or_default(),
        fences: fences(state, tablet),
        split: split(state, tablet),
        flush: flush(state, tablet),
        manifest_epoch: tablet.manifest_epoch,
        maintenance: state.maintenance_of(tablet.table, &tablet.range),
        writer_epoch: state.owner_of(tablet.table).map(|owner| owner.epoch),
    })
}

/// The version of the last step of any erasure. An erasure fences open tablets itself, so [`touched`] ignores it.
fn ledger_fence(state: &ClusterState, table: TableId) -> Option<u64> {
    state.tables.get(&table)?.spec.subject.as_ref()?;
    let last_done = state.records.range(DONE.to_owned()..format!("{DONE}~")).next_back().map(|(_, record)| record);
    let checks = state.records.get(CHECKED).into_iter().chain(state.records.get(&format!("{UNCHECKED}{table}")));
    state.records_under(OPEN).chain(last_done).chain(checks).map(|record| record.version).max()
}

/// All tablets of which a server may have to hear something else in `to`, which `by_table` is of, than in `from`: in the time of what
/// differs, but for fences and the holds of backups, which take a walk over all tablets.
#[must_use]
pub fn touched(from: &ClusterState, to: &ClusterState, by_table: &ByTable) -> BTreeSet<TabletId> {
    let mut touched: BTreeSet<_> = differences(&from.tablets, &to.tablets).map(|(id, _)| *id).collect();
    for (id, _) in differences(&from.procedures, &to.procedures) {
        let either = from.procedures.get(id).into_iter().chain(to.procedures.get(id));
        touched.extend(either.flat_map(TabletProcedure::tablets));
    }
    let mut tables = refresh_state_changed(from, to);
    for (id, _) in differences(&from.snapshots, &to.snapshots) {
        tables.extend(from.snapshots.get(id).into_iter().chain(to.snapshots.get(id)).map(|s| s.table.id));
    }
    let refresh_state: Vec<_> = tables.iter().flat_map(|id| from.derived.get(id).into_iter().chain(to.derived.get(id))).collect();
    tables.extend(refresh_state.iter().flat_map(|d| &d.inputs).map(|f| f.input));
    tables.extend(differences(&from.records, &to.records).filter_map(|(key, _)| feed_holds::table_of(key)));
    let checkpointed: BTreeSet<_> = differences(&from.records, &to.records).filter_map(|(key, _)| captured::table_of(key)).collect();
    tables.extend(to.tables.values().filter(|table| checkpointed.contains(table.name.as_str())).take(checkpointed.len()).map(|t| t.id));
    touched.extend(tables.iter().flat_map(|table| by_table.tablets(*table)));
    for (id, _) in differences(&from.maintenance, &to.maintenance) {
        let procedure = to.maintenance.get(id).or_else(|| from.maintenance.get(id));
        touched.extend(procedure.into_iter().flat_map(|p| by_table.tablets(p.table)));
    }
    if from.backup_holds != to.backup_holds {
        touched.extend(to.tablets.keys());
    }
    if from.fences != to.fences {
        touched.extend(to.tablets.iter().filter(|(_, t)| !t.logs.is_empty()).map(|(id, _)| *id));
    }
    touched
}

/// Whether a procedure wants the tablet closed: what is missing from its orders a server closes.
fn is_closing(state: &ClusterState, tablet: &Tablet) -> bool {
    under_way(state, tablet).is_some_and(|p| p.step != Step::Choosing)
}

fn under_way<'a>(state: &'a ClusterState, tablet: &Tablet) -> Option<&'a TabletProcedure> {
    state.procedures.get(&tablet.procedure?)
}

/// How the owner is to choose a key to split at.
fn split(state: &ClusterState, tablet: &Tablet) -> Option<SplitBy> {
    let split = under_way(state, tablet).filter(|p| p.step == Step::Choosing)?;
    Some(if split.why == WHY_LOAD { SplitBy::Load } else { SplitBy::Size })
}

/// The newest snapshot that lacks something of the tablet.
fn flush(state: &ClusterState, tablet: &Tablet) -> Option<ProcedureId> {
    state.snapshots_under_way().iter().find(|(_, s)| s.wants(tablet.table, &tablet.range)).map(|(id, _)| *id)
}

fn fences(state: &ClusterState, tablet: &Tablet) -> Vec<(ServerId, Incarnation, u64)> {
    let ends = tablet.logs.iter().filter_map(|l| Some((l.server, l.incarnation, state.fence_of(l.server, l.incarnation)?)));
    ends.collect()
}

/// The oldest seq of a tablet that somebody still reads changes from: a follower of the table, a feed consumer, its source, or a run
/// that takes its difference against an older version of the table it writes.
pub(super) fn reader_pin(state: &ClusterState, by_table: &ByTable, tablet: &Tablet) -> Option<Seq> {
    let followers = by_table.followers(tablet.table).filter_map(|id| state.derived.get(&id)).flat_map(|d| &d.inputs);
    let cursors = followers.filter(|f| f.input == tablet.table).map(|f| f.cursor.lowest(&tablet.range));
    let bases = state.claims.values().filter(|c| c.table == tablet.table).map(|c| c.base);
    let prefix = feed_holds::prefix_of(tablet.table);
    let holds = state.records.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
    let held = holds.filter_map(|(_, hold)| hold.parse::<VersionMap>().ok()).map(|version| version.lowest(&tablet.range));
    cursors.chain(bases).chain(held).chain(state.checkpoint_pin(tablet.table, &tablet.range)).min()
}

/// The earliest time at which a follower of an expiring table has judged ages, or at which one of its runs does.
fn age_hold(state: &ClusterState, by_table: &ByTable, table: TableId) -> Option<Micros> {
    state.tables.get(&table)?.max_age()?;
    let followers: BTreeSet<TableId> = by_table.followers(table).collect();
    let published = followers.iter().filter_map(|id| state.derived.get(id)?.delta.as_ref()?.times?.aged_at);
    published.chain(state.claims.values().filter(|claim| followers.contains(&claim.table)).map(|claim| claim.since)).min()
}
