//! Early spilling: a view of a memory pool in which each hash aggregate gets only a small share.
//!
//! An aggregate doubles its tables before it reserves them, and sorts a copy of them in order to spill. One that may fill the pool
//! can therefore exceed the hard limit of its process.

use datafusion::common::{Result, resources_err};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};
use std::fmt;
use std::sync::Arc;

/// A part of the names that DataFusion gives these consumers.
const HASH_AGGREGATE: &str = "HashAggregateStream";
/// An aggregate that holds at most 1/n of its share has too little to spill, and may exceed the share.
const SMALL_DIVISOR: usize = 4;

#[derive(Debug)]
pub(super) struct EarlySpillPool {
    pub pool: Arc<dyn MemoryPool>,
    pub share_bytes: usize,
}

impl MemoryPool for EarlySpillPool {
    fn name(&self) -> &str {
        self.pool.name()
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.pool.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.pool.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.pool.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.pool.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let (consumer, held) = (reservation.consumer(), reservation.size());
        let is_large = held > self.share_bytes / SMALL_DIVISOR && held.saturating_add(additional) > self.share_bytes;
        if is_large && consumer.can_spill() && consumer.name().contains(HASH_AGGREGATE) {
            return resources_err!("{} needs more than its share of {} bytes", consumer.name(), self.share_bytes);
        }
        self.pool.try_grow(reservation, additional)
    }

    fn reserved(&self) -> usize {
        self.pool.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.pool.memory_limit()
    }
}

impl fmt::Display for EarlySpillPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.pool, f)
    }
}
