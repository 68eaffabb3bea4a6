//! Live history: records when each seq of an open tablet became visible, and holds compaction back for the table's `history`.

use crate::compaction::SnapshotList;
use crate::format::{History, LogBody, LogRecord};
use crate::tablet::state::inner::{Inner, LiveHistory};
use crate::tablet::state::sequencer::Sequencer;
use common::ids::Seq;
use std::time::Duration;

/// Commits between two expiries of the samples in memory.
const COMMITS_PER_EXPIRY: u32 = 1024;
/// A table without history keeps samples for this long. A new setting reaches its tablets sooner, so it counts from its commit.
const SETTING_DELAY: Duration = Duration::from_secs(30);

impl Inner {
    /// Notes the visible seq. The caller holds the queue's lock, so a flush finds a sample of all that it writes.
    pub(crate) fn record_history(&self) {
        let mut history = self.history.lock();
        history.samples.record(self.shared.config.clock.now(), self.visible());
        history.commits += 1;
        if history.commits >= COMMITS_PER_EXPIRY {
            self.expire_history(&mut history);
        }
    }

    /// Drops the samples that are too old. Returns whether the table keeps a history.
    fn expire_history(&self, history: &mut LiveHistory) -> bool {
        let now = self.shared.config.clock.now();
        let kept = self.table().stored_history(now);
        history.samples.expire(now.before(kept.unwrap_or(SETTING_DELAY)));
        history.commits = 0;
        kept.is_some()
    }

    /// The history for the next manifest. A table without one keeps the older formats.
    pub(crate) fn history_to_store(&self) -> Option<History> {
        let mut history = self.history.lock();
        self.expire_history(&mut history).then(|| history.samples.clone())
    }

    /// The seqs that a compaction must keep readable: `wanted`, and the history.
    ///
    /// After a merge, the history may begin below the floor. The manifest's floor does not fall, because it holds for all keys.
    pub(crate) fn with_history(&self, wanted: SnapshotList) -> SnapshotList {
        let mut history = self.history.lock();
        if !self.expire_history(&mut history) {
            history.samples.forget_below(wanted.floor());
            return wanted;
        }
        SnapshotList::new(wanted.kept().to_vec(), wanted.floor().min(history.samples.floor()))
    }

    /// Advances the tablet's time. With a history, returns a WAL record of that time, for a commit whose own record has none.
    pub(crate) fn time_record(&self, numbering: &mut Sequencer) -> Option<LogRecord> {
        let timestamp = numbering.timestamp(self.shared.config.clock.now());
        self.table().stored_history(timestamp)?;
        Some(self.record(Seq::ZERO, Seq::ZERO, LogBody::Conditional { request: None, timestamp, matched: Some(false), row: None }))
    }
}
