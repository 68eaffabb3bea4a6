//! The cluster state machine: pure data and pure functions, with no clock and no I/O.
//!
//! [`apply`] runs an entry on a clone of the [`ClusterState`], which replaces the state only on success. A failed command
//! therefore changes nothing. Clones are cheap because they share unchanged data.
//!
//! - `model` defines the stored records and their indexes.
//! - `tablets` changes servers, assignments, pins and tablet procedures.
//! - `tables` changes schemas, snapshots, table procedures, flushes, compactions, watermarks and alerts.
//! - `derived` changes definitions, environments, claims and refresh state.
//! - `records` changes the replicated key-value records.
//! - `undo` keeps what a rollback needs, dropped tables, and the grace periods of shortened retentions.
//! - `backups` changes the procedures and records of cluster backups, and prepares the state of a restored cluster.
//! - `statements` applies the changes of a DDL statement.
//! - `dispatch` routes each entry to one of those.
//! - `view` derives what gateways and tablet servers see.
//! - `upstream_closure` restricts the state to the dependencies of one derived table.
//! - `restored` brings a checkpoint up to date after a restore.
//! - `lost_wal` gives up the WAL on a lost volume.
//! - `log_rules` says which rules hold for an entry of an old log.
//! - [`invariants`] checks the properties of every valid state.

mod backups;
mod derived;
mod dispatch;
pub mod invariants;
pub(crate) mod log_rules;
mod lost_wal;
mod model;
mod records;
mod restored;
mod statements;
mod tables;
mod tablets;
mod undo;
mod upstream_closure;
mod view;

#[cfg(test)]
mod tests;

pub use backups::{Ledger, Protection, RestoreNotes, RestoredState, TableRestore, TableVersion, Versions, due_backup_operation};
pub use derived::retirement::overdue as overdue_retired;
pub use dispatch::apply;
pub use model::backup_records::BackupHolds;
pub use model::by_table::ByTable;
pub use model::records::{AbortedRun, Claim, Definition, DerivedState, Fence, Server, Tablet, WalRef};
pub use model::table_map::TableMap;
pub use model::table_procedure::{PlannedTablet, TableOperation, TableProcedure, TableStep};
pub use restored::{ManifestSummary, RESTORE_GAP, RestoreSummary, StoreInventory, restore};
pub use tables::maintenance::MaintenanceProcedure;
pub use tables::snapshots::{TableSnapshot, WHY_SCHEDULE, object_name};
pub use tables::system::{named_environments, outdated_system_tables};
pub use tablets::pins::Pins;
pub use tablets::procedures::{FinishedProcedure, Step, TabletProcedure, new_tablets};
pub use tablets::tablet_gc::ObsoleteTablet;
pub use undo::dropped::check_replace;
pub use upstream_closure::upstream_state;
pub use view::{catalog, catalog_changes, desired, desired_tablet, touched};

use common::ids::{ClaimId, ProcedureId, RunId, ServerId, TableId, TabletId};
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use imbl::ordmap::DiffItem;
use imbl::{OrdMap, Vector};
use model::checked_graph::CheckedGraph;
use model::ids::Ids;
use protocol::catalog::cuts::Cuts;
use protocol::catalog::{Alert, AlertKind, ChangeRecord, Notice, Record, RunRecord};
use protocol::rpc::master::Schedule;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Everything that Raft keeps.
///
/// What can be many is in persistent maps: a clone shares all of them, a change copies a path, and two states are compared,
/// or told apart, in the time of what differs ([`OrdMap::diff`]).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterState {
    /// Grows with every change.
    pub version: u64,
    /// The numbers given last.
    ids: Ids,
    /// All tables.
    pub tables: TableMap,
    /// All tablets of those tables.
    pub tablets: OrdMap<TabletId, Tablet>,
    /// The registered servers. The oldest dead ones that no tablet needs are forgotten.
    pub servers: OrdMap<ServerId, Server>,
    /// The ends of dead incarnations' logs, as long as some tablet may need them.
    pub fences: Vec<Fence>,
    /// Procedures under way.
    #[serde(default)]
    pub procedures: OrdMap<ProcedureId, TabletProcedure>,
    /// The newest that have ended, oldest first.
    #[serde(default)]
    pub past: Vector<FinishedProcedure>,
    /// Tablets that are no more, until their objects are deleted.
    #[serde(default)]
    pub ended: OrdMap<TabletId, ObsoleteTablet>,
    /// Who holds SSTables of other tablets.
    #[serde(default)]
    pub pins: Pins,
    /// Snapshots of tables, by the procedures that took them.
    #[serde(default)]
    pub snapshots: OrdMap<ProcedureId, Arc<TableSnapshot>>,
    /// Raw tables that snapshots are taken of again and again.
    #[serde(default)]
    pub schedules: OrdMap<TableId, Schedule>,
    /// Procedures on whole tables, under way and the newest that have ended.
    #[serde(default)]
    pub copies: OrdMap<ProcedureId, Arc<TableProcedure>>,
    /// Tables that cannot be dropped.
    #[serde(default)]
    pub protected: BTreeSet<TableId>,
    /// Lookup tables that environments have for themselves, and those that they have taken the place of; each with since when.
    #[serde(default)]
    pub seeds: OrdMap<TableId, Micros>,
    /// Applied definitions by the name of their table, the environment's mark included.
    pub definitions: OrdMap<String, Definition>,
    /// Definitions that others have taken the place of; their tables can be read until the time to undo is over.
    #[serde(default)]
    pub retired: OrdMap<String, Definition>,
    /// Grows with every change of definitions.
    #[serde(default)]
    pub definitions_version: u64,
    /// Where each derived table stands.
    pub derived: OrdMap<TableId, DerivedState>,
    /// Live claims.
    pub claims: OrdMap<ClaimId, Claim>,
    /// Watermarks set by loaders.
    pub watermarks: OrdMap<TableId, Micros>,
    /// Raw tables with an open bulk ingest.
    pub ingesting: BTreeSet<TableId>,
    /// Run records that are not yet in `system.runs`, oldest first.
    #[serde(with = "common::delta_sync::as_list")]
    pub outbox: OrdMap<RunId, RunRecord>,
    /// Changes that are not yet in `system.changes`, oldest first.
    #[serde(default)]
    pub changes: Vector<ChangeRecord>,
    /// What is wrong with derived tables, if somebody is to be told.
    #[serde(default, with = "common::delta_sync::as_list")]
    pub alerts: OrdMap<(TableId, AlertKind), Alert>,
    /// What somebody is yet to be told, by its number: oldest first.
    #[serde(default, with = "common::delta_sync::as_list")]
    pub notices: OrdMap<u64, Notice>,
    /// Running flushes and compactions.
    #[serde(default)]
    pub maintenance: OrdMap<ProcedureId, Arc<MaintenanceProcedure>>,
    /// The newest flushes and compactions that have ended, in the order of their ends.
    #[serde(default)]
    pub past_maintenance: Vector<(ProcedureId, Arc<MaintenanceProcedure>)>,
    /// Replicated records by key.
    #[serde(default, with = "common::delta_sync::as_list", skip_serializing_if = "OrdMap::is_empty")]
    pub records: OrdMap<String, Record>,
    /// The old versions that tablets keep for cluster backups.
    #[serde(default, skip_serializing_if = "BackupHolds::is_empty")]
    pub backup_holds: BackupHolds,
    /// The versions that tables have at recent cuts. Runners make them anew if they are lost.
    #[serde(default, skip_serializing_if = "Cuts::is_empty")]
    pub cuts: Cuts,
    #[serde(skip)]
    checked_graph: CheckedGraph,
}

/// Takes out of a map what is not to be kept; a map that keeps everything goes on sharing all of it.
fn retain<K: Ord + Clone, V: Clone>(map: &mut OrdMap<K, V>, keep: impl Fn(&K, &V) -> bool) {
    let gone: Vec<K> = map.iter().filter(|(key, value)| !keep(key, value)).map(|(key, _)| key.clone()).collect();
    for key in &gone {
        map.remove(key);
    }
}

/// The keys that are new, other or gone in `to`, with what is there now.
pub(crate) fn differences<'a, K: Ord, V: PartialEq>(
    from: &'a OrdMap<K, V>,
    to: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>)> {
    from.diff(to).map(|item| match item {
        DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => (key, Some(value)),
        DiffItem::Remove(key, _) => (key, None),
    })
}

impl ClusterState {
    /// The table of this name, unless it is dropped or an index.
    #[must_use]
    pub fn table_named(&self, name: &str) -> Option<&Arc<Table>> {
        self.tables.named(name).find(|table| table.is_listed())
    }

    /// The table of this id, unless it is dropped or an index.
    #[must_use]
    pub fn live_table(&self, id: TableId) -> Option<&Arc<Table>> {
        self.tables.get(&id).filter(|table| table.is_listed())
    }

    /// Whether the table of this id stores a secondary index.
    #[must_use]
    pub fn is_index(&self, id: TableId) -> bool {
        self.tables.get(&id).is_some_and(|table| table.index.is_some())
    }

    fn existing(&self, name: &str) -> Result<&Arc<Table>> {
        self.table_named(name).ok_or_else(|| Error::not_found(format!("table '{name}' does not exist")))
    }

    fn change_tablet(&mut self, id: TabletId, change: impl FnOnce(&mut Tablet)) {
        if let Some(tablet) = self.tablets.get_mut(&id) {
            change(tablet);
        }
    }

    /// The tablets of a table.
    pub fn tablets_of(&self, table: TableId) -> impl Iterator<Item = (TabletId, &Tablet)> {
        self.tablets.iter().filter(move |(_, t)| t.table == table).map(|(id, t)| (*id, t))
    }
}
