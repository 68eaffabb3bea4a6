//! Retirement: keeps replaced production definitions and their tables for rollback, and drops them after [`UNDO_TTL`].
//!
//! Everything that one change replaces moves to one undo environment, named after the definitions version of that change.

use super::{claims, seeds};
use crate::state::tables::{alerts, ddl};
use crate::state::{ClusterState, Definition};
use common::time::Micros;
use protocol::environment::{self, UNDO, name_in};
use protocol::rpc::master::UNDO_TTL;

/// Removes a definition from its environment. A production definition moves to the environment `kept`; any other is dropped with
/// its table.
pub(crate) fn retire(state: &mut ClusterState, name: &str, kept: &str, at: Micros) {
    let Some(mut definition) = state.definitions.remove(name) else { return };
    if !environment::of(name).is_empty() {
        return ddl::remove(state, definition.table, at);
    }
    claims::abort_all(state, definition.table, at);
    alerts::forget(state, definition.table);
    let kept = name_in(kept, name);
    ddl::rename(state, definition.table, &kept);
    if let Some(derived) = state.derived.get_mut(&definition.table) {
        // It follows nothing any more, so that nobody keeps changes for it: put back, it is compared whole.
        derived.inputs.clear();
        derived.forced = derived.forced.union(&derived.windows);
        derived.backfill = None;
    }
    definition.applied_at = at;
    state.retired.insert(kept, definition);
}

/// The environment that keeps everything the current change replaces. Its name has the version that the change produces.
pub(crate) fn undo_environment(state: &ClusterState) -> String {
    format!("{UNDO}{}", state.definitions_version + 1)
}

/// Drops what has been retired for longer than it can be undone.
pub(crate) fn forget_retired(state: &mut ClusterState, at: Micros) {
    for name in overdue(state, at) {
        let table = state.retired.remove(&name).filter(|d| d.in_place.is_none()).map(|d| d.table).or_else(|| seeds::named(state, &name));
        if let Some(table) = table {
            ddl::remove(state, table, at);
        }
    }
}

/// Retired definitions, and seeds kept with them, whose time to be put back is over.
#[must_use]
pub fn overdue(state: &ClusterState, at: Micros) -> Vec<String> {
    let is_over = |d: &&Definition| (d.in_place.is_some() || !state.protected.contains(&d.table)) && d.applied_at <= at.before(UNDO_TTL);
    state.retired.iter().filter(|(_, d)| is_over(d)).map(|(name, _)| name.clone()).chain(seeds::overdue(state, at)).collect()
}
