//! Resynchronization: moves a derived table forward to the newest version that any of its tablets has.
//!
//! A tablet is ahead of the state after a restore of the masters, which forgets the last runs, and after its WAL was given up. The
//! table keeps the rows of those versions, and with them its `scd2` history. The input versions behind these rows are unknown, so
//! its windows become dirty. A run then compares them with the SQL, and writes only what differs.

use crate::entry::TabletRuns;
use crate::state::tables::environment_clones;
use crate::state::{AbortedRun, ClusterState};
use crate::timing::MAX_CLOCK_SKEW;
use common::ids::{RunId, Seq, TableId};
use common::time::Micros;
use common::version::RangeSet;
use protocol::catalog::DeltaState;

/// Applies what the manifests of all tablets show. It does nothing unless the table is unverified and all its tablets are open.
pub(crate) fn resync(state: &mut ClusterState, table: TableId, found: &TabletRuns, at: Micros) {
    let Some(known) = state.derived.get(&table).filter(|derived| derived.unverified).map(|derived| derived.version) else { return };
    if state.tablets_of(table).any(|(_, tablet)| !tablet.open) {
        return;
    }
    let is_index = state.tables.get(&table).is_some_and(|table| table.index.is_some());
    // Tablets apply versions without gaps. One whose run is forgotten gets a run without rows.
    let run_of = |version: Seq| found.applied.iter().find(|(_, made)| *made == version).map(|(run, _)| *run);
    let versions = (known.0 + 1..=found.version.0).map(Seq);
    let runs: Vec<(RunId, Seq)> = versions.map(|version| (run_of(version).unwrap_or_else(|| state.ids.run()), version)).collect();
    let Some(derived) = state.derived.get_mut(&table) else { return };
    derived.unverified = false;
    derived.runs.extend(&runs);
    let mut aborted: Vec<RunId> = derived.aborted.iter().map(|aborted| aborted.run).chain(found.staged.iter().copied()).collect();
    aborted.retain(|run| derived.runs.iter().all(|(published, _)| published != run));
    aborted.sort_unstable();
    aborted.dedup();
    derived.aborted = aborted.into_iter().map(|run| AbortedRun { run, at }).collect();
    if !runs.is_empty() {
        (derived.version, derived.published_at) = (found.version, at);
        // A table that follows expiry must go on doing so. The unknown runs may have written state.
        let with_times = derived.delta.take().filter(|delta| delta.times.is_some() && !is_index);
        derived.delta = with_times.map(|old| DeltaState { state_bytes: old.state_bytes.max(1), ..old.invalidated() });
        recheck_rows(state, table, at);
        environment_clones::published(state, table, &RangeSet::all());
    }
}

/// Makes due whatever the unknown runs may have written.
fn recheck_rows(state: &mut ClusterState, table: TableId, at: Micros) {
    let keeps_expired = keeps_results_of_expired_rows(state, table);
    let name = state.tables.get(&table).map(|table| table.name.clone()).unwrap_or_default();
    let definition = state.definitions.get_mut(&name).filter(|definition| definition.table == table);
    match definition {
        // A full refresh would delete those results. A run from the old cursors would append rows again, or miss a key that changed back.
        Some(definition) if keeps_expired => definition.paused = true,
        None if keeps_expired => return,
        _ => {}
    }
    let Some(derived) = state.derived.get_mut(&table) else { return };
    // A run reads the stored rows of a window that was never published only if something is forced. Future windows never run.
    let unknown = if derived.windows.is_empty() { RangeSet::all() } else { RangeSet::of(Micros::MIN, at.after(MAX_CLOCK_SKEW)) };
    derived.forced = derived.forced.union(&unknown.subtract(&derived.windows));
    for input in &mut derived.inputs {
        input.dirty = input.dirty.union(&derived.windows);
    }
    derived.resumed += 1;
}

/// Whether the table has no windows, and reads an input whose expiry it does not follow.
fn keeps_results_of_expired_rows(state: &ClusterState, table: TableId) -> bool {
    state.derived.get(&table).is_some_and(|derived| {
        let mut inputs = derived.inputs.iter().filter_map(|followed| state.tables.get(&followed.input));
        derived.delta.is_none() && derived.windows == RangeSet::all() && inputs.any(|input| input.max_age().is_some())
    })
}
