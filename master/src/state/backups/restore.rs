//! Cluster restore: turns the state in a backup into the first state of a new cluster.
//!
//! Tables, definitions and refresh state stay. Servers, tablets and running work are replaced, and whatever reaches outside the cluster
//! is paused. The test `every_field_and_record_namespace_has_a_disposition` lists each part.

use super::ledger::Ledger;
use super::stored;
use crate::state::derived::{claims, environments};
use crate::state::model::history;
use crate::state::tables::{ddl, indexes, table_procedures};
use crate::state::tablets::tablet_gc;
use crate::state::{ByTable, ClusterState, RESTORE_GAP, Tablet, object_name, retain};
use common::Result;
use common::ids::{Epoch, ProcedureId, ServerId, TableId, TabletId};
use common::key::KeyRange;
use common::objects::{Referrer, SstableName};
use common::time::Micros;
use protocol::catalog::backups::{self, BackupSchedule, RESTORED, Restored, SCHEDULE};
use protocol::catalog::ddl::{Sequence, is_sequence_key};
use protocol::catalog::erasure::{RESTORE_STEP, RestoreStep};
use protocol::connectors::{ClaimRecord, Connector, ConnectorKind, Control, DEFINITIONS};
use protocol::environment;
use protocol::rpc::master::SnapshotStage;
use std::collections::{BTreeMap, BTreeSet};

/// The prefixes of the records that describe work in progress, or the repositories of the old cluster.
const RESET_RECORDS: [&str; 4] = [backups::REPOSITORIES, backups::FINISHED, backups::FAILURE, "erasure/lease"];
const INTERRUPTED: &str = "the cluster was restored from a backup";

/// What an operator must know of a restored state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreNotes {
    /// The environments that were dropped, because the backup lacks some of their tables. Those that hide a dropped table are not named.
    pub dropped_environments: Vec<String>,
    /// The tables of production that the backup lacks, and those that are derived from them.
    pub omitted_tables: Vec<String>,
    /// The sources and exports, as `kind/name`.
    pub paused_connectors: Vec<String>,
    /// Whether clients must wait until the rows of erased subjects are deleted.
    pub is_erasing: bool,
}

/// A state that is being restored. Its tables have no tablets until they are added.
#[derive(Debug)]
pub struct RestoredState {
    state: ClusterState,
    notes: RestoreNotes,
    /// For each home of SSTables, the highest epoch in their names.
    homes: BTreeMap<TabletId, Epoch>,
}

impl RestoredState {
    /// Begins with `state`, which is the backup's `cut` or an earlier one. The backup lacks the tables in `missing`, and
    /// has the named `snapshots`.
    ///
    /// # Errors
    /// `Internal` if a record cannot be encoded.
    pub fn new(
        mut state: ClusterState,
        cut: &ClusterState,
        missing: &BTreeSet<TableId>,
        snapshots: &BTreeSet<ProcedureId>,
        ledger: &Ledger,
        origin: &Restored,
    ) -> Result<Self> {
        let at = origin.restored_at;
        // System tables keep the rows of the time after `state`, so no id or change number of that time is given again.
        (state.ids, state.version) = (cut.ids.clone(), cut.version);
        state.ids.skip((TableId::default(), TabletId::default(), ServerId::default()), RESTORE_GAP);
        end_work(&mut state, at);
        // A backup has no entries of indexes. They are built again.
        indexes::remove_all(&mut state, at);
        let (of_production, others): (BTreeSet<_>, _) =
            with_readers(&state, missing).into_iter().partition(|id| state.is_in_production(*id));
        let dropped_environments = drop_environments(&mut state, &others, at);
        let omitted_tables = drop_tables(&mut state, &of_production, at);
        retain(&mut state.snapshots, |id, snapshot| snapshot.stage == SnapshotStage::Ready && snapshots.contains(id));
        forget_servers(&mut state);
        retain(&mut state.records, |key, _| !RESET_RECORDS.iter().any(|prefix| key.starts_with(prefix)));
        let is_erasing = ledger.apply(&mut state) || state.records.contains_key(RESTORE_STEP);
        if is_erasing {
            stored::put(&mut state, RESTORE_STEP, &RestoreStep::Deleting, at)?;
        }
        for key in Vec::from_iter(state.records.keys().filter(|key| is_sequence_key(key)).cloned()) {
            stored::update(&mut state, &key, at, |sequence: &mut Sequence| sequence.is_restored = true)?;
        }
        let paused_connectors = pause_connectors(&mut state, at)?;
        stored::update(&mut state, SCHEDULE, at, |schedule: &mut BackupSchedule| schedule.paused = true)?;
        stored::put(&mut state, RESTORED, origin, at)?;
        history::fork_cluster(&mut state, at);
        Ok(Self {
            state,
            notes: RestoreNotes { dropped_environments, omitted_tables, paused_connectors, is_erasing },
            homes: BTreeMap::new(),
        })
    }

    /// The state so far.
    #[must_use]
    pub fn state(&self) -> &ClusterState {
        &self.state
    }

    /// Adds a tablet that names `sstables`, and returns its id. It keeps the id that it `was`, if no other tablet has that.
    pub fn add_tablet(&mut self, table: TableId, range: KeyRange, was: (TabletId, Epoch), sstables: &[SstableName]) -> TabletId {
        let id = if self.state.tablets.contains_key(&was.0) { self.state.ids.tablet() } else { was.0 };
        self.state.tablets.insert(id, Tablet { epoch: was.1, ..Tablet::with_manifest(table, range) });
        self.pin(&Referrer::Tablet(id), sstables);
        id
    }

    /// Pins the SSTables of one tablet in a named snapshot.
    pub fn add_snapshot_part(&mut self, snapshot: ProcedureId, tablet: TabletId, sstables: &[SstableName]) {
        self.pin(&Referrer::Snapshot { name: object_name(snapshot), tablet }, sstables);
    }

    fn pin(&mut self, referrer: &Referrer, sstables: &[SstableName]) {
        self.state.pins.add(referrer, sstables);
        for name in sstables {
            let highest = self.homes.entry(name.home).or_default();
            *highest = name.epoch.max(*highest);
        }
    }

    /// The state. A home of SSTables that is no tablet any more is deleted once nothing pins them.
    #[must_use]
    pub fn finish(self) -> (ClusterState, RestoreNotes) {
        let Self { mut state, notes, homes } = self;
        for (home, epoch) in homes {
            match state.tablets.get_mut(&home) {
                Some(tablet) => tablet.epoch = tablet.epoch.max(epoch),
                None => {
                    tablet_gc::add_uncommitted(&mut state, home);
                    tablet_gc::raise(&mut state, home, |_| epoch.next());
                }
            }
        }
        state.version += 1;
        (state, notes)
    }
}

fn end_work(state: &mut ClusterState, at: Micros) {
    for claim in state.claims.keys().copied().collect::<Vec<_>>() {
        claims::abort(state, claim, at);
    }
    for procedure in state.copies.keys().copied().collect::<Vec<_>>() {
        table_procedures::fail(state, procedure, INTERRUPTED, at);
    }
    // Every tablet is restored at the published version, without staged rows.
    for table in state.derived.keys().copied().collect::<Vec<_>>() {
        if let Some(derived) = state.derived.get_mut(&table) {
            derived.runs.clear();
            derived.aborted.clear();
            derived.since_base.clear();
        }
    }
}

/// Adds the derived tables that read those of production, directly or not.
fn with_readers(state: &ClusterState, tables: &BTreeSet<TableId>) -> BTreeSet<TableId> {
    let (by_table, mut all) = (ByTable::of(state), tables.clone());
    let mut pending = Vec::from_iter(tables.iter().copied().filter(|id| state.is_in_production(*id)));
    while let Some(input) = pending.pop() {
        pending.extend(by_table.followers(input).filter(|reader| all.insert(*reader)));
    }
    all
}

/// Removes tables with their definitions, and returns their names.
fn drop_tables(state: &mut ClusterState, tables: &BTreeSet<TableId>, at: Micros) -> Vec<String> {
    let names = tables.iter().filter_map(|id| state.tables.get(id)).map(|table| table.name.clone()).collect();
    retain(&mut state.definitions, |_, definition| !tables.contains(&definition.table));
    tables.iter().for_each(|table| ddl::remove(state, *table, at));
    state.definitions_version += u64::from(!tables.is_empty());
    names
}

fn drop_environments(state: &mut ClusterState, missing: &BTreeSet<TableId>, at: Micros) -> Vec<String> {
    let names = missing.iter().filter_map(|id| state.tables.get(id)).map(|table| environment::of(&table.name).to_owned());
    let dropped: BTreeSet<String> = names.collect();
    let members: Vec<_> = state.tables.values().filter(|table| dropped.contains(environment::of(&table.name))).map(|t| t.id).collect();
    let hidden = state.tables.values().filter(|table| table.dropped.is_some());
    let hidden: BTreeSet<String> = hidden.map(|table| environment::of(&table.name).to_owned()).collect();
    state.protected.retain(|table| !members.contains(table));
    for name in &dropped {
        // An environment without definitions and seeds has only the tables that are removed next.
        let _ = environments::drop(state, name, at);
    }
    members.into_iter().for_each(|table| ddl::remove(state, table, at));
    dropped.difference(&hidden).cloned().collect()
}

fn forget_servers(state: &mut ClusterState) {
    state.tablets.clear();
    state.servers.clear();
    state.fences.clear();
    state.procedures.clear();
    state.past.clear();
    state.ended.clear();
    state.copies.clear();
    state.ingesting.clear();
    state.notices.clear();
    state.maintenance.clear();
    state.past_maintenance.clear();
    (state.pins, state.backup_holds) = Default::default();
}

fn pause_connectors(state: &mut ClusterState, at: Micros) -> Result<Vec<String>> {
    let connectors: Vec<Connector> = state.records_under(DEFINITIONS).map(|record| record.parse()).collect::<Result<_>>()?;
    let mut paused = Vec::new();
    for Connector { id, tables, removed, .. } in connectors {
        if removed {
            // Its worker would clean up the other database, which the old cluster may use again by now.
            let (own, progress) = ([id.definition_key(), id.control_key()], id.state_key(""));
            retain(&mut state.records, |key, _| !own.contains(key) && !key.starts_with(&progress));
            continue;
        }
        let mut control: Control = stored::get(state, &id.control_key()).unwrap_or_default();
        (control.paused, control.requests) = (true, control.requests + RESTORE_GAP);
        if id.kind == ConnectorKind::Export {
            // The target may have versions whose numbers this cluster gives again.
            let request = control.requests;
            control.resnapshots.extend(tables.into_iter().map(|link| (link.table, request)));
        }
        stored::put(state, &id.control_key(), &control, at)?;
        stored::update(state, &id.claim_key(), at, |claim: &mut ClaimRecord| claim.worker = None)?;
        paused.push(id.to_string());
    }
    Ok(paused)
}
