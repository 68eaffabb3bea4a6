//! DDL statements: applies the changes of one statement to raw tables and definitions in one transition.

use super::ClusterState;
use super::derived::definitions::{self, ApplyRequest};
use super::tables::{ddl, dropped_origins, renames, subjects, table_procedures};
use super::undo::dropped;
use common::ids::TableId;
use common::schema::{Table, TableSpec};
use common::time::Micros;
use common::{Error, Reason, Result};
use protocol::rpc::master::DdlChange;
use std::sync::Arc;

/// Applies a change. Each one raises the version of the definitions, so statements are serializable.
pub(super) fn apply(state: &mut ClusterState, change: &DdlChange, at: Micros) -> Result<()> {
    definitions::check_base(state, Some(change.base)).map_err(|e| e.with_reason(Reason::SerializationFailure))?;
    if let Some((id, name)) = &change.rename {
        if let Some(old) = change.replace {
            replace(state, old, *id, at)?;
        }
        rename(state, *id, name, at)?;
    }
    change.swap.iter().try_for_each(|(id, name)| rename(state, *id, name, at))?;
    change.create.iter().try_for_each(|spec| ddl::create_new(state, spec, false).map(drop))?;
    change.change.iter().try_for_each(|spec| ddl::change_raw(state, spec).map(drop))?;
    definitions::change(state, &ApplyRequest { sources: &[], put: &change.put, remove: &change.remove, base: None, seeds: "" }, at)?;
    change.drop.iter().try_for_each(|name| dropped::drop_table(state, name, at))?;
    state.definitions_version = state.definitions_version.max(change.base + 1);
    Ok(())
}

/// A raw table that may lose its name.
fn movable(state: &ClusterState, id: TableId) -> Result<Arc<Table>> {
    let table = state.live_table(id).ok_or_else(|| Error::not_found(format!("table {id} was dropped by another request")))?;
    if table.is_metrics() || table.spec.bigtable.is_some() {
        return Err(Error::refused(format!(
            "'{}' is a metrics table or a table of the Bigtable API, and keeps its name and key",
            table.name
        )));
    }
    ddl::droppable(state, &table.name)
}

/// Drops `old`, and passes its lineage and its settings to the table with its rows.
fn replace(state: &mut ClusterState, old: TableId, new: TableId, at: Micros) -> Result<()> {
    let old = movable(state, old)?;
    if let Some(table) = state.tables.get_mut(&new).map(Arc::make_mut) {
        table.origins.clone_from(&old.origins);
        // With them, tablets would have refused the copied rows.
        if !old.spec.table_constraints.is_empty() {
            table.spec.table_constraints.clone_from(&old.spec.table_constraints);
            table.schema_version = table.schema_version.next();
        }
        table.lineage.clone_from(&old.lineage);
        table.former_inputs.clone_from(&old.former_inputs);
        table.imported_erasures.clone_from(&old.imported_erasures);
        table.former_columns.clone_from(&old.former_columns);
        table.former_columns.iter_mut().for_each(|former| former.dropped = None);
    }
    if let Some(schedule) = state.schedules.get(&old.id).copied() {
        state.schedules.insert(new, schedule);
    }
    if let Some(watermark) = state.watermarks.get(&old.id).copied() {
        state.watermarks.insert(new, watermark);
    }
    renames::remember(state, (old.id, &old.name), (new, &old.name), at);
    dropped::hide(state, &old, old.id, at);
    Ok(())
}

/// Renames a raw table. Its snapshots, backups and copies follow it, so that they keep getting its tags and its subject.
fn rename(state: &mut ClusterState, id: TableId, name: &str, at: Micros) -> Result<()> {
    let table = movable(state, id)?;
    table_procedures::check_new(state, name)?;
    TableSpec { name: name.to_owned(), ..table.spec.clone() }.check_consistency()?;
    dropped_origins::pass_on(state, &table, at);
    ddl::rename(state, id, name);
    renames::remember(state, (id, &table.name), (id, name), at);
    // A subject may have been erased while the table was loaded.
    if state.seeds.remove(&id).is_some() && table.spec.subject.is_some() {
        subjects::request_check(state, id, at)?;
    }
    renames::pass_on(state, &table.name, name);
    let snapshots = state.snapshots.iter().filter(|(_, snapshot)| snapshot.table.id == id);
    for (procedure, mut snapshot) in snapshots.map(|(id, snapshot)| (*id, snapshot.clone())).collect::<Vec<_>>() {
        let taken = Arc::make_mut(&mut Arc::make_mut(&mut snapshot).table);
        (taken.name, taken.spec.name) = (name.to_owned(), name.to_owned());
        state.snapshots.insert(procedure, snapshot);
    }
    Ok(())
}
