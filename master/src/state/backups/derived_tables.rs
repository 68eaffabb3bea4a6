//! The restore of one derived table: installs its rows together with its definition.
//!
//! Its inputs may come from other backups, so its cursors mean nothing. Its windows become dirty instead. Runs then compare those that
//! are not closed with the SQL, and an `scd2` table continues its history.

use crate::state::derived::{definitions, expired_inputs};
use crate::state::tables::table_procedures;
use crate::state::{ClusterState, Definition, DerivedState, PlannedTablet, TableOperation, Tablet};
use common::ids::{ProcedureId, TableId};
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use protocol::rpc::master::BackedUpDefinition;
use std::sync::Arc;

/// Installs the derived table that a procedure has restored, or fails the procedure. Returns the table. Other procedures are unchanged.
pub(crate) fn install(state: &mut ClusterState, id: ProcedureId, at: Micros) -> Option<TableId> {
    let procedure = state.copies.get(&id).filter(|procedure| procedure.is_under_way())?.clone();
    let TableOperation::Restore { definition: Some(definition), table, makes, .. } = &procedure.what else { return None };
    let mut next = state.clone();
    if let Err(e) = add(&mut next, table, definition, makes, at) {
        table_procedures::fail(state, id, &e.message, at);
        return None;
    }
    *state = next;
    Some(table.id)
}

fn add(state: &mut ClusterState, table: &Arc<Table>, origin: &BackedUpDefinition, parts: &[PlannedTablet], at: Micros) -> Result<()> {
    if state.table_named(&table.name).is_some() {
        return Err(Error::already_exists(format!("another table '{}' was created meanwhile", table.name)));
    }
    let BackedUpDefinition { document, fingerprint, inputs, version, published_at, windows, complete, forced, expired, .. } =
        origin.clone();
    state.tables.insert(table.id, table.clone());
    state.tablets.extend(parts.iter().map(|part| (part.tablet, Tablet::with_manifest(table.id, part.range.clone()))));
    let mut derived = DerivedState { version, published_at, windows, complete, forced, expired, ..DerivedState::default() };
    expired_inputs::follow_restore(state, &mut derived, origin, at);
    state.derived.insert(table.id, derived);
    state.definitions_version += 1;
    let change = state.definitions_version;
    let definition = Definition { table: table.id, document, fingerprint, inputs, paused: false, applied_at: at, change, in_place: None };
    state.definitions.insert(table.name.clone(), definition);
    definitions::check_graph(state, &[], &[])
}

/// Gives the definition of a restored table the name that its table has now. It is paused for as long as the table is quarantined.
pub(crate) fn follow_name(state: &mut ClusterState, table: TableId, at: Micros) {
    let Some(old) = state.definitions.iter().find(|(_, definition)| definition.table == table).map(|(name, _)| name.clone()) else {
        return;
    };
    let Some(definition) = state.definitions.remove(&old) else { return };
    if let Some(name) = state.tables.get(&table).map(|table| table.name.clone()) {
        let paused = state.is_quarantined(table);
        state.definitions.insert(name, Definition { paused, ..definition });
    }
    state.definitions_version += 1;
    definitions::follow_inputs(state, at);
    if let Some(derived) = state.derived.get_mut(&table) {
        let windows = derived.windows.clone();
        derived.inputs.iter_mut().for_each(|input| input.dirty = windows.clone());
    }
}
