//! Limits on the extra reads that hide the latency of a remote object store.

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The sustained rate of speculative reads. Above it, reads take one more round trip instead of more bandwidth.
const SPECULATIVE_BYTES_PER_SECOND: u64 = 64 << 20;
/// The bytes that may be read speculatively at once, after a pause.
const SPECULATIVE_BURST_BYTES: u64 = 128 << 20;
/// The SSTables whose indexes are preloaded at the same time.
const CONCURRENT_INDEX_LOADS: usize = 32;

/// How much one SSTable may prefetch for one read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PrefetchLimits {
    /// The read's row limit.
    pub(crate) rows: usize,
    /// Bytes of block cache, for blocks and for wide pages each.
    pub(crate) bytes: u64,
}

/// The shared limits of an engine whose store is remote.
#[derive(Debug)]
pub(crate) struct RemoteLimits {
    /// A token bucket: the bytes available, and the time of the last refill. Never held across an await.
    speculation: Mutex<(u64, Instant)>,
    pub(super) index_loads: Semaphore,
}

impl Default for RemoteLimits {
    fn default() -> Self {
        Self { speculation: Mutex::new((SPECULATIVE_BURST_BYTES, Instant::now())), index_loads: Semaphore::new(CONCURRENT_INDEX_LOADS) }
    }
}

impl RemoteLimits {
    /// Takes `bytes` from the budget of speculative reads. Returns false, and takes nothing, if the budget is too low.
    pub(super) fn admit_speculation(&self, bytes: u64) -> bool {
        let mut bucket = self.speculation.lock();
        let now = Instant::now();
        let refill = (now.saturating_duration_since(bucket.1).as_secs_f64() * SPECULATIVE_BYTES_PER_SECOND as f64) as u64;
        let available = bucket.0.saturating_add(refill).min(SPECULATIVE_BURST_BYTES);
        let left = available.checked_sub(bytes);
        *bucket = (left.unwrap_or(available), now);
        left.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn speculation_is_limited_to_a_burst_and_then_to_a_rate() {
        let limits = RemoteLimits::default();
        assert!(limits.admit_speculation(SPECULATIVE_BURST_BYTES) && !limits.admit_speculation(1));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(!limits.admit_speculation(SPECULATIVE_BYTES_PER_SECOND + 1) && limits.admit_speculation(SPECULATIVE_BYTES_PER_SECOND));
        tokio::time::advance(Duration::from_secs(3600)).await;
        assert!(!limits.admit_speculation(SPECULATIVE_BURST_BYTES + 1));
    }
}
