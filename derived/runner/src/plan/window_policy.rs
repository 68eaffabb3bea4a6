//! The cost model of tables with windows: which runs build state, and how many rows a recomputation of some windows reads.

use super::policy::Mode;
use crate::run_spec::RunSpec;
use crate::table::unique_check;
use common::version::RangeSet;
use delta::AccessPaths;

/// Scattered windows get state only if the one query that covers them spans at most this multiple of their number.
const MAX_SPAN_FACTOR: u64 = 8;

/// Whether a run recomputes its windows without state, and leaves that of other windows as it is.
///
/// State pays off only for windows that change again: those of an eager table, those that read an input without a time bound, and those
/// that have had late rows.
pub fn goes_without_state(work: &RunSpec, mode: Mode) -> bool {
    let (artifact, windows) = (&work.artifact, work.windows());
    let Some(window) = artifact.window.as_ref().filter(|_| work.delta_windows.is_none()) else { return false };
    if work.single_query(&RangeSet::empty()).is_none() {
        return true;
    }
    let changes_again = artifact.timing.eager || work.has_cursors() || artifact.inputs.iter().any(|input| !input.reach.is_bounded());
    let is_scattered =
        window.windows.rough_total(&windows.joined(1)) > window.windows.rough_total(&windows).saturating_mul(MAX_SPAN_FACTOR);
    // A delta would scan all windows for each new value of such a unique key.
    let scans_for_keys = unique_check::is_beside_row_key(&work.table, artifact) && !artifact.rows_move();
    mode == Mode::Cost && (!changes_again || is_scattered || scans_for_keys)
}

/// The rows that a recomputation of the run's windows reads, if the rows of time-bounded inputs are spread evenly over all windows.
pub fn rebuild_rows(work: &RunSpec, inputs: &dyn AccessPaths) -> u64 {
    let own = work.artifact.window.as_ref().map_or(1, |window| window.windows.rough_total(&work.windows())).max(1);
    let share = own as f64 / work.published_windows.max(own) as f64;
    let rows = work
        .artifact
        .inputs
        .iter()
        .map(|input| inputs.access(&input.name, &[]).table_rows as f64 * if input.reach.is_bounded() { share } else { 1.0 });
    rows.sum::<f64>() as u64
}
