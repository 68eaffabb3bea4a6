//! Gathers the [`Facts`] of a run from its spec and from the sizes of its inputs.

use super::step::RunInputs;
use crate::plan::choice::Facts;
use crate::plan::policy::{Costs, Mode};
use crate::plan::reason::Reason;
use crate::plan::window_policy;
use crate::run_spec::RunSpec;
use crate::table::unique_check;
use cluster_client::Cluster;
use common::Result;
use protocol::catalog::{Catalog, DeltaState, MIN_DELTA_ROWS, RunRecord};
use std::sync::Arc;

/// The facts, and the inputs if the table may keep state. `record` gets the estimates.
pub(super) async fn gather(cluster: &Arc<Cluster>, work: &RunSpec, record: &mut RunRecord) -> Result<(Facts, Option<RunInputs>)> {
    let (mode, last) = (Mode::of(work.artifact.refresh, record.run), work.delta.as_ref());
    let mut facts = of_spec(work, mode);
    if let Some(why) = &facts.obstacle {
        record.delta = Some(last.filter(|_| *why == Reason::Routine).cloned().unwrap_or_default().invalidated());
        return Ok((facts, None));
    }
    let guess = rows_of_small_inputs(&cluster.catalog(), work).filter(|rows| !work.ticks() && Costs::new(mode, last, *rows).is_small());
    let inputs = if guess.is_some() { None } else { Some(RunInputs::open(cluster, work).await?) };
    facts.costs = Costs::new(mode, last, inputs.as_ref().map(RunInputs::table_rows).or(guess).unwrap_or_default());
    let Costs { rebuild_rows, input_rows, rows_since_rebuild, .. } = facts.costs;
    let mut state = DeltaState { rebuild_rows, input_rows, rows_since_rebuild, ..DeltaState::default() };
    if work.ticks() {
        // Only a delta finds the next tick, so even a small table has them. Its rebuilds read fewer rows than a search by time examines.
        facts.costs = facts.costs.with_rebuild(rebuild_rows.max(input_rows));
    } else if let Some(inputs) = inputs.as_ref().filter(|_| work.ranges.is_some() && !facts.costs.is_small()) {
        facts.costs = facts.costs.with_rebuild(window_policy::rebuild_rows(work, inputs));
        // Unless the run vouches for a plan of its own, the other windows keep theirs.
        (state.stamp, state.lookups) = last.map(|last| (last.stamp, last.lookups.clone())).unwrap_or_default();
    }
    (record.rebuild_rows, record.delta) = (Some(facts.costs.rebuild_rows), Some(state));
    Ok((facts, inputs))
}

fn of_spec(work: &RunSpec, mode: Mode) -> Facts {
    let (artifact, tables) = (&work.artifact, || work.inputs.iter().map(|input| input.table.as_ref()));
    let is_undecided = artifact.follows_expiry() && work.times.is_none() && tables().any(|table| table.max_age().is_some());
    let obstacle = match artifact.delta_obstacle(tables()) {
        Some(why) => Some(Reason::Unsupported(why)),
        None if is_undecided => Some(Reason::UndecidedExpiry),
        None => window_policy::goes_without_state(work, mode).then_some(Reason::Routine),
    };
    let has_clock = work.run_time.is_none_or(|now| work.last_times().clock.is_some_and(|last| last <= now));
    let is_ready = work.has_cursors() && has_clock && work.ranges.is_some() == work.delta_windows.is_some();
    Facts {
        costs: Costs::new(mode, None, 0),
        obstacle,
        forced: (!work.has_cursors()).then(|| if work.ranges.is_some() { Reason::Routine } else { Reason::Forced(work.reason.clone()) }),
        appends: artifact.driver.is_some(),
        adds_columns: !work.added.is_empty(),
        has_wide_row_key: artifact.is_by_key() && unique_check::is_beside_row_key(&work.table, artifact),
        has_state: is_ready && work.delta.as_ref().is_some_and(|last| last.covers(&work.windows())),
        no_delta: None,
        no_subset: None,
    }
}

/// A guess at the rows of the inputs that needs no request, if all are small derived tables. The rebuild corrects a wrong guess.
fn rows_of_small_inputs(catalog: &Catalog, work: &RunSpec) -> Option<u64> {
    let rows = |table| catalog.published(table)?.delta.as_ref().map(|d| d.rebuild_rows).filter(|rows| (1..MIN_DELTA_ROWS).contains(rows));
    work.inputs.iter().map(|input| rows(input.table.id)).sum()
}

/// Completes the delta state of a run that has recomputed rows from `rows_read` input rows.
pub fn record_cost(record: &mut RunRecord, is_partial: bool, is_routine: bool, rows_read: u64) {
    let Some(state) = record.delta.as_mut().filter(|_| record.rebuild_rows.is_some()) else { return };
    if is_partial {
        state.rows_since_rebuild = state.rows_since_rebuild.saturating_add(rows_read);
    } else if record.windows.is_empty() {
        (state.rebuild_rows, state.rows_since_rebuild) = (rows_read, 0);
    } else if !is_routine {
        // Some windows do not measure the whole table, and new ones have not replaced a run by key.
        state.rows_since_rebuild = 0;
    }
}
