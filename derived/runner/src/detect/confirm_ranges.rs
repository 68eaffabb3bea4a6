//! Candidate dirty ranges: the event times at which a coarse change summary must be confirmed by reading rows.
//!
//! Tablets report, without reading rows, the event times at which rows may have changed. Most of those changes are new rows for
//! windows that are due anyway. Rows are read only where a window would otherwise be recomputed. The scan stops once it has seen
//! so many changes that a run is cheaper, unless late rows must be counted.

use common::time::{Micros, TimeRange};
use common::version::RangeSet;
use derived::artifact::{Artifact, Input};
use serde::{Deserialize, Serialize};

/// After this many changed rows, all candidate ranges count as changed. Reading on would cost more than a run that finds no delta.
const MAX_CONFIRM_ROWS: usize = 16_384;

/// The state of a reader that a no-op write to its input must not disturb.
#[derive(Debug)]
pub struct ReaderState {
    /// Windows that are computed and not due, or have failed.
    pub at_rest: RangeSet,
    /// See [`derived::due::Decision::closed`].
    pub closed: RangeSet,
    /// Readers of the input begin earlier if it gets a row before this.
    pub earliest: Micros,
}

/// Event times at which only the changed rows themselves show whether a window is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CandidateRanges {
    /// Not empty.
    pub times: RangeSet,
    /// Each row must be seen, to be counted as late.
    counts: bool,
}

impl CandidateRanges {
    /// The `reported` times at which a change would affect the `reader`. `None` if there are none.
    #[must_use]
    pub fn of(artifact: &Artifact, input: &Input, reported: &RangeSet, reader: &ReaderState) -> Option<Self> {
        let reached = artifact.dirty(input, reported);
        let read = |&(start, end): &(Micros, Micros)| {
            let ends = (start != Micros::MIN && end != Micros::MAX).then_some((start, end));
            artifact.reads(input, ends).map_or((Micros::MIN, Micros::MAX), |times| (times.start, times.end))
        };
        let at_stake = reached.intersect(&reader.at_rest.union(&reader.closed));
        let at_stake = artifact.window.as_ref().map_or(at_stake.clone(), |window| window.windows.align_out(&at_stake));
        let times = reported.intersect(&at_stake.ranges().iter().map(read).chain([(Micros::MIN, reader.earliest)]).collect());
        (!times.is_empty()).then(|| Self { times, counts: !reached.intersect(&reader.closed).is_empty() })
    }

    /// From the first of them to the last.
    #[must_use]
    pub fn span(&self) -> Option<TimeRange> {
        Some(TimeRange { start: self.times.ranges().first()?.0, end: self.times.ranges().last()?.1 })
    }

    /// Whether it is over once so many changed rows were seen.
    #[must_use]
    pub fn ends_after(&self, rows: usize) -> bool {
        !self.counts && rows >= MAX_CONFIRM_ROWS
    }
}
