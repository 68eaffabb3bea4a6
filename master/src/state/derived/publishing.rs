//! Publishing: the commit point of a run. Validates the run against its claim, and updates the table's refresh state.
//!
//! The refresh state includes the version, the computed windows, and a cursor and dirty windows for each input.

use super::claims::{check_fingerprint, end, log_run};
use super::expired_inputs;
use crate::state::tables::{environment_clones, retention};
use crate::state::{Claim, ClusterState, DerivedState};
use common::ids::{RunId, Seq, TableId};
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use protocol::catalog::{DeltaState, FollowedInput, RunRecord};
use protocol::rpc::master::{InputProgress, Publish};

/// Publishes a run: one new version if it changed anything, and the refresh state of its windows and inputs.
///
/// # Errors
/// `FailedPrecondition` if the claim has ended, the definition or an input was replaced, or one of the run's own
/// windows was published after its base; `InvalidArgument` for windows outside the claim.
pub(crate) fn publish(state: &mut ClusterState, publish: &Publish, at: Micros) -> Result<Seq> {
    let claim = state.claims.get(&publish.claim).cloned();
    let claim = claim.ok_or_else(|| Error::refused(format!("claim {} has ended: the run was aborted", publish.claim)))?;
    check_fingerprint(state, claim.table, &publish.fingerprint)?;
    retention::follow_run(state, claim.table, publish, at)?;
    let derived = derived_mut(state, claim.table)?;
    check_inputs(derived, &publish.inputs)?;
    check_windows(derived, &claim, &publish.windows)?;
    dirty_concurrent_windows(derived, &claim, &publish.inputs);
    let version = if publish.changed { derived.version.next() } else { derived.version };
    let changes_rows = publish.changed && !publish.record.is_state_only;
    if changes_rows {
        derived.published_at = at;
    }
    if publish.changed {
        derived.version = version;
        derived.runs.push((claim.run, version));
        derived.since_base.push((publish.windows.clone(), version));
    }
    let cleaned = if publish.resumed.is_none_or(|then| then == derived.resumed) { publish.windows.clone() } else { RangeSet::empty() };
    note_windows(derived, publish, &cleaned);
    derived.delta = DeltaState::after(derived.delta.take(), publish.record.delta.clone(), &publish.windows);
    progress(derived, &publish.inputs, &cleaned);
    expired_inputs::note_missed(state, claim.table, &publish.inputs);
    if publish.changed {
        environment_clones::published(state, claim.table, &publish.windows);
    }
    end(state, publish.claim);
    if state.is_index(claim.table) {
        return Ok(version);
    }
    let status = if changes_rows { "published" } else { "unchanged" };
    let version_logged = if publish.changed { version } else { Seq::ZERO };
    let ended_at = if publish.record.ended_at == Micros::default() { at } else { publish.record.ended_at };
    let record = RunRecord { run: claim.run, status: status.into(), version: version_logged, ended_at, ..*publish.record.clone() };
    log_run(state, record);
    Ok(version)
}

/// Moves cursors and dirty sets of a table where no run is due, unless one was published since the version that was `seen`.
///
/// # Errors
/// As [`publish`], for the definition and its inputs.
pub(crate) fn move_cursors(
    state: &mut ClusterState,
    table: TableId,
    fingerprint: &str,
    inputs: &[InputProgress],
    seen: Option<Seq>,
) -> Result<()> {
    check_fingerprint(state, table, fingerprint)?;
    let derived = derived_mut(state, table)?;
    check_inputs(derived, inputs)?;
    if seen.is_none_or(|seen| seen == derived.version) {
        progress(derived, inputs, &RangeSet::empty());
        expired_inputs::note_missed(state, table, inputs);
    }
    Ok(())
}

/// Notes up to when tables have computed all that their schedules let them.
pub(crate) fn catch_up(state: &mut ClusterState, tables: &[(TableId, Micros)]) {
    for (table, at) in tables {
        if let Some(derived) = state.derived.get_mut(table) {
            derived.caught_up = derived.caught_up.max(Some(*at));
        }
    }
}

fn derived_mut(state: &mut ClusterState, table: TableId) -> Result<&mut DerivedState> {
    state.derived.get_mut(&table).ok_or_else(|| Error::internal(format!("derived table {table} has no refresh state")))
}

/// A run may have been planned before an input was replaced, and claimed after. What it has read is still there then, retired.
fn check_inputs(derived: &DerivedState, inputs: &[InputProgress]) -> Result<()> {
    match inputs.iter().find(|i| derived.inputs.iter().all(|f| f.input != i.input)) {
        Some(gone) => Err(Error::refused(format!("input table {} was replaced or dropped: run again", gone.input))),
        None => Ok(()),
    }
}

fn check_windows(derived: &DerivedState, claim: &Claim, windows: &RangeSet) -> Result<()> {
    if !windows.subtract(&claim.windows).is_empty() {
        return Err(Error::invalid(format!("run {}: windows to publish lie outside its claim", claim.run)));
    }
    let mut later = derived.since_base.iter().filter(|(_, version)| *version > claim.base);
    match later.find(|(published, _)| claim.overlaps(published, false)) {
        Some((_, version)) => Err(Error::refused(format!(
            "run {}: version {version} has published its windows after base {}: run again",
            claim.run, claim.base
        ))),
        None => Ok(()),
    }
}

/// Marks windows dirty that another runner has published meanwhile from other input versions. They may contain a row that was
/// inserted and deleted again, which the changes between two cursors do not show.
fn dirty_concurrent_windows(derived: &mut DerivedState, claim: &Claim, inputs: &[InputProgress]) {
    let later = derived.since_base.iter().filter(|(_, version)| *version > claim.base);
    let others = later.fold(RangeSet::empty(), |all, (windows, _)| all.union(windows));
    let moves = |followed: &&mut FollowedInput| inputs.iter().any(|i| i.input == followed.input && i.cursor != followed.cursor);
    derived.inputs.iter_mut().filter(moves).for_each(|followed| followed.dirty = followed.dirty.union(&others));
}

fn note_windows(derived: &mut DerivedState, publish: &Publish, cleaned: &RangeSet) {
    derived.windows = derived.windows.union(&publish.windows);
    derived.complete = derived.complete.subtract(&publish.windows).union(&publish.complete.intersect(&publish.windows));
    derived.forced = derived.forced.subtract(cleaned);
    derived.lacking = derived.lacking.as_ref().and_then(|lacking| lacking.without(&publish.windows));
    end_backfill(derived);
}

/// Ends a table's backfill if nothing of it is still to come.
pub(crate) fn end_backfill(derived: &mut DerivedState) {
    let goes_on = derived.backfill.as_ref().is_some_and(|b| !derived.forced.intersect(&derived.windows).intersect(&b.windows).is_empty());
    derived.backfill = derived.backfill.take().filter(|_| goes_on);
}

/// Cursors are taken as given, even if another run's was further: this run has cleaned windows as of
/// *its* cursor, and what came after it must be looked at again for them.
fn progress(derived: &mut DerivedState, inputs: &[InputProgress], cleaned: &RangeSet) {
    for progress in inputs {
        let Some(followed) = derived.inputs.iter_mut().find(|f| f.input == progress.input) else { continue };
        // The same may be said twice.
        derived.late_rows += if followed.cursor == progress.cursor { 0 } else { progress.late_rows };
        followed.dirty = followed.dirty.subtract(cleaned).union(&progress.newly_dirty);
        followed.cursor = progress.cursor.clone();
    }
}

/// Forgets runs that all tablets have applied or dropped.
pub(crate) fn settled(state: &mut ClusterState, table: TableId, applied: Seq, dropped: &[RunId]) {
    if let Some(derived) = state.derived.get_mut(&table) {
        derived.runs.retain(|(_, version)| *version > applied);
        derived.aborted.retain(|a| !dropped.contains(&a.run));
    }
}
