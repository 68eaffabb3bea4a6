//! Tables of an environment that begin as production's: what has not changed is there without being computed.
//!
//! Such a table is made empty, and rests while a procedure of `copies` clones production's. Then the clone's tablets take the place
//! of the empty ones, with the books that production's table had when the clone was begun. What production has published meanwhile
//! is due: some of it may be in the clone. Of another definition all is due, and runs stage only what differs, so that
//! readers are due for no more than that. Of one that only adds columns, only these are due.
//! Where no clone can be made, the table stays empty and is computed as any new one.

use super::{ddl, snapshots, table_procedures};
use crate::state::model::table_procedure::{Added, Beginning};
use crate::state::tablets::{procedures, tablet_gc};
use crate::state::{ClusterState, Definition, Derived, NewPart, TableProcedure, TableStep, TableWork, Tablet};
use common::ids::{Seq, TableId};
use common::schema::{Table, TableSpec};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use common::{Error, Result};
use protocol::catalog::{FollowedInput, MissingColumns};
use protocol::environment;
use protocol::rpc::master::{PutDefinition, SnapshotPartView, TableSource};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Why the leader clones them.
const WHY: &str = "an environment begins";

/// Makes the table of an environment's definition as a clone of production's; `None` if that is not asked for, or there is none of
/// its form that has published anything.
///
/// # Errors
/// As [`ddl::create`].
pub(crate) fn begin(state: &mut ClusterState, put: &PutDefinition, spec: &TableSpec, at: Micros) -> Result<Option<TableId>> {
    let Some((definition, original, books)) = source(state, spec) else { return Ok(None) };
    let Some((shape, added)) = shaped(&original, put) else { return Ok(None) };
    let table = ddl::create_like(state, &shape, spec)?;
    let clone_of = Some((original.id, books.version));
    state.derived.insert(table.id, Derived { clone_of, ..Derived::default() });
    let id = state.ids.procedure();
    snapshots::add(state, id, &original, None, WHY, None, at);
    let begins = Beginning { of: original.id, fingerprint: definition.fingerprint, books, added };
    let source = TableSource::Table { table: original.name.clone() };
    let what = TableWork::Clone { source, snapshot: id, table: table.clone(), makes: Vec::new(), begins: Some(Box::new(begins)) };
    table_procedures::insert(state, id, what, WHY, TableStep::Flushing, at);
    Ok(Some(table.id))
}

fn source(state: &ClusterState, spec: &TableSpec) -> Option<(Definition, Arc<Table>, Derived)> {
    let definition = state.definitions.get(&environment::split(&spec.name).1)?;
    let table = state.tables.get(&definition.table)?;
    let books = state.derived.get(&table.id).filter(|d| d.version > Seq::ZERO && !d.unverified)?;
    Some((definition.clone(), table.clone(), books.clone()))
}

/// The table as which the rows of production's are read by a definition, and what that has more; `None` if they cannot be.
fn shaped(original: &Table, put: &PutDefinition) -> Option<(Table, Option<Added>)> {
    if original.spec.fits(&put.spec) {
        return put.cloned.then(|| (original.clone(), None));
    }
    if !put.widens || !original.spec.fits(&TableSpec { columns: original.spec.columns.clone(), ..put.spec.clone() }) {
        return None;
    }
    let known: BTreeSet<&String> = original.columns.iter().map(|c| &c.name).collect();
    let columns: Vec<_> = put.spec.columns.iter().map(|c| c.name.clone()).filter(|name| !known.contains(name)).collect();
    let wider = original.redeclared(&put.spec).ok().filter(|_| !columns.is_empty())?;
    Some((wider, Some(Added { fingerprint: put.fingerprint.clone(), columns })))
}

/// A table has published these windows: they are due in all clones of it that are being made.
pub(crate) fn published(state: &mut ClusterState, table: TableId, windows: &RangeSet) {
    let of_table = |p: &TableProcedure| p.is_under_way() && p.begins().is_some_and(|begins| begins.of == table);
    for id in state.copies.iter().filter(|(_, p)| of_table(p)).map(|(id, _)| *id).collect::<Vec<_>>() {
        let what = state.copies.get_mut(&id).map(|p| &mut Arc::make_mut(p).what);
        if let Some(TableWork::Clone { begins: Some(begins), .. }) = what {
            begins.books.forced = begins.books.forced.union(windows);
        }
    }
}

/// The version that all parts of a snapshot show; `None` if some lack a run that others have, or that the books count on.
pub(crate) fn version(parts: &[SnapshotPartView], begins: &Beginning) -> Option<Seq> {
    let version = parts.first()?.seq;
    (version >= begins.books.version && parts.iter().all(|part| part.seq == version)).then_some(version)
}

/// The clone is made: `parts` are its tablets, which show this version.
pub(crate) fn done(state: &mut ClusterState, table: TableId, parts: &[NewPart], version: Seq, begins: &Beginning, at: Micros) {
    let empty: Vec<_> = state.tablets_of(table).map(|(id, tablet)| (id, tablet.clone())).collect();
    for (id, was) in empty {
        procedures::tablet_dropped(state, id, at);
        state.tablets.remove(&id);
        tablet_gc::add(state, id, &was);
    }
    for part in parts {
        state.tablets.insert(part.tablet, Tablet::with_manifest(table, part.range.clone()));
    }
    let Some(own) = state.derived.get(&table).cloned() else { return };
    let inputs: Vec<_> = own.inputs.iter().map(|f| followed(state, f.input, &begins.books)).collect();
    let (was, added) = (&begins.books, begins.added.as_ref());
    let known = added.map_or(&begins.fingerprint, |added| &added.fingerprint);
    let rows_stay = inputs.iter().all(Option::is_some) && state.definitions.values().any(|d| d.table == table && d.fingerprint == *known);
    let books = Derived {
        version,
        published_at: was.published_at,
        windows: was.windows.clone(),
        complete: was.complete.clone(),
        forced: if rows_stay { was.due_anyway() } else { was.windows.union(&was.forced) },
        lacking: added.filter(|_| rows_stay).map(|added| MissingColumns { columns: added.columns.clone(), windows: was.windows.clone() }),
        inputs: own.inputs.into_iter().zip(inputs).map(|(new, known)| known.unwrap_or(new)).collect(),
        clone_of: own.clone_of,
        ..Derived::default()
    };
    state.derived.insert(table, books);
}

/// How far an input of a clone was followed, if `books` say so: by the same table, or by what the input was cloned of, up to then.
fn followed(state: &ClusterState, input: TableId, books: &Derived) -> Option<FollowedInput> {
    let clone_of = state.derived.get(&input).and_then(|d| d.clone_of);
    let known = books.inputs.iter().filter(|f| !f.cursor.is_empty()).find(|f| match clone_of {
        _ if f.input == input => true,
        Some((source, base)) => f.input == source && f.cursor.single().is_some_and(|cursor| cursor <= base),
        None => false,
    })?;
    Some(FollowedInput { input, ..known.clone() })
}

/// No clone is made of a table: it is computed whole, and so is what has followed it as a clone.
pub(crate) fn given_up(state: &mut ClusterState, table: TableId) {
    let Some(derived) = state.derived.get_mut(&table) else { return };
    derived.clone_of = None;
    let has_followed = |d: &Derived| d.inputs.iter().any(|f| f.input == table && !f.cursor.is_empty());
    for reader in state.derived.iter().filter(|(_, d)| has_followed(d)).map(|(id, _)| *id).collect::<Vec<_>>() {
        let Some(derived) = state.derived.get_mut(&reader) else { continue };
        derived.forced = derived.forced.union(&derived.windows);
        for followed in derived.inputs.iter_mut().filter(|f| f.input == table) {
            *followed = FollowedInput { input: table, cursor: VersionMap::default(), dirty: RangeSet::empty() };
        }
    }
}

/// Refuses runs of a table that is to get its clone.
///
/// # Errors
/// `FailedPrecondition`.
pub(crate) fn check_made(state: &ClusterState, table: TableId) -> Result<()> {
    let makes = |p: &TableProcedure| p.is_under_way() && p.begins().is_some() && p.new_table().is_some_and(|t| t.id == table);
    match state.copies.values().any(|p| makes(p)) {
        false => Ok(()),
        true => Err(Error::refused(format!("table {table} waits for a clone of production's: try again in a moment"))),
    }
}
