//! Subject declarations: a command that changes one also changes the table's copies, and has the erasure ledger applied.
//!
//! The step compares the states before and after a command, so it covers every command that can declare a subject. It runs only
//! once the record [`ENABLED`] exists, so that masters of all releases compute the same state.

use super::{dropped_origins, readers, renames};
use crate::state::{ClusterState, differences, records};
use common::Result;
use common::ids::TableId;
use common::schema::{SubjectSpec, Table, TableKind, TableSpec};
use common::time::Micros;
use protocol::catalog::RecordWrite;
use protocol::catalog::erasure::UNCHECKED;
use protocol::environment::{self, undo::ENABLED};
use std::sync::Arc;

/// Follows the declarations that a command has changed.
pub(crate) fn follow_command(before: &ClusterState, state: &mut ClusterState, at: Micros) -> Result<()> {
    if !before.records.contains_key(ENABLED) {
        return Ok(());
    }
    let changed: Vec<TableId> = differences(&before.tables, &state.tables).map(|(id, _)| *id).collect();
    for id in changed {
        match (before.tables.get(&id), state.tables.get(&id).cloned()) {
            (old, Some(new)) if old.and_then(|old| identity(old)) != identity(&new) => declared(state, old, &new, at)?,
            _ => {}
        }
    }
    Ok(())
}

/// The column and the kind, which decide whose row it is.
fn identity(table: &Table) -> Option<(&str, &str)> {
    table.spec.subject.as_ref().map(|subject| (subject.column.as_str(), subject.kind.as_str()))
}

fn declared(state: &mut ClusterState, old: Option<&Arc<Table>>, table: &Table, at: Micros) -> Result<()> {
    dropped_origins::forget_subject(state, &table.name);
    let Some(subject) = table.spec.subject.as_deref() else { return Ok(()) };
    let cloned = state.derived.get(&table.id).and_then(|derived| derived.clone_of).and_then(|(origin, _)| state.tables.get(&origin));
    if old.is_some() || cloned.is_some_and(|origin| identity(origin) != identity(table)) {
        request_check(state, table.id, at)?;
    }
    // A copy that was given another subject keeps it.
    let follows = |copy: &Table| {
        let inherited = old.and_then(|old| for_copy(old, copy));
        identity(copy).is_none() || identity(copy) == inherited.as_ref().map(|old| (old.column.as_str(), old.kind.as_str()))
    };
    let copies: Vec<_> = state.tables.values().filter(|copy| is_copy(state, copy, table) && follows(copy)).cloned().collect();
    for copy in copies {
        let Some(inherited) = for_copy(table, &copy) else { continue };
        // The SQL of a copy's readers was compiled without an opt-out.
        let takes_opt_out = readers::check_unread(state, &copy).is_ok();
        let rest = copy.spec.subject.as_deref().or(takes_opt_out.then_some(subject));
        let (opt_out, exempt) = rest.map(|rest| (rest.opt_out.clone(), rest.exempt.clone())).unwrap_or_default();
        let subject = Some(Box::new(SubjectSpec { opt_out, exempt, ..inherited }));
        let spec = TableSpec { subject, ..copy.spec.clone() };
        state.tables.insert(copy.id, Arc::new(Table { spec, schema_version: copy.schema_version.next(), ..Table::clone(&copy) }));
        request_check(state, copy.id, at)?;
    }
    Ok(())
}

/// The subject of `origin`, with the name that its column has in `copy`.
fn for_copy(origin: &Table, copy: &Table) -> Option<SubjectSpec> {
    let (subject, ty) = dropped_origins::declared_subject(origin)?;
    Some(SubjectSpec { column: copy.column_of_origin(&subject.column, ty, &origin.former_columns)?, ..*subject })
}

/// Whether `copy` is a clone, a restore or a dropped namesake of a raw table, or an environment's table with the SQL of a production table.
fn is_copy(state: &ClusterState, copy: &Table, table: &Table) -> bool {
    let fingerprint = |table: &Table| state.definitions.get(&table.name).map(|definition| &definition.fingerprint);
    match table.kind {
        _ if copy.id == table.id || copy.kind != table.kind => false,
        TableKind::Raw => copy.origins.contains(&table.name) || copy.dropped.as_ref().is_some_and(|drop| drop.name == table.name),
        TableKind::Derived => environment::split(&copy.name).1 == table.name && fingerprint(copy) == fingerprint(table),
        TableKind::System => false,
    }
}

/// Has a gateway compare the table's rows with the ledger.
pub(crate) fn request_check(state: &mut ClusterState, table: TableId, at: Micros) -> Result<()> {
    if !state.tables.get(&table).is_some_and(|table| state.has_erasures_for(table)) {
        return Ok(());
    }
    let write = RecordWrite::put(format!("{UNCHECKED}{table}"), &(table, state.version))?;
    records::write(state, &[write], at)
}

/// The current subject of a copy's origin, or for a `restored` copy the last one of a dropped origin.
///
/// A backup or snapshot may be older than the declaration, or than a correction of it.
pub(super) fn of_origin(state: &ClusterState, copy: &Table, restored: bool) -> Option<Box<SubjectSpec>> {
    // In release 0.2.0, a copy under its original name is its own origin.
    let is_other = |origin: &&Arc<Table>| origin.id != copy.id || !state.records.contains_key(ENABLED);
    let current = |name: &str| state.table_named(name).filter(is_other).filter(|origin| origin.spec.subject.is_some());
    let remembered = |name: &str| {
        let dropped = dropped_origins::remembered(state, name);
        let (subject, ty) = dropped.subject.filter(|_| restored)?;
        Some(SubjectSpec { column: copy.column_of_origin(&subject.column, ty, &dropped.former_columns)?, ..*subject })
    };
    copy.origins.iter().find_map(|name| current(name).map_or_else(|| remembered(name), |origin| for_copy(origin, copy))).map(Box::new)
}

/// Says which protection the restore of a table backup cannot apply. `is_foreign` if another cluster has made the backup.
#[must_use]
pub fn restore_warning(state: &ClusterState, table: &Table, is_foreign: bool) -> Option<String> {
    let is_personal = table.spec.subject.is_some() || table.spec.notes.values().any(|note| !note.tags.is_empty());
    if is_foreign && is_personal {
        return Some(
            "a table backup lacks the erasures and row policies of the cluster that made it: repeat them in this cluster".to_owned(),
        );
    }
    let copy = renames::follow(state, table, Table { id: TableId(0), ..table.clone() });
    let declared = |name: &String| {
        let current = state.table_named(name).and_then(|origin| origin.spec.subject.clone());
        current.or_else(|| Some(dropped_origins::remembered(state, name).subject?.0))
    };
    let lost = copy.origins.iter().find_map(declared).filter(|_| of_origin(state, &copy, true).is_none())?;
    Some(format!("the backup lacks the subject column '{}', so it may have rows of erased subjects: declare its subject", lost.column))
}
