//! Operator commands on a derived table: backfill, invalidate, release, cancel, pause and resume.
//!
//! They change the table's definition, refresh state or claims. The runner sees the result in the catalog.

use super::{claims, expired_inputs, publishing};
use crate::state::{Claim, ClusterState, Definition, DerivedState};
use common::ids::{RunId, TableId};
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use protocol::catalog::Backfill;
use protocol::rpc::master::{Command, RunCommand};

/// Cancelled runs that are remembered per table.
const MAX_CANCELLED_RUNS: usize = 20;

/// Does what somebody wants of the runs of a derived table.
///
/// # Errors
/// `NotFound` for a table that no definition makes, and for a run that is not under way, unless it was cancelled lately.
pub(crate) fn order(state: &mut ClusterState, name: &str, order: &RunCommand, at: Micros) -> Result<()> {
    let table = definition_mut(state, name)?.table;
    if let RunCommand::Cancel { run, pause } = order {
        // It comes again where its answer was lost; its table may go on by then.
        if run.is_some_and(|run| state.derived.get(&table).is_some_and(|d| d.cancelled.contains(&run))) {
            return Ok(());
        }
        cancel(state, name, table, *run, at)?;
        definition_mut(state, name)?.paused |= pause;
        return Ok(());
    }
    let Some(derived) = state.derived.get_mut(&table) else { return Ok(()) };
    match order {
        RunCommand::Backfill { windows, hold, unfreeze } => {
            if *unfreeze {
                expired_inputs::unfreeze(derived, windows);
            }
            backfill(derived, windows, *hold, at);
        }
        RunCommand::Invalidate { windows } => invalidate(derived, windows),
        RunCommand::Release => derived.backfill.iter_mut().for_each(|b| b.hold = false),
        RunCommand::GiveUp { windows } => {
            derived.backfill.iter_mut().for_each(|b| b.windows = b.windows.subtract(windows));
            publishing::end_backfill(derived);
        }
        RunCommand::Cancel { .. } => {}
    }
    Ok(())
}

/// Keeps runs that are already planned from completing a backfill or invalidation whose windows were all due before it.
///
/// Such runs may have pinned their inputs before writes that the command must cover. They still publish, but their windows stay due.
pub(crate) fn supersede_planned_runs(before: &ClusterState, after: &mut ClusterState, command: &Command) {
    let Command::OrderRuns { name, order: RunCommand::Backfill { .. } | RunCommand::Invalidate { .. } } = command else { return };
    let Some(table) = after.definitions.get(name).map(|definition| definition.table) else { return };
    if let (Some(old), Some(new)) = (before.derived.get(&table), after.derived.get_mut(&table)) {
        new.resumed = old.resumed + 1;
    }
}

/// Makes windows due by force. Runs that are planned by now do not count for that; the same order again changes nothing.
fn force(derived: &mut DerivedState, windows: &RangeSet) {
    derived.resumed += u64::from(!windows.subtract(&derived.forced).is_empty());
    derived.forced = derived.forced.union(windows);
}

/// What was never published is due by itself and no part of the backfill.
fn backfill(derived: &mut DerivedState, windows: &RangeSet, hold: bool, at: Micros) {
    force(derived, windows);
    let begun = derived.backfill.take();
    let hold = hold || begun.as_ref().is_some_and(|b| b.hold);
    let since = begun.as_ref().map_or(at, |b| b.since);
    let windows = windows.intersect(&derived.windows).union(&begun.map_or_else(RangeSet::empty, |b| b.windows));
    derived.backfill = (!windows.is_empty()).then_some(Backfill { windows, hold, since });
}

/// As if all inputs had changed: changes of one that is read only as far as it is complete wait until more of it is.
fn invalidate(derived: &mut DerivedState, windows: &RangeSet) {
    if derived.inputs.is_empty() {
        force(derived, windows);
    }
    derived.resumed += u64::from(derived.inputs.iter().any(|input| !windows.subtract(&input.dirty).is_empty()));
    derived.inputs.iter_mut().for_each(|input| input.dirty = input.dirty.union(windows));
}

/// The runner sees it in the catalog, stops and logs the run.
fn cancel(state: &mut ClusterState, name: &str, table: TableId, run: Option<RunId>, at: Micros) -> Result<()> {
    let is_meant = |c: &Claim| c.table == table && run.is_none_or(|run| c.run == run);
    let meant: Vec<_> = state.claims.iter().filter(|(_, c)| is_meant(c)).map(|(id, c)| (*id, c.run)).collect();
    if let (Some(run), true) = (run, meant.is_empty()) {
        return Err(Error::not_found(format!("run {run} of '{name}' is not under way")));
    }
    for (claim, run) in meant {
        claims::abort(state, claim, at);
        if let Some(derived) = state.derived.get_mut(&table) {
            derived.cancelled.push(run);
            derived.cancelled.drain(..derived.cancelled.len().saturating_sub(MAX_CANCELLED_RUNS));
        }
    }
    Ok(())
}

/// Pauses or resumes a table's runs; one under way goes on.
///
/// # Errors
/// `NotFound`.
pub(crate) fn pause(state: &mut ClusterState, name: &str, paused: bool) -> Result<()> {
    let definition = definition_mut(state, name)?;
    definition.paused = paused;
    let table = definition.table;
    if let Some(derived) = state.derived.get_mut(&table).filter(|_| !paused) {
        derived.resumed += 1;
    }
    Ok(())
}

/// Marks windows due by force.
///
/// # Errors
/// `NotFound`.
pub(crate) fn mark_dirty(state: &mut ClusterState, name: &str, windows: &RangeSet) -> Result<()> {
    let table = definition_mut(state, name)?.table;
    if let Some(d) = state.derived.get_mut(&table) {
        force(d, windows);
    }
    Ok(())
}

fn definition_mut<'a>(state: &'a mut ClusterState, name: &str) -> Result<&'a mut Definition> {
    state.definitions.get_mut(name).ok_or_else(|| Error::not_found(format!("no definition makes a table '{name}'")))
}
