//! Propagation: tells from the catalog whether a derived table has been recomputed from the versions of its inputs after the deletes.
//!
//! Later changes do not count, so the wait also ends under continuous ingest.

use common::ids::{RunId, TableId};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use derived::Artifact;
use derived::artifact::Strategy;
use derived::definition::Late;
use derived::due::frozen;
use protocol::catalog::{Catalog, FollowedInput, RefreshState};
use std::collections::BTreeMap;

/// For each table, a version without the erased subjects.
pub(super) type Horizons = BTreeMap<TableId, VersionMap>;

/// The work that a derived table has left.
#[derive(Default)]
pub(super) struct Propagation {
    /// The runs that were in progress at first. They may have read older versions.
    runs: Option<Vec<RunId>>,
    /// The windows that have been due ever since the cursors passed the horizons.
    due: Option<RangeSet>,
}

impl Propagation {
    /// Takes the table's next state, and returns whether the work is done. No run computes the `closed` windows.
    pub(super) fn is_done(&mut self, state: &RefreshState, horizons: &Horizons, closed: &RangeSet) -> bool {
        let running: Vec<RunId> = state.under_way.iter().map(|run| run.run).collect();
        let has_old_run = self.runs.get_or_insert_with(|| running.clone()).iter().any(|run| running.contains(run));
        if has_old_run || state.inputs.iter().any(|input| lags(input, horizons)) {
            self.due = None;
            return false;
        }
        let affected = state.inputs.iter().filter(|input| horizons.contains_key(&input.input));
        let now = affected.fold(state.forced.clone(), |all, input| all.union(&input.dirty)).intersect(&state.windows).subtract(closed);
        let due = self.due.as_ref().map_or_else(|| now.clone(), |before| before.intersect(&now));
        self.due.insert(due).is_empty()
    }
}

/// A table without a cursor has computed nothing, or is due as a whole.
fn lags(input: &FollowedInput, horizons: &Horizons) -> bool {
    !input.cursor.is_empty() && horizons.get(&input.input).is_some_and(|horizon| input.cursor.is_behind(horizon))
}

/// The windows that no change of an input makes due.
pub(super) fn closed_windows(artifact: &Artifact, catalog: &Catalog, now: Micros) -> RangeSet {
    let Some(window) = &artifact.window else { return RangeSet::empty() };
    if matches!(artifact.strategy, Strategy::Append { late: Late::Ignore }) {
        return RangeSet::all();
    }
    let before_start = RangeSet::of(Micros::MIN, artifact.lowest_start(now).max(window.start.unwrap_or(Micros::MIN)));
    frozen(artifact, catalog, now).union(&artifact.kept(&RangeSet::all())).union(&before_start)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::Seq;

    #[test]
    fn windows_that_become_due_later_are_not_awaited() {
        let horizons = Horizons::from([(TableId(1), VersionMap::whole(Seq(5)))]);
        let mut propagation = Propagation::default();
        let mut is_done = |cursor, (from, to)| {
            let (cursor, dirty) = (VersionMap::whole(Seq(cursor)), RangeSet::of(Micros(from), Micros(to)));
            let inputs = vec![FollowedInput { input: TableId(1), cursor, dirty }];
            let state = RefreshState { windows: RangeSet::all(), inputs, ..RefreshState::default() };
            propagation.is_done(&state, &horizons, &RangeSet::of(Micros(0), Micros(1)))
        };
        assert!(!is_done(4, (0, 1)), "the deletes are ahead of the cursor");
        assert!(!is_done(5, (0, 10)));
        assert!(!is_done(6, (5, 20)));
        assert!(is_done(7, (10, 30)));
    }
}
