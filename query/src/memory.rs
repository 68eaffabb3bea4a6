//! A DataFusion memory pool whose limit can change while queries run.

use bytesize::ByteSize;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryPool, MemoryReservation};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Grants memory first come, first served. A fair pool would divide it among all operators, and refuse one of them its
/// 64 MiB while most of the pool is free.
#[derive(Debug)]
pub(super) struct AdjustablePool {
    limit: Arc<AtomicU64>,
    used: AtomicUsize,
}

impl AdjustablePool {
    pub(super) fn new(limit: Arc<AtomicU64>) -> Self {
        Self { limit, used: AtomicUsize::new(0) }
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
        let grown = |used: usize| used.checked_add(additional).filter(|total| *total as u64 <= self.limit());
        self.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, grown).map(drop).map_err(|_| {
            let (wanted, operator) = (ByteSize::b(additional as u64), reservation.consumer().name());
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
}
