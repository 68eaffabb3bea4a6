//! The job of a distributed run, which every task receives, and the summary that every partition returns.

use crate::execute::data_tests::self_references::SelfReferences;
use crate::execute::recompute::Refresh;
use crate::run_spec::RunSpec;
use crate::table::state::Replaced;
use crate::table::tally::Tallies;
use crate::table::unique_check::Constraints;
use common::ids::{RunId, Seq};
use common::key::KeyRange;
use common::time::Micros;
use common::version::RangeSet;
use protocol::catalog::RunRecord;
use serde::{Deserialize, Serialize};

/// What all tasks of one run have in common.
#[derive(Debug, Serialize, Deserialize)]
pub struct Job {
    /// The run's specification. It has its inputs only where tasks plan its SQL themselves.
    pub work: RunSpec,
    /// The run that stages the rows.
    pub run: RunId,
    /// The timestamp of the cells that it writes.
    pub started_at: Micros,
    /// The version of the table that it compares with.
    pub base: Seq,
    /// The windows that it replaces, including its lookback range.
    pub windows: RangeSet,
    /// The sorted key ranges that it replaces; `None` means all.
    pub ranges: Option<Vec<KeyRange>>,
    /// See [`Tallies::add`].
    pub boundaries: Vec<Micros>,
    /// See [`Refresh::appends`].
    pub appends: bool,
}

impl Job {
    /// The job that replaces the rows of `refresh` in the version `base`. It has no boundaries yet.
    pub fn new(work: &RunSpec, refresh: &dyn Refresh, lookback: &RangeSet, base: Seq, record: &RunRecord) -> Self {
        Self {
            work: RunSpec { inputs: Vec::new(), ..work.clone() },
            run: record.run,
            started_at: record.started_at,
            base,
            windows: work.windows().union(lookback),
            ranges: refresh.ranges(),
            boundaries: Vec::new(),
            appends: refresh.appends(),
        }
    }

    /// The tests that reference the table itself, if it has any.
    pub fn self_references(&self) -> Option<SelfReferences<'_>> {
        SelfReferences::of(&self.work.artifact, &self.work.table).filter(|tests| !tests.is_empty())
    }

    /// Whether the partitions return claims, which a further step must check.
    pub fn has_claims(&self) -> bool {
        !Constraints::of(&self.work.table, &self.work.artifact).is_empty() || self.self_references().is_some()
    }

    /// Whether the run replaces this key, as far as its row is in the run's windows.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.ranges.as_ref().is_none_or(|ranges| {
            let earlier = &ranges[..ranges.partition_point(|range| range.start.as_ref() <= key)];
            earlier.last().is_some_and(|range| range.contains(key))
        })
    }
}

/// The position of a partition among those of all tasks of its stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    /// Less than `count`.
    pub index: usize,
    /// The number of partitions in all tasks.
    pub count: usize,
}

/// What one partition, or the whole run, has computed and staged.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    /// The partition.
    pub slot: Slot,
    /// Rows that the SQL returned.
    pub rows_given: u64,
    /// Edits that were staged.
    pub rows_changed: u64,
    /// The earliest time of a row that was computed or replaced.
    pub earliest: Option<Micros>,
    /// For the window records.
    pub tallies: Tallies,
    /// The windows whose rows differ. Only a dry run finds them.
    pub changed_windows: RangeSet,
    /// What was staged of the hidden state.
    pub state: Replaced,
}

impl Summary {
    /// Adds the summary of another partition.
    pub fn merge(&mut self, other: Self) {
        self.rows_given += other.rows_given;
        self.rows_changed += other.rows_changed;
        self.earliest = self.earliest.into_iter().chain(other.earliest).min();
        self.tallies.merge(other.tallies);
        self.changed_windows = self.changed_windows.union(&other.changed_windows);
        self.state = self.state.plus(other.state);
    }
}
