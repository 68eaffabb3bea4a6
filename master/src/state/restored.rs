//! State recovery: brings a checkpoint up to date with the manifests and WALs in the object store.
//!
//! The checkpoint may be some seconds old. The leader writes a checkpoint before it deletes objects or creates tablets
//! (`server::procedures`). Every tablet that has served is therefore in it, at least as the output of a procedure.
//!
//! The manifests have newer epochs, WALs and incarnations. Ids may have been allocated after the checkpoint, so all counters
//! continue [`RESTORE_GAP`] higher.

use super::derived::claims;
use super::model::history;
use super::tables::table_procedures;
use super::tablets::{procedures, tablet_gc};
use super::{ClusterState, Step, TableStep, WalRef};
use common::ids::{Epoch, Incarnation, ProcedureId, RunId, ServerId, TableId, TabletId};
use common::objects::{Referrer, SstableName};
use common::time::Micros;
use protocol::catalog::cuts::Cuts;
use protocol::config::LogKind;
use std::collections::{BTreeMap, BTreeSet};

/// After a restore, ids, epochs and Raft positions continue this far above the highest known value.
pub const RESTORE_GAP: u64 = 1 << 20;
/// The error recorded for procedures that the restore ends.
const RESTORE_REASON: &str = "the masters' state was restored from its copy";

/// The manifests and WALs that a restore finds in the object store.
#[derive(Clone, Debug, Default)]
pub struct StoreInventory {
    /// The newest manifest of every tablet that has one.
    pub manifests: BTreeMap<TabletId, ManifestSummary>,
    /// Incarnations whose logs lie in the object store.
    pub logs: BTreeSet<(ServerId, Incarnation)>,
}

/// The parts of a manifest that a restore needs.
#[derive(Clone, Debug)]
pub struct ManifestSummary {
    /// Its table.
    pub table: TableId,
    /// Of the owner that put it.
    pub epoch: Epoch,
    /// Incarnations that it names: the one that put it, and the one whose log it needs.
    pub incarnations: [(ServerId, Incarnation); 2],
    /// The incarnation whose log holds what is not flushed; `None`: all is.
    pub log: Option<(ServerId, Incarnation)>,
    /// Runs whose staged rows it names.
    pub staged: Vec<RunId>,
    /// The SSTables that it names.
    pub sstables: Vec<SstableName>,
}

/// The result of a restore, for the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreSummary {
    /// Tables and tablets that the cluster has.
    pub tables: usize,
    /// See `tables`.
    pub tablets: usize,
    /// Tablets whose rows that are not flushed lie on the volume of a server.
    pub on_volumes: Vec<(TabletId, ServerId)>,
    /// Tablets with a manifest that belong to nothing: made after the copy by what was never answered.
    pub unknown: Vec<TabletId>,
}

/// Brings a copied state up to date.
pub fn restore(state: &mut ClusterState, found: &StoreInventory, at: Micros) -> RestoreSummary {
    state.version += RESTORE_GAP;
    state.ids.skip(found_ids(state, found), RESTORE_GAP);
    history::fork_cluster(state, at);
    state.cuts = Cuts::default();
    end_incarnations(state, found);
    end_claims(state, found, at);
    settle_procedures(state, found, at);
    settle_copies(state, found, at);
    let on_volumes = settle_tablets(state, found);
    for (id, manifest) in &found.manifests {
        state.pins.add(&Referrer::Tablet(*id), &manifest.sstables);
    }
    super::tablets::fences::prune(state);
    for derived in state.derived.iter().map(|(id, _)| *id).collect::<Vec<_>>() {
        if let Some(derived) = state.derived.get_mut(&derived) {
            derived.unverified = true;
        }
    }
    super::tables::indexes::reconcile(state, at);
    let tables = state.tables.values().filter(|table| table.index.is_none()).count();
    RestoreSummary { tables, tablets: state.tablets.len(), on_volumes, unknown: unknown(state, found) }
}

/// The highest numbers of tables, tablets and servers that anything in the store has.
fn found_ids(state: &ClusterState, found: &StoreInventory) -> (TableId, TabletId, ServerId) {
    let table = found.manifests.values().map(|m| m.table).max().unwrap_or_default();
    let tablet = found.manifests.keys().last().copied().unwrap_or_default();
    let named = found.manifests.values().flat_map(|m| m.incarnations).chain(found.logs.iter().copied());
    let server = named.map(|(server, _)| server).chain(state.servers.keys().copied()).max().unwrap_or_default();
    (table, tablet, server)
}

/// Ends every known incarnation. A server that is still running starts a new one.
fn end_incarnations(state: &mut ClusterState, found: &StoreInventory) {
    let known: Vec<_> = state.servers.iter().map(|(id, s)| (*id, s.incarnation)).collect();
    let named = found.manifests.values().flat_map(|m| m.incarnations).chain(found.logs.iter().copied());
    let mut newest: BTreeMap<ServerId, Incarnation> = BTreeMap::new();
    // A restored tablet's first manifest names server 0, which is nobody.
    for (server, incarnation) in named.chain(known).filter(|(server, _)| *server > ServerId(0)) {
        let there = newest.entry(server).or_default();
        *there = incarnation.max(*there);
    }
    for (id, incarnation) in newest {
        let mut server = state.servers.get(&id).cloned().unwrap_or_else(super::tablets::servers::unknown);
        (server.live, server.incarnation) = (false, incarnation);
        state.servers.insert(id, server);
    }
}

fn end_claims(state: &mut ClusterState, found: &StoreInventory, at: Micros) {
    for claim in state.claims.iter().map(|(id, _)| *id).collect::<Vec<_>>() {
        claims::abort(state, claim, at);
    }
    // Runs that were claimed after the copy was made.
    for manifest in found.manifests.values() {
        let Some(derived) = state.derived.get_mut(&manifest.table) else { continue };
        for run in &manifest.staged {
            let known = derived.runs.iter().any(|(r, _)| r == run) || derived.aborted.iter().any(|a| a.run == *run);
            if !known {
                derived.aborted.push(super::AbortedRun { run: *run, at });
            }
        }
    }
}

/// Whether a tablet has been owned: then the entry that made it one was committed.
fn has_served(found: &StoreInventory, tablet: TabletId) -> bool {
    found.manifests.get(&tablet).is_some_and(|m| m.epoch > Epoch(0))
}

/// A split or a merge whose tablets have served is done; everything else ends, and the tablets stay as they were.
fn settle_procedures(state: &mut ClusterState, found: &StoreInventory, at: Micros) {
    for id in state.procedures.iter().map(|(id, _)| *id).collect::<Vec<ProcedureId>>() {
        let Some(under_way) = state.procedures.get(&id) else { continue };
        if under_way.step == Step::Deriving && under_way.makes.iter().any(|t| has_served(found, *t)) {
            procedures::derived(state, id, at);
        } else if under_way.step == Step::Deriving {
            procedures::failed(state, id, RESTORE_REASON, at);
        } else {
            // Only one that has closed all its tablets cannot be cancelled.
            let _ = procedures::cancel(state, id, RESTORE_REASON, at);
        }
    }
}

/// A table whose tablets have served is there; other procedures on tables go on where they were.
fn settle_copies(state: &mut ClusterState, found: &StoreInventory, at: Micros) {
    let served = |p: &super::TableProcedure| p.makes().iter().any(|part| has_served(found, part.tablet));
    let under_way = state.copies.iter().filter(|(_, p)| p.is_under_way() && p.step == TableStep::Copying && served(p));
    for id in under_way.map(|(id, _)| *id).collect::<Vec<_>>() {
        table_procedures::done(state, id, at);
    }
}

/// Nobody owns a tablet; each goes on above every epoch that was seen, with the log that its manifest names.
fn settle_tablets(state: &mut ClusterState, found: &StoreInventory) -> Vec<(TabletId, ServerId)> {
    let mut on_volumes = Vec::new();
    for id in state.tablets.iter().map(|(id, _)| *id).collect::<Vec<_>>() {
        let manifest = found.manifests.get(&id);
        let log = manifest.and_then(|m| m.log).map(|(server, incarnation)| {
            let known = state.tablets.get(&id).and_then(|t| t.logs.iter().find(|l| (l.server, l.incarnation) == (server, incarnation)));
            let there = if found.logs.contains(&(server, incarnation)) { LogKind::Object } else { LogKind::Disk };
            WalRef { server, incarnation, log: known.map_or(there, |wal| wal.log) }
        });
        if let Some(wal) = log.filter(|wal| wal.log == LogKind::Disk) {
            on_volumes.push((id, wal.server));
        }
        state.change_tablet(id, |t| {
            t.release();
            t.manifest_epoch = t.manifest_epoch.max(manifest.map(|m| m.epoch));
            t.epoch = above(t.epoch.max(manifest.map_or(Epoch(0), |m| m.epoch)));
            t.logs = log.into_iter().collect();
        });
    }
    for id in state.ended.iter().map(|(id, _)| *id).collect::<Vec<_>>() {
        let seen = found.manifests.get(&id).map_or(Epoch(0), |m| m.epoch);
        tablet_gc::raise(state, id, |epoch| above(epoch.max(seen)));
    }
    on_volumes
}

fn above(epoch: Epoch) -> Epoch {
    Epoch(epoch.0 + RESTORE_GAP)
}

fn unknown(state: &ClusterState, found: &StoreInventory) -> Vec<TabletId> {
    let makes: BTreeSet<_> = state.copies.values().flat_map(|p| p.makes().iter().map(|part| part.tablet)).collect();
    let known = |id: &TabletId| state.tablets.contains_key(id) || state.ended.contains_key(id) || makes.contains(id);
    found.manifests.keys().filter(|id| !known(id)).copied().collect()
}

/// Replays [`Change::Verified`](crate::entry::Change::Verified) for a table whose tablets were not ahead.
pub(super) fn verified(state: &mut ClusterState, table: TableId) {
    if let Some(derived) = state.derived.get_mut(&table) {
        derived.unverified = false;
    }
}

/// Replays that entry for a table with a tablet that was ahead. It stays paused after its resynchronization, until it is resumed.
pub(super) fn ahead(state: &mut ClusterState, table: TableId) {
    let of_table = state.definitions.iter().find(|(_, d)| d.table == table).map(|(name, _)| name.clone());
    if let Some(definition) = of_table.and_then(|name| state.definitions.get_mut(&name)) {
        definition.paused = true;
    }
}
