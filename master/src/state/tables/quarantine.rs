//! Quarantine of restored and cloned tables, which may hold rows of erased subjects.
//!
//! Such a table appears under a temporary name. A gateway applies the erasure ledger to it, and then releases it.

use super::{ddl, rollup_copies, subjects, table_procedures};
use crate::entry::ClusterOperation;
use crate::state::{ClusterState, TableOperation, TableProcedure, records};
use common::Result;
use common::ids::{ProcedureId, TableId};
use common::schema::TableKind;
use common::time::Micros;
use protocol::catalog::RecordWrite;
use protocol::catalog::erasure::{QUARANTINE, QuarantinedTable};
use protocol::environment::{LOADING, name_in, split};
use protocol::rpc::master::SnapshotStage;
use std::sync::Arc;

/// Ends a table procedure, and quarantines its new table if that has a subject to which an erasure can apply.
pub(crate) fn finish_procedure(state: &mut ClusterState, procedure: ProcedureId, at: Micros) -> Result<()> {
    let running = state.copies.get(&procedure).filter(|p| p.is_under_way() && p.begins().is_none());
    let restored = running.is_some_and(|p| p.snapshot(procedure) != Some(procedure));
    let has_definition = running.is_some_and(|p| matches!(p.what, TableOperation::Restore { definition: Some(_), .. }));
    let planned = running.and_then(|p| p.new_table()).filter(|table| table.kind == TableKind::Raw || has_definition).cloned();
    rollup_copies::finish(state, procedure, at);
    table_procedures::done(state, procedure, at);
    let Some(table) = planned.filter(|table| state.tables.contains_key(&table.id)) else { return Ok(()) };
    let Some(subject) = subjects::of_origin(state, &table, restored).or_else(|| table.spec.subject.clone()) else { return Ok(()) };
    if let Some(stored) = state.tables.get_mut(&table.id) {
        Arc::make_mut(stored).spec.subject = Some(subject);
    }
    if !state.has_erasures_for(&table) {
        return Ok(());
    }
    // A definition under two environments would count as one of a user's environment, which gets system tables.
    let plain = if has_definition { split(&table.name).1 } else { table.name.clone() };
    ddl::rename(state, table.id, &name_in(&format!("{LOADING}{procedure}"), &plain));
    let record = QuarantinedTable { table: table.id, name: table.name.clone(), procedure, restored };
    records::write(state, &[RecordWrite::put(key(table.id), &record)?], at)
}

/// Gives a quarantined table its name. Its procedure fails if the table was dropped or the name was taken meanwhile.
pub(crate) fn release(state: &mut ClusterState, table: TableId, at: Micros) -> Result<()> {
    let Some(record) = state.records.remove(&key(table)) else { return Ok(()) };
    let QuarantinedTable { name, procedure, .. } = record.parse()?;
    let error = if !state.tables.contains_key(&table) {
        Some("the table was dropped".to_owned())
    } else if state.table_named(&name).is_some() || table_procedures::check_free(state, &name).is_err() {
        ddl::remove(state, table, at);
        Some(format!("another table '{name}' was created meanwhile: choose another name"))
    } else {
        ddl::rename(state, table, &name);
        // From here on, the inputs of a derived table decide whose rows it has.
        if let Some(derived) = state.tables.get_mut(&table).filter(|table| table.kind == TableKind::Derived) {
            Arc::make_mut(derived).imported_erasures.clear();
        }
        None
    };
    if let Some(procedure) = state.copies.get_mut(&procedure).map(Arc::make_mut) {
        (procedure.ended_at, procedure.error) = (Some(at), error);
    }
    Ok(())
}

fn key(table: TableId) -> String {
    format!("{QUARANTINE}{table}")
}

impl ClusterState {
    /// Whether this table waits for its release.
    #[must_use]
    pub fn is_quarantined(&self, table: TableId) -> bool {
        self.records.contains_key(&key(table))
    }

    /// The number of running clones, backups and restores, and of the snapshots and unpinned tablets that await deletion.
    #[must_use]
    pub fn pending_leftovers(&self) -> usize {
        let holds_data = |p: &TableProcedure| {
            !matches!(p.what, TableOperation::Cluster(ClusterOperation::Verify { .. } | ClusterOperation::Delete { .. }))
        };
        let copies = self.copies.values().filter(|p| p.is_under_way() && holds_data(p)).count();
        let snapshots = self.snapshots.values().filter(|s| s.stage == SnapshotStage::Dropping).count();
        copies + snapshots + self.ended.keys().filter(|tablet| !self.pins.hold(**tablet)).count()
    }
}
