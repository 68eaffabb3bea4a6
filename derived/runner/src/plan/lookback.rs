//! Lookback: finds result rows that are dated before the first window of a table without `start`.
//!
//! The scheduler derives the first window from the earliest input row, but the SQL may produce earlier rows, for example
//! from a calendar or from another time column. So the run of the first window claims all earlier time too, and queries it
//! in the same statement. It publishes windows from its earliest result row on, which moves the start of the table back.
//! See [`Artifact::has_open_start`].

use crate::run_spec::RunSpec;
use crate::table::encode::{TypedColumn, instant, time_type};
use common::Result;
use common::time::Micros;
use common::version::RangeSet;
use datafusion::arrow::record_batch::RecordBatch;
use derived::artifact::{Artifact, OutputWindow};
use derived::due::Decision;
use protocol::catalog::RefreshState;

/// The time before its planned windows that a run also queries. Empty unless it computes the first window of an open start.
#[must_use]
pub fn range(work: &RunSpec, decision: &Decision, now: Micros) -> RangeSet {
    let windows = work.ranges.as_ref().filter(|_| work.added.is_empty());
    windows.map_or_else(RangeSet::empty, |windows| before(&work.artifact, windows, decision, now))
}

/// The [`range`] of a run of these windows that computes all columns.
#[must_use]
pub fn before(artifact: &Artifact, windows: &RangeSet, decision: &Decision, now: Micros) -> RangeSet {
    let is_first = |start: &Micros| artifact.has_open_start() && windows.ranges().first().is_some_and(|first| first.0 == *start);
    let Some(start) = decision.start.filter(is_first) else { return RangeSet::empty() };
    let frozen_ends = decision.frozen.ranges().iter().filter(|(from, _)| *from < start).map(|(_, end)| *end);
    RangeSet::of(frozen_ends.fold(artifact.lowest_start(now), Micros::max), start)
}

/// The earliest event time among result rows.
///
/// # Errors
/// `InvalidArgument` if the time column is missing or holds no times.
pub fn earliest_row(window: &OutputWindow, batches: &[RecordBatch]) -> Result<Option<Micros>> {
    let mut earliest = None;
    for batch in batches {
        let times = TypedColumn::of(batch, &window.time_column, time_type(window), 1)?;
        earliest = (0..batch.num_rows()).filter_map(|row| instant(window, &times.value(row)?)).chain(earliest).min();
    }
    Ok(earliest)
}

/// The work with all windows from that of its `earliest` row on; `None` if that row is not before the planned windows.
#[must_use]
pub fn extended(work: &RunSpec, earliest: Option<Micros>) -> Option<RunSpec> {
    let (from, start) = (work.artifact.window.as_ref()?.windows.floor(earliest?), first_window(work)?);
    (from < start).then(|| RunSpec { ranges: Some(work.windows().union(&RangeSet::of(from, start))), ..work.clone() })
}

/// Which of the `computed` windows are complete. Those that a lookback added are complete if the first planned window is.
#[must_use]
pub fn complete(work: &RunSpec, computed: &RangeSet) -> RangeSet {
    let is_complete = |start: &Micros| work.complete.covers(*start, Micros(start.0.saturating_add(1)));
    let earlier = first_window(work).filter(is_complete).map_or_else(RangeSet::empty, |start| RangeSet::of(Micros::MIN, start));
    work.complete.union(&earlier).intersect(computed)
}

/// Adds the first published window to `dirty` windows if some of them lie before it, so that a lookback computes those.
#[must_use]
pub fn with_first_window(artifact: &Artifact, published: Option<&RefreshState>, dirty: RangeSet) -> RangeSet {
    let first = published.and_then(|published| published.windows.ranges().first()).map(|range| range.0);
    match (&artifact.window, first) {
        (Some(window), Some(first)) if artifact.has_open_start() && first != Micros::MIN && dirty.meets(Micros::MIN, first) => {
            dirty.union(&RangeSet::of(first, window.windows.next(first)))
        }
        _ => dirty,
    }
}

fn first_window(work: &RunSpec) -> Option<Micros> {
    work.ranges.as_ref()?.ranges().first().map(|range| range.0)
}
