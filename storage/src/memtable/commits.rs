//! The commit list of a memtable: its mutations in commit order. This is the unflushed tail of the change log.

use super::entry::{Batch, Entry};
use crate::range_delete::RangeDelete;
use common::ids::Seq;
use common::time::Micros;
use common::version::ChangePosition;

/// The mutation of one seq.
#[derive(Clone, Debug)]
pub(crate) enum Commit {
    Row(Entry),
    Range(Box<RangeDelete>),
}

impl Commit {
    fn seq(&self) -> Seq {
        match self {
            Self::Row(entry) => entry.seq,
            Self::Range(delete) => delete.seq,
        }
    }
}

/// Commits with their times. The list stays empty while the table has no change stream.
#[derive(Debug, Default)]
pub(crate) struct Commits {
    recorded: Vec<(Micros, Commit)>,
    last_skipped: Option<(Micros, Seq)>,
}

impl Commits {
    pub(crate) fn add_rows(&mut self, time: Micros, batch: &Batch, is_recording: bool) {
        if is_recording {
            self.recorded.extend(batch.entries.iter().map(|entry| (time, Commit::Row(entry.clone()))));
        } else if let Some(last) = batch.last() {
            self.skip(time, last);
        }
    }

    pub(crate) fn add_range(&mut self, time: Micros, delete: &RangeDelete, is_recording: bool) {
        if is_recording {
            self.recorded.push((time, Commit::Range(Box::new(delete.clone()))));
        } else {
            self.skip(time, delete.seq);
        }
    }

    /// Notes a commit that is not recorded. Readers of earlier positions then fail.
    pub(crate) fn skip(&mut self, time: Micros, seq: Seq) {
        self.last_skipped = Some((time, seq));
    }

    /// The position after the last commit that is not recorded.
    pub(crate) fn gap_end(&self) -> Option<ChangePosition> {
        self.last_skipped.map(|(time, seq)| ChangePosition::after_commit(time, seq))
    }

    /// The position after the last commit.
    pub(crate) fn end(&self) -> Option<ChangePosition> {
        self.recorded.last().map(|(time, commit)| ChangePosition::after_commit(*time, commit.seq())).max(self.gap_end())
    }

    /// The index of the first commit that can have a change at or after `from`.
    pub(crate) fn seek(&self, from: &ChangePosition) -> usize {
        self.recorded.partition_point(|(time, commit)| (*time, commit.seq()) < (from.time, from.seq))
    }

    pub(crate) fn get(&self, index: usize) -> Option<(Micros, Commit)> {
        self.recorded.get(index).cloned()
    }
}
