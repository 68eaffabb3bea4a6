//! A DataFusion memory pool whose limit can change while queries run.

use bytesize::ByteSize;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryPool, MemoryReservation, TrackConsumersPool};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::prelude::SessionConfig;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// With headroom, a large operator that can spill does so when this many quarters of the pool are in use.
const SPILL_QUARTERS: u64 = 3;
/// An operator is large if it holds more than 1/n of the pool.
const LARGE_DIVISOR: u64 = 32;
/// With headroom, an operator that is not large may fill this many quarters of the pool.
const OVERDRAFT_QUARTERS: u64 = 5;
/// Each sort reserves 1/n of its process's memory for its merge, up to DataFusion's default of 10 MiB.
const MERGE_RESERVATION_DIVISOR: u64 = 128;

/// Sizes the reservation of each sort for a process with this memory limit.
pub fn fit_merge_reservation(config: &mut SessionConfig, memory_bytes: u64) {
    let reserved = &mut config.options_mut().execution.sort_spill_reservation_bytes;
    *reserved = (memory_bytes / MERGE_RESERVATION_DIVISOR).min(*reserved as u64) as usize;
}

/// The bytes that the operators of a session may hold now. `None` for a session without a cluster.
pub(crate) fn pool_bytes(runtime: &RuntimeEnv) -> Option<u64> {
    runtime.memory_pool.downcast_ref::<TrackConsumersPool<AdjustablePool>>().map(|pool| pool.inner().limit())
}

/// Grants memory first come, first served. A fair pool would divide it among all operators, and refuse one of them its
/// 64 MiB while most of the pool is free.
#[derive(Debug)]
pub(super) struct AdjustablePool {
    limit: Arc<AtomicU64>,
    used: AtomicUsize,
    has_headroom: bool,
}

impl AdjustablePool {
    pub(super) fn new(limit: Arc<AtomicU64>) -> Self {
        Self { limit, used: AtomicUsize::new(0), has_headroom: false }
    }

    /// Makes large operators spill before the pool is full, and lets small ones exceed it. An operator that holds nothing has nothing
    /// to spill, and would fail if others had taken all memory. The limit must be about half of the process's memory.
    pub(super) fn with_headroom(self) -> Self {
        Self { has_headroom: true, ..self }
    }

    /// The total up to which this reservation may grow.
    fn limit_for(&self, reservation: &MemoryReservation) -> u64 {
        let limit = self.limit();
        match () {
            () if !self.has_headroom => limit,
            () if reservation.size() as u64 <= limit / LARGE_DIVISOR => limit / 4 * OVERDRAFT_QUARTERS,
            () if reservation.consumer().can_spill() => limit / 4 * SPILL_QUARTERS,
            () => limit,
        }
    }

    fn limit(&self) -> u64 {
        self.limit.load(Ordering::Relaxed)
    }
}

impl MemoryPool for AdjustablePool {
    fn name(&self) -> &str {
        "adjustable"
    }

    fn grow(&self, _: &MemoryReservation, additional: usize) {
        self.used.fetch_add(additional, Ordering::Relaxed);
    }

    fn shrink(&self, _: &MemoryReservation, shrink: usize) {
        self.used.fetch_sub(shrink, Ordering::Relaxed);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let limit = self.limit_for(reservation);
        let grown = |used: usize| used.checked_add(additional).filter(|total| *total as u64 <= limit);
        self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, grown).map(drop).map_err(|_| {
            let (wanted, operator) = (ByteSize::b(additional as u64), reservation.consumer().name());
            // An operator that can spill recognizes this variant.
            DataFusionError::ResourcesExhausted(format!("cannot reserve {} for {operator}: {self}", wanted.display().iec()))
        })
    }

    fn reserved(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }
}

impl fmt::Display for AdjustablePool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} are in use", ByteSize::b(self.reserved() as u64).display().iec(), ByteSize::b(self.limit()).display().iec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::execution::memory_pool::MemoryConsumer;

    #[test]
    fn a_new_limit_applies_to_the_next_reservation() {
        let limit = Arc::new(AtomicU64::new(100));
        let pool: Arc<dyn MemoryPool> = Arc::new(AdjustablePool::new(limit.clone()));
        let sort = MemoryConsumer::new("sort").register(&pool);
        sort.try_grow(80).unwrap();
        limit.store(50, Ordering::Relaxed);
        assert!(sort.try_grow(1).unwrap_err().to_string().contains("for sort: 80 B of 50 B"));
        sort.free();
        sort.try_grow(50).unwrap();
    }

    #[test]
    fn a_large_sort_spills_while_there_is_room_for_others() {
        let pool: Arc<dyn MemoryPool> = Arc::new(AdjustablePool::new(Arc::new(AtomicU64::new(100))).with_headroom());
        let [first, second] = ["first", "second"].map(|name| MemoryConsumer::new(name).with_can_spill(true).register(&pool));
        first.try_grow(70).unwrap();
        assert!(first.try_grow(10).is_err());
        second.try_grow(10).unwrap();
        let [join, late] = ["join", "late"].map(|name| MemoryConsumer::new(name).register(&pool));
        join.try_grow(20).unwrap();
        assert!(join.try_grow(1).is_err());
        late.try_grow(25).unwrap();
    }
}
