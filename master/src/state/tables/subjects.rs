//! Subject declarations: a command that changes one also changes the table's copies, and has the erasure ledger applied.
//!
//! The step compares the states before and after a command, so it covers every command that can declare a subject.

use super::{dropped_origins, lineage, readers, renames};
use crate::state::{ClusterState, differences, records};
use common::ids::TableId;
use common::schema::{CopySource, SubjectSpec, Table, TableKind, TableSpec};
use common::time::Micros;
use common::{Error, Result};
use protocol::catalog::RecordWrite;
use protocol::catalog::erasure::UNCHECKED;
use protocol::environment::{self};
use std::sync::Arc;

/// How often a declaration passes from copies to their copies. Receipts list those that it has not reached.
const MAX_ROUNDS: usize = 32;

/// Follows the declarations that a command has changed.
pub(crate) fn follow_command(before: &ClusterState, state: &mut ClusterState, at: Micros) -> Result<()> {
    if !before.keeps_undo() || before.tables.ptr_eq(&state.tables) {
        return Ok(());
    }
    let mut earlier = before.clone();
    // A SQL copy of a clone knows only that clone by its id.
    for _ in 0..if state.keeps_lineage() { MAX_ROUNDS } else { 1 } {
        if earlier.tables.ptr_eq(&state.tables) {
            break;
        }
        let present = state.clone();
        follow_changes(&earlier, state, at)?;
        earlier = present;
    }
    Ok(())
}

fn follow_changes(before: &ClusterState, state: &mut ClusterState, at: Micros) -> Result<()> {
    let changed: Vec<TableId> = differences(&before.tables, &state.tables).map(|(id, _)| *id).collect();
    for id in changed {
        match (before.tables.get(&id), state.tables.get(&id).cloned()) {
            (old, Some(new)) if old.and_then(|old| identity(old)) != identity(&new) => declared(state, old, &new, at)?,
            (Some(old), Some(new)) if old.spec.subject != new.spec.subject => pass_on_opt_out(state, old, &new),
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
    let Some(subject) = table.spec.subject.as_deref() else {
        old.into_iter().for_each(|old| lineage::keep_subject(state, old));
        return Ok(());
    };
    let cloned = state.derived.get(&table.id).and_then(|derived| derived.clone_of).and_then(|(origin, _)| state.tables.get(&origin));
    if old.is_some() || cloned.is_some_and(|origin| identity(origin) != identity(table)) {
        request_check(state, table.id, at)?;
    }
    // A copy that was given another subject keeps it.
    let follows = |copy: &Table| {
        let inherited = old.and_then(|old| for_copy(state, old, copy));
        identity(copy).is_none() || identity(copy) == inherited.as_ref().map(|old| (old.column.as_str(), old.kind.as_str()))
    };
    let copies: Vec<_> = state.tables.values().filter(|copy| is_copy(state, copy, table) && follows(copy)).cloned().collect();
    for copy in copies {
        let Some(inherited) = for_copy(state, table, &copy) else { continue };
        // The SQL of a copy's readers was compiled without an opt-out.
        let takes_opt_out = readers::check_unread(state, &copy).is_ok();
        let rest = copy.spec.subject.as_deref().or(takes_opt_out.then_some(subject));
        let (opt_out, exempt) = rest.map(|rest| (rest.opt_out.clone(), rest.exempt.clone())).unwrap_or_default();
        let subject = Some(Box::new(SubjectSpec { opt_out, exempt, ..inherited }));
        let spec = TableSpec { subject, ..copy.spec.clone() };
        state.tables.insert(copy.id, Arc::new(Table { spec, schema_version: copy.schema_version.next(), ..Table::clone(&copy) }));
        request_check(state, copy.id, at)?;
    }
    if let Some(old) = old {
        pass_on_opt_out(state, old, table);
    }
    Ok(())
}

/// Gives a new opt-out to the copies that have none of their own. The plan names those whose readers must be compiled again for it.
fn pass_on_opt_out(state: &mut ClusterState, old: &Table, table: &Table) {
    let opt_out = |table: &Table| table.spec.subject.as_ref().and_then(|subject| Some((subject.opt_out.clone()?, subject.exempt.clone())));
    if opt_out(table).is_none() || opt_out(table) == opt_out(old) || !state.keeps_lineage() {
        return;
    }
    let follows = |copy: &Table| (opt_out(copy).is_none() || opt_out(copy) == opt_out(old)) && readers::check_unread(state, copy).is_ok();
    let copies: Vec<_> = state.tables.values().filter(|copy| is_copy(state, copy, table) && follows(copy)).cloned().collect();
    for copy in copies {
        let inherited = for_copy(state, table, &copy).filter(|new| identity(&copy) == Some((new.column.as_str(), new.kind.as_str())));
        let Some(subject) = inherited.filter(|new| new.opt_out.as_ref() != Some(&copy.name)) else { continue };
        let spec = TableSpec { subject: Some(Box::new(subject)), ..copy.spec.clone() };
        state.tables.insert(copy.id, Arc::new(Table { spec, schema_version: copy.schema_version.next(), ..Table::clone(&copy) }));
    }
}

/// The subject of `origin`, with the name that its column has in `copy`.
fn for_copy(state: &ClusterState, origin: &Table, copy: &Table) -> Option<SubjectSpec> {
    let (subject, ty) = dropped_origins::declared_subject(origin)?;
    let column = if is_sql_copy(copy, origin) {
        // An opt-out table must keep its rows.
        copy.carrier_of(origin, &subject.column, |id| state.tables.get(&id)).filter(|_| subject.opt_out.as_ref() != Some(&copy.name))?
    } else {
        copy.column_of_origin(&subject.column, ty, &origin.former_columns)?
    };
    Some(SubjectSpec { column, ..*subject })
}

fn is_sql_copy(copy: &Table, origin: &Table) -> bool {
    let is_source = |edge: &CopySource| edge.table == Some(origin.id) && !edge.filters.is_empty();
    copy.kind == TableKind::Raw && !copy.origins.contains(&origin.name) && copy.lineage.sources.iter().any(is_source)
}

/// Whether `copy` is any copy or a dropped namesake of a raw table, or an environment's table with the SQL of a production table.
fn is_copy(state: &ClusterState, copy: &Table, table: &Table) -> bool {
    let fingerprint = |table: &Table| state.definitions.get(&table.name).map(|definition| &definition.fingerprint);
    match table.kind {
        _ if copy.id == table.id || copy.kind != table.kind => false,
        TableKind::Raw if is_sql_copy(copy, table) => true,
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
pub(crate) fn of_origin(state: &ClusterState, copy: &Table, restored: bool) -> Option<Box<SubjectSpec>> {
    let is_other = |origin: &&Arc<Table>| origin.id != copy.id || !state.keeps_undo();
    let current = |name: &str| state.table_named(name).filter(is_other).filter(|origin| origin.spec.subject.is_some());
    let remembered = |name: &str| {
        let dropped = dropped_origins::remembered(state, name);
        let (subject, ty) = dropped.subject.filter(|_| restored)?;
        Some(SubjectSpec { column: copy.column_of_origin(&subject.column, ty, &dropped.former_columns)?, ..*subject })
    };
    let of_sources = || {
        let sources = copy.lineage.sources.iter().filter_map(|edge| state.tables.get(&edge.table?));
        let mut sources = sources.filter(|source| restored && copy.spec.subject.is_none() && is_sql_copy(copy, source));
        // While the backed-up table exists, it has taken their subject, or was left without one on purpose.
        let is_gone = copy.origins.first().is_none_or(|name| state.table_named(name).filter(is_other).is_none());
        sources.find_map(|source| for_copy(state, source, copy)).filter(|_| is_gone)
    };
    let declared = |name: &String| current(name).map_or_else(|| remembered(name), |origin| for_copy(state, origin, copy));
    copy.origins.iter().find_map(declared).or_else(of_sources).map(Box::new)
}

/// Says that an earlier form of a table lacks the column that has become its subject since.
pub(crate) fn lost_column(state: &ClusterState, table: &Table) -> Option<String> {
    let copy = renames::follow(state, table, Table { id: TableId(0), ..table.clone() });
    let declared = |name: &String| {
        let current = state.table_named(name).and_then(|origin| origin.spec.subject.clone());
        current.or_else(|| Some(dropped_origins::remembered(state, name).subject?.0))
    };
    let lost = copy.origins.iter().find_map(declared).filter(|_| of_origin(state, &copy, true).is_none())?;
    Some(format!("the copy lacks the subject column '{}', so it may have rows of erased subjects until you declare one", lost.column))
}

/// A restored table takes the subject of its namesake in this cluster. Imported erasures need the column that they had.
pub(super) fn check_subject_column(state: &ClusterState, copy: &Table) -> Result<()> {
    match of_origin(state, copy, true).zip(copy.spec.subject.as_ref()) {
        Some((here, there)) if here.column != there.column => Err(Error::refused(format!(
            "the table's subject is '{}' in the backup, but '{}' in this cluster, so the backup's erasures cannot be applied: \
             restore it into another cluster, and copy the rows from there",
            there.column, here.column
        ))),
        _ => Ok(()),
    }
}
