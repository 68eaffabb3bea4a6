//! Run selection: picks which of a table's planned runs starts next, and coalesces other due windows into it.

use common::time::Micros;
use common::version::RangeSet;
use derived::artifact::OutputWindow;
use derived::due::{Decision, PlannedRun};
use derived::time::window::Windows;
use protocol::catalog::RunRecord;

/// The maximum number of windows planned together, and in a first run. A backfill of years takes few queries, yet serves early.
pub const MAX_PLANNED_WINDOWS: usize = 10_000;
/// The target number of output rows per run. A run holds all of them, a few hundred bytes each, until they are staged.
const TARGET_RUN_ROWS: u64 = 2_000_000;
/// Scattered ranges of windows of one run.
const MAX_RANGES: usize = 1_000;

/// The run of the newest windows; but if those are among the `last` ones that the table began with, that of the oldest. Where rows come
/// in all the time the newest windows are due all the time, and nothing else would ever begin.
#[must_use]
pub fn next<'a>(decision: &'a Decision, last: Option<&RangeSet>) -> Option<&'a PlannedRun> {
    let newest = decision.runs.first()?;
    let again = newest.range.zip(last).is_some_and(|((start, end), last)| last.meets(start, end));
    // After the newest come the oldest.
    decision.runs.get(1).filter(|_| again).or(Some(newest))
}

/// How many windows the next run of a table may have: as many as give [`TARGET_RUN_ROWS`] if they are like those of its `last` one.
#[must_use]
pub fn room(window: &OutputWindow, last: Option<&RunRecord>) -> u64 {
    let had: u64 = last.map_or(0, |run| window.windows.rough_total(&run.windows));
    let Some(last) = last.filter(|_| had > 0) else { return MAX_PLANNED_WINDOWS as u64 };
    // There each window is a query of its own, whatever it gives.
    let most = if window.per_window { MAX_PLANNED_WINDOWS as u64 } else { TARGET_RUN_ROWS };
    (had.saturating_mul(TARGET_RUN_ROWS) / last.rows_out.max(1)).clamp(1, most)
}

/// As [`room`], for a roll-up whose runs have `memory` bytes. Each of its groups holds the labels and all aggregates.
#[must_use]
pub fn rollup_room(window: &OutputWindow, last: &RunRecord, memory: Option<u64>) -> u64 {
    const MAX_ROWS: u64 = TARGET_RUN_ROWS / 4;
    /// A row takes about 400 bytes, and a result is compared in memory up to a tenth of the limit.
    const MEMORY_PER_ROW: u64 = 4 << 10;
    let rows = memory.map_or(MAX_ROWS, |bytes| MAX_ROWS.min(bytes / MEMORY_PER_ROW));
    (room(window, Some(last)) * rows / TARGET_RUN_ROWS).max(1)
}

/// A further limit on the windows of a roll-up's backfill. Its last run may have covered a gap, which says nothing of the hours before.
#[must_use]
pub fn slow_start(window: &OutputWindow, last: &RunRecord) -> u64 {
    const GROWTH: u64 = 4;
    const MIN_WINDOWS: u64 = 24;
    window.windows.rough_total(&last.windows).saturating_mul(GROWTH).max(MIN_WINDOWS)
}

/// The newest windows of `planned`, plus those of compatible planned runs, up to `room` windows.
///
/// Scattered windows then share one claim, one read of the table and one publish. With `rows_move` all runs are compatible,
/// because a row cannot enter one window while it is still in another.
#[must_use]
pub fn coalesce(decision: &Decision, planned: &PlannedRun, windows: &Windows, room: u64, rows_move: bool) -> RangeSet {
    let Some((start, end)) = planned.range else { return RangeSet::empty() };
    let Some(mut room) = room.checked_sub(windows.rough_count((start, end))) else {
        let first = (0..room).fold(end, |at, _| windows.floor(Micros(at.0 - 1)));
        return RangeSet::of(first.max(start), end);
    };
    let is_like = |other: &&PlannedRun| {
        let (a, b) = (planned, *other);
        (rows_move || (a.whole, a.complete, a.reason, &a.mixed_with) == (b.whole, b.complete, b.reason, &b.mixed_with))
            && a.range != b.range
    };
    let others = decision.runs.iter().filter(is_like).filter_map(|r| r.range).take(MAX_RANGES - 1).filter(|range| {
        let more = windows.rough_count(*range);
        let fits = more <= room;
        room -= if fits { more } else { 0 };
        fits
    });
    planned.range.into_iter().chain(others).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000_000;

    fn days(from: i64, to: i64) -> (Micros, Micros) {
        (Micros(from * DAY), Micros(to * DAY))
    }

    /// Runs of these days, in this order.
    fn decision(runs: &[(i64, i64, &'static str)]) -> Decision {
        let run = |&(from, to, reason): &(i64, i64, &'static str)| PlannedRun {
            range: Some(days(from, to)),
            whole: false,
            complete: true,
            reason,
            mixed_with: Vec::new(),
            run_time: None,
        };
        Decision { table: "a.b".into(), runs: runs.iter().map(run).collect(), ..Decision::default() }
    }

    #[test]
    fn windows_that_are_always_due_take_turns_with_the_oldest() {
        let due = decision(&[(9, 10, "new data"), (1, 3, "backfill"), (7, 8, "backfill")]);
        let after = |last: RangeSet| next(&due, Some(&last)).unwrap().range;
        assert_eq!(next(&due, None).unwrap().range, Some(days(9, 10)));
        assert_eq!(after([days(9, 10)].into_iter().collect()), Some(days(1, 3)));
        assert_eq!(after([days(1, 3)].into_iter().collect()), Some(days(9, 10)));
        let alone = decision(&[(9, 10, "new data")]);
        assert_eq!(next(&alone, Some(&RangeSet::all())).unwrap().range, Some(days(9, 10)));
    }

    #[test]
    fn runs_are_bounded_by_the_rows_that_they_give() {
        let daily = OutputWindow {
            windows: Windows::daily_utc(),
            time_column: "at".into(),
            date: false,
            per_window: false,
            start: None,
            keep: None,
        };
        let ran = |rows_out| RunRecord { rows_out, windows: [days(0, 10)].into_iter().collect(), ..RunRecord::default() };
        assert_eq!([0, TARGET_RUN_ROWS / 2, TARGET_RUN_ROWS * 50].map(|rows| room(&daily, Some(&ran(rows)))), [TARGET_RUN_ROWS, 20, 1]);
        assert_eq!(slow_start(&daily, &ran(0)), 40);
        let limits = [None, Some(64 << 30), Some(346 << 20), Some(1 << 20)];
        assert_eq!(limits.map(|memory| rollup_room(&daily, &ran(100_000), memory)), [50, 50, 8, 1]);
        assert_eq!(room(&daily, None), MAX_PLANNED_WINDOWS as u64);
        let due = decision(&[(10, 100, "backfill"), (0, 1, "backfill")]);
        assert_eq!(coalesce(&due, &due.runs[0], &daily.windows, 20, false), [days(80, 100)].into_iter().collect());
        assert_eq!(room(&OutputWindow { per_window: true, ..daily }, Some(&ran(0))), MAX_PLANNED_WINDOWS as u64);
    }

    #[test]
    fn a_run_takes_windows_along_until_it_is_full() {
        let most = MAX_PLANNED_WINDOWS as i64;
        let runs = [(most, most + 50, "backfill"), (0, 1, "backfill"), (3, 4, "new data"), (7, 9, "backfill"), (10, most, "backfill")];
        let due = decision(&runs);
        let taken = |run: usize| coalesce(&due, &due.runs[run], &Windows::daily_utc(), most as u64, false);
        assert_eq!(taken(0), [days(0, 1), days(7, 9), days(most, most + 50)].into_iter().collect());
        assert_eq!(taken(2), [days(3, 4)].into_iter().collect());
        assert_eq!(taken(4), [days(0, 1), days(7, 9), days(10, most)].into_iter().collect());
    }
}
