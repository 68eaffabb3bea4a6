//! Maintenance hooks: the tablet methods that the engine's background loops call.

use crate::tablet::state::inner::{Inner, Status};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Rounds between compaction checks of an idle tablet. Its slices age only by hours and days.
const IDLE_CHECK_ROUNDS: u64 = 12;

impl Inner {
    /// Bytes of the memtable that takes writes, with its columnar copy.
    pub(crate) fn active_bytes(&self) -> usize {
        let state = self.state();
        state.active.bytes() + state.active.columnar_copy().bytes()
    }

    /// Bytes of the columnar copies of its memtables.
    pub(crate) fn memtable_copy_bytes(&self) -> u64 {
        self.state().memtables().map(|memtable| memtable.columnar_copy().bytes() as u64).sum()
    }

    /// Whether a flush was begun that did not end.
    pub(crate) fn has_frozen(&self) -> bool {
        !self.state().frozen.is_empty()
    }

    /// The first log segment that its newest manifest needs.
    pub(crate) fn log_from(&self) -> u64 {
        self.log_from.load(Ordering::Acquire)
    }

    /// Whether a look for compactions that age alone makes due is worth while in this round. One that found nothing to do,
    /// with the same SSTables as now, is repeated only in every [`IDLE_CHECK_ROUNDS`]th round, different tablets in different ones:
    /// many tablets at rest cost little.
    pub(crate) fn may_have_aged(&self, round: u64) -> bool {
        let at_rest = self.at_rest.load(Ordering::Acquire) == self.shape() && self.state().bases.is_empty();
        !self.state().sstables.is_empty() && (!at_rest || (round + self.id.0).is_multiple_of(IDLE_CHECK_ROUNDS))
    }

    /// Other SSTables, another number: names are counted up, and few of them are listed at once.
    pub(crate) fn shape(&self) -> u64 {
        self.next_sstable.load(Ordering::Acquire) << 24 | self.state().sstables.len() as u64 & 0xff_ffff
    }

    pub(crate) fn has_ended(&self) -> bool {
        matches!(*self.status.read(), Status::Ended(_))
    }

    /// Flushes, then compacts as the strategy chooses, unless that is being done. The next round retries what fails.
    pub(crate) fn maintain(self: &Arc<Self>) {
        if self.busy.swap(true, Ordering::AcqRel) {
            return;
        }
        let this = self.clone();
        tokio::spawn(async move {
            let flushed = this.flush().await;
            this.busy.store(false, Ordering::Release);
            this.shared.wake.notify_one();
            match flushed {
                Ok(()) => {
                    this.compact_in_background();
                    // It fails only if the tablet or the WAL has ended.
                    let _ = this.checkpoint_requests().await;
                }
                Err(e) if !this.has_ended() => tracing::warn!(tablet = %this.id, error = %e, "flush failed; will retry"),
                Err(_) => {}
            }
        });
    }
}
