//! Table DDL: creates, alters, renames, protects and drops tables. Creating or dropping a table includes its tablets.

use super::readers::check_unread;
use super::{alerts, dropped_origins, maintenance, rollups, snapshots, table_procedures};
use crate::state::ClusterState;
use crate::state::model::names;
use crate::state::tablets::{assignment, presplit, procedures, tablet_gc};
use common::ids::TableId;
use common::schema::{Table, TableKind, TableSpec};
use common::time::Micros;
use common::{Error, Result};
use protocol::catalog::DeltaState;
use protocol::rpc::master::TableAlteration;
use std::sync::Arc;

/// Creates a raw table, or answers with the one that the same spec has created.
///
/// # Errors
/// `InvalidArgument` for a bad spec, `AlreadyExists` for a table of this name with another spec or kind.
pub(crate) fn create_raw(state: &mut ClusterState, spec: &TableSpec) -> Result<Arc<Table>> {
    names::check_dataset(&spec.name)?;
    match state.table_named(&spec.name) {
        None => create(state, spec, TableKind::Raw),
        Some(table) if table.kind == TableKind::Raw && table.spec == *spec => Ok(table.clone()),
        Some(table) if table.kind == TableKind::Raw => {
            let keys = table.spec.differences(spec).join(", ");
            Err(Error::already_exists(format!(
                "table '{}' exists already and differs in {keys}: `stele table change` changes it",
                spec.name
            )))
        }
        Some(_) => Err(Error::already_exists(format!("table '{}' exists already and is made by a definition", spec.name))),
    }
}

/// Gives a raw table another spec; its rows stay as they are.
///
/// # Errors
/// `NotFound`; `FailedPrecondition` for a table that clients do not declare; as [`Table::redeclared`].
pub(crate) fn change_raw(state: &mut ClusterState, spec: &TableSpec) -> Result<Arc<Table>> {
    let table = state.existing(&spec.name)?;
    if table.kind != TableKind::Raw {
        return Err(Error::refused(format!("table '{}' is not declared by clients: Stele manages its schema", spec.name)));
    }
    if table.spec == *spec {
        return Ok(table.clone());
    }
    let is_captured = state.owner_of(table.id).is_some() && state.keeps_undo();
    if is_captured && !table.spec.column_changes(spec).is_empty() {
        return Err(Error::refused(format!("a source writes table '{}', so its columns cannot be dropped or renamed", spec.name)));
    }
    let never_expired = table.max_age().is_none();
    let table = Arc::new(if is_captured { table.retyped(spec) } else { table.redeclared(spec) }?);
    let starts_expiring = never_expired && table.max_age().is_some();
    state.tables.insert(table.id, table.clone());
    if starts_expiring {
        invalidate_deltas(state, table.id);
    }
    // Who has planned on the old one has to plan again.
    state.definitions_version += 1;
    Ok(table)
}

/// Rows may be removed before a reader holds them. Readers must therefore rebuild, even if the input stops expiring before their next run.
fn invalidate_deltas(state: &mut ClusterState, input: TableId) {
    let readers = state.derived.iter().filter(|(_, reader)| reader.delta.is_some() && reader.inputs.iter().any(|f| f.input == input));
    for id in readers.map(|(id, _)| *id).collect::<Vec<_>>() {
        if let Some(reader) = state.derived.get_mut(&id) {
            reader.delta = reader.delta.take().map(DeltaState::invalidated);
        }
    }
}

/// Creates a raw table whose name must be free.
///
/// # Errors
/// `InvalidArgument`, `AlreadyExists`.
pub(crate) fn create_new(state: &mut ClusterState, spec: &TableSpec, protected: bool) -> Result<Arc<Table>> {
    table_procedures::check_new(state, &spec.name)?;
    let table = create(state, spec, TableKind::Raw)?;
    protect(state, &spec.name, protected)?;
    Ok(table)
}

/// Drops families, changes the spec and sets the protection of a raw table.
///
/// # Errors
/// As [`change_raw`] and [`drop_families`]; `FailedPrecondition` if the table has changed since the sender read it.
pub(crate) fn alter(state: &mut ClusterState, alteration: &TableAlteration) -> Result<Arc<Table>> {
    let TableAlteration { base, dropped_families, spec, protected } = alteration;
    let table = state.existing(&spec.name)?.clone();
    if (table.id, table.schema_version) != *base {
        return Err(Error::refused(format!("table '{}' was changed by another request: try again", spec.name)));
    }
    check_subject_change(state, spec)?;
    if !dropped_families.is_empty() {
        drop_families(state, Table::clone(&table), dropped_families)?;
    }
    if let Some(protected) = protected {
        protect(state, &spec.name, *protected)?;
    }
    change_raw(state, spec)
}

/// Fails if the table is protected, or if a definition reads it: change detection would not see the cells disappear.
fn drop_families(state: &mut ClusterState, mut table: Table, families: &[String]) -> Result<()> {
    check_unprotected(state, table.id).and_then(|()| check_unread(state, &table)).map_err(|e| e.context("cannot drop a family"))?;
    families.iter().try_for_each(|family| table.drop_family(family))?;
    table.schema_version = table.schema_version.next();
    state.tables.insert(table.id, Arc::new(table));
    state.definitions_version += 1;
    Ok(())
}

/// Refuses to change the subject or the column names of a table without its readers, whose compiled SQL depends on them.
///
/// # Errors
/// `NotFound`, `FailedPrecondition`.
pub(crate) fn check_subject_change(state: &ClusterState, spec: &TableSpec) -> Result<()> {
    let table = state.existing(&spec.name)?;
    if !table.spec.column_changes(spec).is_empty() {
        check_unread(state, table)
            .map_err(|e| e.context("only `stele derived apply` and ALTER TABLE drop or rename columns of a table with readers"))?;
    }
    let own: Vec<_> = rollups::rollups_of(state, table).iter().map(|rollup| rollup.id).collect();
    if table.spec.subject != spec.subject && state.definitions.values().any(|d| d.inputs.contains(&spec.name) && !own.contains(&d.table)) {
        return Err(Error::refused(format!(
            "derived tables read '{}': change its subject in the project's sources, and run `stele derived apply`",
            spec.name
        )));
    }
    Ok(())
}

/// Creates a raw table, or gives the one of this name this spec.
///
/// # Errors
/// As [`create_raw`] and [`change_raw`].
pub(crate) fn declare_raw(state: &mut ClusterState, spec: &TableSpec) -> Result<()> {
    let is_there = state.table_named(&spec.name).is_some_and(|t| t.kind == TableKind::Raw);
    if is_there { change_raw(state, spec) } else { create_raw(state, spec) }.map(drop)
}

/// Creates a table and its tablets.
///
/// # Errors
/// `InvalidArgument`, for the spec or its split points; `AlreadyExists` if a procedure is making one of this name.
pub(crate) fn create(state: &mut ClusterState, spec: &TableSpec, kind: TableKind) -> Result<Arc<Table>> {
    table_procedures::check_free(state, &spec.name)?;
    let table = Arc::new(Table::create(state.ids.table(), kind, spec.clone())?);
    let ranges = presplit::ranges(&table)?;
    state.tables.insert(table.id, table.clone());
    assignment::create(state, table.id, ranges);
    Ok(table)
}

/// Creates a derived table of the form of another one, in whose files it can begin: those hold the ids of families and columns.
///
/// # Errors
/// As [`create`].
pub(crate) fn create_like(state: &mut ClusterState, other: &Table, spec: &TableSpec) -> Result<Arc<Table>> {
    table_procedures::check_free(state, &spec.name)?;
    spec.check_consistency()?;
    let named = Table { id: state.ids.table(), name: spec.name.clone(), ..other.clone() };
    let table = Arc::new(named.respecified(spec.clone()));
    state.tables.insert(table.id, table.clone());
    assignment::create(state, table.id, presplit::ranges(&table)?);
    Ok(table)
}

/// Gives a table another name, which nothing has.
pub(crate) fn rename(state: &mut ClusterState, id: TableId, name: &str) {
    if let Some(table) = state.tables.get(&id).cloned() {
        let spec = TableSpec { name: name.to_owned(), ..table.spec.clone() };
        state.tables.insert(id, Arc::new(Table { name: name.to_owned(), spec, ..Table::clone(&table) }));
    }
}

/// Refuses to drop a table from now on, or allows it again.
///
/// # Errors
/// `NotFound`.
pub(crate) fn protect(state: &mut ClusterState, name: &str, protected: bool) -> Result<()> {
    let id = state.existing(name)?.id;
    if protected {
        state.protected.insert(id);
    } else {
        state.protected.remove(&id);
    }
    Ok(())
}

/// Whether a table may be dropped.
///
/// # Errors
/// `FailedPrecondition` if it is protected.
pub(crate) fn check_unprotected(state: &ClusterState, id: TableId) -> Result<()> {
    match state.tables.get(&id).filter(|_| state.protected.contains(&id)) {
        None => Ok(()),
        Some(table) => Err(Error::refused(format!(
            "table '{}' is protected from being dropped: remove the protection first with `stele admin unprotect {}`",
            table.name, table.name
        ))),
    }
}

/// Drops a raw table and its roll-up for good.
///
/// # Errors
/// As [`droppable`]; `FailedPrecondition` if a definition reads it.
pub(crate) fn drop_raw(state: &mut ClusterState, name: &str, at: Micros) -> Result<()> {
    let table = droppable(state, name)?;
    for rollup in rollups::rollups_of(state, &table) {
        drop_rollup(state, &rollup, at)?;
    }
    check_unread(state, &table)?;
    remove(state, table.id, at);
    Ok(())
}

/// A raw table that only its readers could keep from being dropped.
///
/// # Errors
/// `NotFound`; `FailedPrecondition` if it is protected, or a definition or source writes it; `InvalidArgument` for a system table.
pub(crate) fn droppable(state: &ClusterState, name: &str) -> Result<Arc<Table>> {
    let table = state.existing(name)?.clone();
    match table.kind {
        TableKind::Raw => {}
        TableKind::Derived => {
            rollups::check_unmanaged(state, &table)?;
            return Err(Error::refused(format!("table '{name}' is made by a definition: remove the definition instead")));
        }
        TableKind::System => return Err(Error::invalid(format!("table '{name}' belongs to Stele and cannot be dropped"))),
    }
    if let Some(owner) = state.owner_of(table.id) {
        return Err(Error::refused(format!(
            "the source '{}' writes table '{name}': remove the table from that source first",
            owner.source
        )));
    }
    check_unprotected(state, table.id)?;
    Ok(table)
}

/// Drops a roll-up with its definition.
///
/// # Errors
/// `FailedPrecondition` if it is protected, or a definition reads it.
pub(crate) fn drop_rollup(state: &mut ClusterState, rollup: &Table, at: Micros) -> Result<()> {
    check_unprotected(state, rollup.id)?;
    check_unread(state, rollup)?;
    state.definitions.remove(&rollup.name);
    remove(state, rollup.id, at);
    state.definitions_version += 1;
    Ok(())
}

/// Ends the procedures, alerts and ingests of a table that loses its name by a drop.
pub(crate) fn withdraw(state: &mut ClusterState, id: TableId, at: Micros) {
    table_procedures::table_dropped(state, id, at);
    maintenance::table_dropped(state, id, at);
    alerts::forget(state, id);
    state.ingesting.remove(&id);
    if let Some(table) = state.tables.get(&id).cloned() {
        dropped_origins::pass_on(state, &table, at);
    }
}

/// Takes out a table with all that belongs to it but its definition. Its servers see it leave their orders.
pub(crate) fn remove(state: &mut ClusterState, id: TableId, at: Micros) {
    withdraw(state, id, at);
    snapshots::table_dropped(state, id, at);
    state.protected.remove(&id);
    state.seeds.remove(&id);
    let tablets: Vec<_> = state.tablets_of(id).map(|(tablet, _)| tablet).collect();
    for tablet in tablets {
        procedures::tablet_dropped(state, tablet, at);
        if let Some(was) = state.tablets.remove(&tablet) {
            tablet_gc::add(state, tablet, &was);
        }
    }
    if let Some(table) = state.tables.remove(&id) {
        super::lineage::pass_on(state, &table);
    }
    crate::state::retain(&mut state.claims, |_, c| c.table != id);
    state.derived.remove(&id);
    crate::state::retain(&mut state.retired, |_, d| d.table != id);
    state.records.remove(&protocol::catalog::history::table_key(id));
    state.watermarks.remove(&id);
    let prefix = protocol::catalog::ddl::table_prefix(id);
    for key in state.records_under(&prefix).map(|record| record.key.clone()).collect::<Vec<_>>() {
        state.records.remove(&key);
    }
}
