//! Which changed rows are worth a look.
//!
//! Tablets tell at no cost at which event times rows may have changed. Nearly all of that is new rows for windows that are due whichever
//! rows these are. Only where a window would be computed again is it asked what has really changed, and only until that proves to be much.

use common::time::{Micros, TimeRange};
use common::version::RangeSet;
use derived::artifact::{Artifact, Input};
use serde::{Deserialize, Serialize};

/// Changed rows after which all that is in doubt counts as changed: to look further would cost more than a run that finds no difference.
const ENOUGH: usize = 16_384;

/// What must not be moved by a write that has changed nothing.
#[derive(Debug)]
pub struct Stakes {
    /// Windows that are computed and not due, or have failed.
    pub at_rest: RangeSet,
    /// See [`derived::due::Decision::closed`].
    pub closed: RangeSet,
    /// Readers of the input begin earlier if it gets a row before this.
    pub earliest: Micros,
}

/// Event times at which only the rows themselves tell whether a window is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doubt {
    /// Not empty.
    pub times: RangeSet,
    /// Each row must be seen, to be counted as late.
    counts: bool,
}

impl Doubt {
    /// Those of the times that tablets have `told` by which something is at stake for a reader; `None`: there are none.
    #[must_use]
    pub fn of(artifact: &Artifact, input: &Input, told: &RangeSet, stakes: &Stakes) -> Option<Self> {
        let reached = artifact.dirty(input, told);
        let read = |&(start, end): &(Micros, Micros)| {
            let ends = Some((start, end)).filter(|_| start != Micros::MIN && end != Micros::MAX);
            artifact.reads(input, ends).map_or((Micros::MIN, Micros::MAX), |times| (times.start, times.end))
        };
        let at_stake = reached.intersect(&stakes.at_rest.union(&stakes.closed));
        let at_stake = artifact.window.as_ref().map_or(at_stake.clone(), |window| window.windows.align_out(&at_stake));
        let times = told.intersect(&at_stake.ranges().iter().map(read).chain([(Micros::MIN, stakes.earliest)]).collect());
        (!times.is_empty()).then(|| Self { times, counts: !reached.intersect(&stakes.closed).is_empty() })
    }

    /// From the first of them to the last.
    #[must_use]
    pub fn span(&self) -> Option<TimeRange> {
        Some(TimeRange { start: self.times.ranges().first()?.0, end: self.times.ranges().last()?.1 })
    }

    /// Whether it is over once so many changed rows were seen.
    #[must_use]
    pub fn ends_after(&self, rows: usize) -> bool {
        !self.counts && rows >= ENOUGH
    }
}
