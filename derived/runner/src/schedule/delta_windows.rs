//! Window selection for deltas: finds the due windows that one delta can bring up to date.
//!
//! Every run moves the input cursors of the whole table. A due window that it leaves out becomes dirty, and must then be recomputed.
//! A delta therefore goes first, and takes all windows that are ready for it, whatever makes them due.

use super::next_run::MAX_PLANNED_WINDOWS;
use crate::detect::cursors::{clean_windows, ready_for_deltas};
use common::time::Micros;
use common::version::RangeSet;
use derived::artifact::{Artifact, OutputWindow};
use derived::due::{Decision, PlannedRun};
use protocol::catalog::RefreshState;

/// What the next run of a table with windows does.
pub enum Selection<'a> {
    /// It applies a delta to these windows. The planned run is that of the newest one.
    Delta(&'a PlannedRun, RangeSet),
    /// It recomputes this planned run, which has let a delta go first.
    Overdue(&'a PlannedRun),
}

/// `None` if no due window is ready for a delta. `after_delta` says that the table's last run was one.
#[must_use]
pub fn select<'a>(artifact: &Artifact, decision: &'a Decision, published: &RefreshState, after_delta: bool) -> Option<Selection<'a>> {
    let window = artifact.window.as_ref().filter(|_| decision.read_until.is_empty())?;
    let due: RangeSet = decision.runs.iter().filter_map(|run| run.range).collect();
    let ready = due.intersect(&window.windows.align_in(&ready_for_deltas(published)));
    let meets = |windows: &RangeSet| decision.runs.iter().find(|run| run.range.is_some_and(|(start, end)| windows.meets(start, end)));
    let (others, taken) = (due.subtract(&ready), newest(window, &ready));
    // A row cannot enter one window while it is still in another.
    if taken.is_empty() || (artifact.rows_move() && taken != due) {
        return None;
    }
    // Under steady changes, some window is always ready. Those that were clean and complete so far have not waited yet.
    match meets(&others.subtract(&clean_windows(published).intersect(&published.complete))).filter(|_| after_delta) {
        Some(planned) => Some(Selection::Overdue(planned)),
        None => Some(Selection::Delta(meets(&taken)?, taken)),
    }
}

/// The newest windows, as many as one delta takes.
fn newest(window: &OutputWindow, ready: &RangeSet) -> RangeSet {
    last(window, ready, if window.per_window { 1 } else { MAX_PLANNED_WINDOWS as u64 })
}

/// The last `room` of some windows.
#[must_use]
pub fn last(window: &OutputWindow, windows: &RangeSet, mut room: u64) -> RangeSet {
    let mut taken = Vec::new();
    for &(start, end) in windows.ranges().iter().rev() {
        let Some(left) = room.checked_sub(window.windows.rough_count((start, end))) else {
            taken.push(((0..room).fold(end, |at, _| window.windows.floor(Micros(at.0 - 1))).max(start), end));
            break;
        };
        room = left;
        taken.push((start, end));
    }
    taken.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::compiled;
    use common::ids::{Seq, TableId};
    use common::version::VersionMap;
    use protocol::catalog::{DeltaState, FollowedInput};

    fn days(from: i64, to: i64) -> RangeSet {
        RangeSet::of(Micros(from * common::time::DAY_MICROS), Micros(to * common::time::DAY_MICROS))
    }

    fn artifact(more: &str) -> Artifact {
        let source = ("sources/a.yaml", "name: raw.a\nkey: [n: int64]\ncolumns: {at: timestamp}\ntime_column: at\n");
        let table = format!("name: app.x\nwindow: {{every: day}}\ntime_column: at\n{more}\nsql: select n, at from raw.a\n");
        compiled(&[source, ("derived/x.yaml", &table)]).artifacts().next().unwrap().clone()
    }

    /// The windows that the next run takes, and whether it is a delta. Days 0 to 10 are published, 2 to 10 have state, and 5 is dirty.
    fn selected(artifact: &Artifact, due: &[(i64, i64)], after_delta: bool) -> Option<(RangeSet, bool)> {
        let run = |&(from, to): &(i64, i64)| PlannedRun {
            range: Some(days(from, to).ranges()[0]),
            whole: false,
            complete: to < 10,
            reason: "late data",
            mixed_with: Vec::new(),
            run_time: None,
        };
        let decision = Decision { runs: due.iter().map(run).collect(), ..Decision::default() };
        let published = RefreshState {
            windows: days(0, 10),
            complete: days(0, 9),
            inputs: vec![FollowedInput { input: TableId(1), cursor: VersionMap::whole(Seq(1)), dirty: days(5, 6) }],
            delta: Some(DeltaState { stamp: 1, windows: days(2, 10), ..DeltaState::default() }),
            ..RefreshState::default()
        };
        Some(match select(artifact, &decision, &published, after_delta)? {
            Selection::Delta(_, windows) => (windows, true),
            Selection::Overdue(planned) => (planned.range.into_iter().collect(), false),
        })
    }

    #[test]
    fn a_delta_takes_all_ready_windows_and_lets_the_others_have_their_turn() {
        let plain = artifact("");
        assert_eq!(selected(&plain, &[(9, 10), (0, 4)], true), Some((days(2, 4).union(&days(9, 10)), true)));
        assert_eq!(selected(&plain, &[(9, 10), (5, 6)], false), Some((days(9, 10), true)));
        assert_eq!(selected(&plain, &[(9, 10), (5, 6)], true), Some((days(5, 6), false)));
        assert_eq!(selected(&plain, &[(10, 11), (3, 4)], true), Some((days(10, 11), false)));
        assert_eq!(selected(&plain, &[(10, 11), (0, 2)], false), None);
    }

    #[test]
    fn rows_that_move_between_windows_need_all_due_windows_in_one_run() {
        let moving = artifact("key: {unique: [n]}");
        assert_eq!(selected(&moving, &[(9, 10), (5, 6)], false), None);
        assert_eq!(selected(&moving, &[(9, 10), (3, 4)], false), Some((days(3, 4).union(&days(9, 10)), true)));
    }

    #[test]
    fn a_rebuild_takes_the_newest_windows_that_fit() {
        let (window, windows) = (artifact("").window.unwrap(), days(0, 4).union(&days(6, 8)));
        assert_eq!([2, 3, 9].map(|room| last(&window, &windows, room)), [days(6, 8), days(3, 4).union(&days(6, 8)), windows]);
    }
}
