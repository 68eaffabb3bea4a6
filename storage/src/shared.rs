//! What all tablets of an engine share.

use crate::EngineConfig;
use crate::compaction::{AGE_SLACK, Pool, RateLimiter};
use crate::format::SstableName;
use crate::metrics::Metrics;
use crate::overlap::OverlapCache;
use crate::sstable::ReaderContext;
use crate::wal::Log;
use common::ids::{Epoch, TabletId};
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, mpsc};

/// Handed to each tablet.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) config: EngineConfig,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) reader: ReaderContext,
    pub(crate) overlap: Arc<OverlapCache>,
    /// Bytes of memtables and of writes on their way there.
    pub(crate) memory: Budget,
    /// The same for metrics tables.
    pub(crate) series_memory: Budget,
    /// Bytes of staged rows.
    pub(crate) staged: Budget,
    /// Bytes of the bulk loads that wait or are being sorted.
    pub(crate) loads: Budget,
    /// Wakes the maintenance.
    pub(crate) wake: Notify,
    /// The master's time as it was last heard, in µs; `i64::MAX` before.
    pub(crate) master_time: AtomicI64,
    /// Compactions at once.
    pub(crate) compactions: Semaphore,
    /// Bounds the throughput of compactions.
    pub(crate) rate_limiter: RateLimiter,
    /// Bounds the throughput of scrubs.
    pub(crate) scrub_limiter: RateLimiter,
    /// Where flushes, compactions and scrubs run.
    pub(crate) pool: Pool,
    /// Where bulk loads are sorted and encoded.
    pub(crate) load_pool: Pool,
    /// Sends obsolete SSTables of local tablets to garbage collection.
    pub(crate) gc_queue: mpsc::UnboundedSender<Retired>,
}

/// An SSTable that a tablet's manifest no longer names and none of its readers holds. Of its own ones the tablet then
/// deletes those that nobody else holds; of others it gives up its hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Retired {
    pub(crate) name: SstableName,
    /// Whose manifest named it.
    pub(crate) tablet: TabletId,
    /// The epoch of that tablet's owner.
    pub(crate) epoch: Epoch,
    /// Its size, or 0 if that is not known.
    pub(crate) bytes: u64,
}

impl Shared {
    /// The time as of which cells are removed by age: the lower of the own and the master's, so that a clock that runs
    /// ahead removes nothing early.
    pub(crate) fn removal_time(&self) -> Micros {
        self.config.clock.now().min(Micros(self.master_time.load(Ordering::Acquire)))
    }

    /// The table with the retention that decides what is removed. During a grace period, that is longer than the one of reads.
    pub(crate) fn as_stored(&self, table: Arc<Table>) -> Arc<Table> {
        table.as_stored(self.removal_time().before(AGE_SLACK))
    }
}

/// Writers are throttled within the last 1/n of a budget.
const THROTTLE_DIVISOR: usize = 4;
/// A writer's delay when the budget is almost exhausted. A flush takes about as long as a few such delays.
const MAX_THROTTLE_DELAY: Duration = Duration::from_millis(20);

/// A number of bytes that may be held together.
#[derive(Debug)]
pub(crate) struct Budget {
    what: &'static str,
    limit: usize,
    used: AtomicUsize,
    freed: Notify,
}

impl Budget {
    pub(crate) fn new(what: &'static str, limit: usize) -> Self {
        Self { what, limit, used: AtomicUsize::new(0), freed: Notify::new() }
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Acquire)
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// The delay before a writer takes more of the budget. It grows with usage, so that writers slow to the flush rate
    /// before they are rejected.
    pub(crate) fn throttle_delay(&self) -> Option<Duration> {
        let (used, from) = (self.used(), self.limit - self.limit / THROTTLE_DIVISOR);
        let over = used.checked_sub(from).filter(|over| *over > 0)?;
        let share = (over as f64 / (self.limit - from).max(1) as f64).min(1.0);
        Some(MAX_THROTTLE_DELAY.mul_f64(share))
    }

    /// Takes `bytes` once less than the limit is held, so that one request of any size can pass; waits `max_wait` for it.
    ///
    /// # Errors
    /// `ResourceExhausted`.
    pub(crate) async fn admit(&self, bytes: usize, max_wait: Duration) -> Result<()> {
        if self.try_admit(bytes) {
            return Ok(());
        }
        let admitted = async {
            loop {
                let freed = self.freed.notified();
                if self.try_admit(bytes) {
                    return;
                }
                freed.await;
            }
        };
        tokio::time::timeout(max_wait, admitted).await.map_err(|_| {
            let text =
                format!("{} hold {} of {} bytes: the object store cannot keep up with the writes", self.what, self.used(), self.limit);
            Error::exhausted(text, max_wait.min(Duration::from_secs(1)))
        })
    }

    fn try_admit(&self, bytes: usize) -> bool {
        let limit = self.limit;
        self.used.try_update(Ordering::AcqRel, Ordering::Acquire, |used| (used < limit).then(|| used + bytes)).is_ok()
    }

    /// Takes `bytes`, whatever is held.
    pub(crate) fn take(&self, bytes: usize) {
        self.used.fetch_add(bytes, Ordering::AcqRel);
    }

    pub(crate) fn release(&self, bytes: usize) {
        if bytes > 0 {
            // A count that is too low lets one write more in; one that wraps would stop them all.
            let lower = |used: usize| Some(used.saturating_sub(bytes));
            let _ = self.used.try_update(Ordering::AcqRel, Ordering::Acquire, lower);
            self.freed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_quarter_of_a_budget_is_given_out_ever_more_slowly() {
        let budget = Budget::new("things", 1000);
        budget.take(750);
        assert_eq!(budget.throttle_delay(), None);
        budget.take(125);
        assert_eq!(budget.throttle_delay(), Some(MAX_THROTTLE_DELAY / 2));
        budget.take(1000);
        assert_eq!(budget.throttle_delay(), Some(MAX_THROTTLE_DELAY));
    }
}
