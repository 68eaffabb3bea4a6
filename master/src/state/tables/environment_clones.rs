//! Environment clones: an environment's table starts as a zero-copy clone of production's, so unchanged rows need no
//! computation.
//!
//! `derived::initial_clone` creates the table empty and starts a clone procedure. The table cannot be claimed while that runs.
//! The clone's tablets then replace the empty ones, with the refresh state that production had when the clone started.
//!
//! - Windows that production has published since then are due, because the clone may contain only some of them.
//! - If the definition differs, all windows are due. Runs stage only the differences, so readers recompute no more than those.
//! - If the definition only adds columns, only those columns are due.
//! - If the clone fails, the table stays empty and is computed like any new table.

use crate::state::model::table_procedure::CloneOrigin;
use crate::state::tablets::{procedures, tablet_gc};
use crate::state::{ClusterState, DerivedState, PlannedTablet, TableOperation, TableProcedure, Tablet};
use common::ids::{Seq, TableId};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use common::{Error, Result};
use protocol::catalog::{FollowedInput, MissingColumns};
use protocol::rpc::master::SnapshotPartView;
use std::sync::Arc;

/// A table has published these windows: they are due in all clones of it that are being made.
pub(crate) fn published(state: &mut ClusterState, table: TableId, windows: &RangeSet) {
    let of_table = |p: &TableProcedure| p.is_under_way() && p.begins().is_some_and(|begins| begins.of == table);
    for id in state.copies.iter().filter(|(_, p)| of_table(p)).map(|(id, _)| *id).collect::<Vec<_>>() {
        let what = state.copies.get_mut(&id).map(|p| &mut Arc::make_mut(p).what);
        if let Some(TableOperation::Clone { begins: Some(begins), .. }) = what {
            begins.books.forced = begins.books.forced.union(windows);
        }
    }
}

/// The version that all parts of a snapshot show; `None` if some lack a run that others have, or that the refresh state includes.
pub(crate) fn version(parts: &[SnapshotPartView], begins: &CloneOrigin) -> Option<Seq> {
    let version = parts.first()?.seq;
    (version >= begins.books.version && parts.iter().all(|part| part.seq == version)).then_some(version)
}

/// The clone is made: `parts` are its tablets, which show this version.
pub(crate) fn done(state: &mut ClusterState, table: TableId, parts: &[PlannedTablet], version: Seq, begins: &CloneOrigin, at: Micros) {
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
    let books = DerivedState {
        version,
        published_at: was.published_at,
        windows: was.windows.clone(),
        complete: was.complete.clone(),
        forced: if rows_stay { was.due_anyway() } else { was.windows.union(&was.forced) },
        lacking: added.filter(|_| rows_stay).map(|added| MissingColumns { columns: added.columns.clone(), windows: was.windows.clone() }),
        inputs: own.inputs.into_iter().zip(inputs).map(|(new, known)| known.unwrap_or(new)).collect(),
        clone_of: own.clone_of,
        expired: own.expired,
        // After a publish during the clone, even the size of the cloned state is unknown.
        delta: was.delta.clone().filter(|_| was.forced.is_empty()).map(|d| if rows_stay && added.is_none() { d } else { d.invalidated() }),
        ..DerivedState::default()
    };
    state.derived.insert(table, books);
}

/// How far an input of a clone was followed, if `books` say so: by the same table, or by what the input was cloned of, up to then.
fn followed(state: &ClusterState, input: TableId, books: &DerivedState) -> Option<FollowedInput> {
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
    let has_followed = |d: &DerivedState| d.inputs.iter().any(|f| f.input == table && !f.cursor.is_empty());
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
