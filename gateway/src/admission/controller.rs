//! The admission controller: bounds a gateway's buffered bytes, concurrent parsing and writes in flight, over all requests.

use super::adaptive_limit::{MIN_CONCURRENCY, QUEUE_TIMEOUT};
use super::concurrency_limiter::{ConcurrencyLimiter, WritePermit};
use common::{Error, Result};
use std::sync::Arc;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// Requests that may convert their bodies to rows concurrently, per core. One computes while the other receives its body.
const PARSE_SLOTS_PER_CORE: usize = 2;
/// Ingests that may run the file reader concurrently, per core. Each has a thread, which also waits for the body and for writes.
const READER_SLOTS_PER_CORE: usize = 4;
/// The unit in which bytes are counted.
const UNIT_BYTES: usize = 1 << 10;
/// The lower bound of the adaptive limit, unless the whole budget is smaller.
const MIN_IN_FLIGHT_BYTES: usize = 8 << 20;
/// The lower bound is also at least this fraction of the budget. 100,000 events a second need 16 MiB at 250 ms per write.
const MIN_IN_FLIGHT_DIVISOR: usize = 8;
/// What a request counts for while it waits for a parse slot. Its connection has read about this much ahead at most.
const UNPARSED_BYTES: usize = 512 << 10;
/// The burst allowance: about 6 s of 25,000 events a second of 400 bytes. It is at most half of the bytes above [`MIN_IN_FLIGHT_BYTES`].
const BURST_BYTES: usize = 96 << 20;

/// The admission limits of a gateway. Without them, all requests of an overloaded gateway would finish late, and together.
#[derive(Debug)]
pub struct Admission {
    parse_slots: Arc<Semaphore>,
    reader_slots: Arc<Semaphore>,
    free: Arc<Semaphore>,
    units: usize,
    limiter: Arc<ConcurrencyLimiter>,
    /// Messages up to this size hold no permit.
    uncounted_bytes: Option<usize>,
    /// Notified whenever a message is rejected for lack of room.
    contention: Notify,
}

impl Admission {
    /// For so many bytes: of messages that are held, and of rows on their way.
    #[must_use]
    pub fn of(bytes: usize) -> Self {
        let units = (bytes / UNIT_BYTES).clamp(MIN_CONCURRENCY, Semaphore::MAX_PERMITS.min(u32::MAX as usize));
        let processors = std::thread::available_parallelism().map_or(2, std::num::NonZero::get);
        let parse_slots = Arc::new(Semaphore::new(PARSE_SLOTS_PER_CORE * processors));
        let reader_slots = Arc::new(Semaphore::new(READER_SLOTS_PER_CORE * processors));
        let (free, least) =
            (Arc::new(Semaphore::new(units)), units.min(MIN_IN_FLIGHT_BYTES / UNIT_BYTES).max(units / MIN_IN_FLIGHT_DIVISOR));
        let limiter =
            ConcurrencyLimiter::new(least, units).with_buffer(units).with_burst(((units - least) / 2).min(BURST_BYTES / UNIT_BYTES));
        Self { parse_slots, reader_slots, free, units, limiter, uncounted_bytes: None, contention: Notify::new() }
    }

    /// Always has room for messages of up to `bytes`.
    #[must_use]
    pub fn with_uncounted(self, bytes: usize) -> Self {
        Self { uncounted_bytes: Some(bytes), ..self }
    }

    /// The bytes of held messages or of rows queued and in flight, whichever is more. The limit applies to each.
    pub fn used_bytes(&self) -> usize {
        (self.units - self.free.available_permits()).max(self.limiter.held_size()) * UNIT_BYTES
    }

    /// The limit of [`Self::used_bytes`].
    pub fn limit_bytes(&self) -> usize {
        self.units * UNIT_BYTES
    }

    /// Acquires a slot for converting a body to rows, in FIFO order.
    ///
    /// # Errors
    /// `ResourceExhausted` if no slot is free within 5 s, or 1 s while the write buffer is full.
    pub async fn parse_slot(&self) -> Result<OwnedSemaphorePermit> {
        if let Ok(parse_slot) = self.parse_slots.clone().try_acquire_owned() {
            return Ok(parse_slot);
        }
        let now = Instant::now();
        let place = self.limiter.enqueue(UNPARSED_BYTES / UNIT_BYTES, now);
        match tokio::time::timeout_at(
            place.as_ref().map_or(now + QUEUE_TIMEOUT, |place| place.deadline),
            self.parse_slots.clone().acquire_owned(),
        )
        .await
        {
            Ok(Ok(parse_slot)) => Ok(parse_slot),
            _ => Err(Error::exhausted(
                "the gateway is overloaded: requests queue for more than a second; retry later",
                self.limiter.retry_delay(),
            )),
        }
    }

    /// Acquires a slot for running the file reader on a body. While a request waits for one, slow holders are preempted.
    ///
    /// # Errors
    /// `ResourceExhausted` if no slot is free within a second.
    pub async fn reader_slot(&self) -> Result<OwnedSemaphorePermit> {
        if self.reader_slots.available_permits() == 0 {
            self.contention.notify_waiters();
        }
        match tokio::time::timeout(QUEUE_TIMEOUT, self.reader_slots.clone().acquire_owned()).await {
            Ok(Ok(slot)) => Ok(slot),
            _ => Err(Error::exhausted(
                "the gateway is reading too many CSV, Arrow or compressed bodies; retry later",
                self.limiter.retry_delay(),
            )),
        }
    }

    /// Acquires a parse slot without a deadline, for a request that is already admitted.
    pub async fn wait_for_parse_slot(&self) -> Option<OwnedSemaphorePermit> {
        // The semaphore is never closed.
        self.parse_slots.clone().acquire_owned().await.ok()
    }

    /// Widens `held` to the right to hold a message of `bytes` in all. More bytes than there are at all take all.
    ///
    /// # Errors
    /// `ResourceExhausted`, at once, if there is no room.
    pub fn hold(&self, held: &mut Option<OwnedSemaphorePermit>, bytes: usize) -> Result<()> {
        let more = self.missing_units(held.as_ref(), bytes) as u32;
        if more == 0 {
            return Ok(());
        }
        let mut permit = self.free.clone().try_acquire_many_owned(more).map_err(|_| self.no_room())?;
        if let Some(held) = held.take() {
            permit.merge(held);
        }
        *held = Some(permit);
        Ok(())
    }

    /// Checks that `held` could be widened to `bytes` now, without reserving anything.
    ///
    /// # Errors
    /// As [`Self::hold`].
    pub fn check_room(&self, held: Option<&OwnedSemaphorePermit>, bytes: usize) -> Result<()> {
        if self.missing_units(held, bytes) > self.free.available_permits() { Err(self.no_room()) } else { Ok(()) }
    }

    /// Completes when the next message is rejected for lack of room.
    pub async fn contended(&self) {
        self.contention.notified().await;
    }

    fn missing_units(&self, held: Option<&OwnedSemaphorePermit>, bytes: usize) -> usize {
        if self.uncounted_bytes.is_some_and(|uncounted| bytes <= uncounted) {
            return 0;
        }
        (bytes / UNIT_BYTES + 1).min(self.units).saturating_sub(held.map_or(0, OwnedSemaphorePermit::num_permits))
    }

    fn no_room(&self) -> Error {
        self.contention.notify_waiters();
        let most = self.limit_bytes();
        Error::exhausted(
            format!("this gateway buffers up to {most} bytes of requests and has no room for more"),
            self.limiter.retry_delay(),
        )
    }

    /// Acquires a write permit for `bytes`, for a request (or its first part) that started to arrive at `arrived_at`.
    ///
    /// # Errors
    /// `ResourceExhausted` after queueing for at most 5 s. Never while fewer than `MIN_CONCURRENCY` requests are in
    /// flight.
    pub async fn acquire(&self, bytes: usize, arrived_at: Instant) -> Result<WritePermit> {
        self.limiter.acquire(bytes.div_ceil(UNIT_BYTES), arrived_at).await
    }

    /// Acquires a write permit for a later part of an admitted request, without a deadline.
    ///
    /// # Errors
    /// `Internal`, which does not happen.
    pub async fn acquire_waiting(&self, bytes: usize) -> Result<WritePermit> {
        self.limiter.acquire_waiting(bytes.div_ceil(UNIT_BYTES)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ErrorKind;

    #[tokio::test]
    async fn who_waits_too_long_for_a_turn_is_refused() {
        let admission = Admission::of(UNIT_BYTES);
        let mut parse_slots = Vec::new();
        while let Ok(parse_slot) = admission.parse_slots.clone().try_acquire_owned() {
            parse_slots.push(parse_slot);
        }
        let refused = admission.parse_slot().await.unwrap_err();
        assert!(refused.kind == ErrorKind::ResourceExhausted && refused.retry_after >= Some(QUEUE_TIMEOUT / 2));
        parse_slots.pop();
        drop(admission.parse_slot().await.unwrap());
    }

    #[tokio::test]
    async fn used_bytes_follow_held_messages_and_rows_in_flight() {
        let (admission, mut held) = (Admission::of(100 * UNIT_BYTES), None);
        admission.hold(&mut held, 10 * UNIT_BYTES - 1).unwrap();
        let writing = admission.acquire_waiting(30 * UNIT_BYTES).await.unwrap();
        assert_eq!(admission.used_bytes(), 30 * UNIT_BYTES);
        drop(writing);
        assert_eq!(admission.used_bytes(), 10 * UNIT_BYTES);
        drop(held);
        assert_eq!((admission.used_bytes(), admission.limit_bytes()), (0, 100 * UNIT_BYTES));
    }

    #[test]
    fn a_message_that_does_not_fit_is_refused_at_once() {
        let admission = Admission::of(100 * UNIT_BYTES);
        let hold = |bytes| {
            let mut held = None;
            admission.hold(&mut held, bytes).map(|()| held)
        };
        let large = hold(1 << 30).unwrap();
        let refused = hold(1).unwrap_err();
        assert!(refused.kind == ErrorKind::ResourceExhausted && refused.retry_after >= Some(QUEUE_TIMEOUT / 2));
        drop(large);
        let mut some = hold(50 * UNIT_BYTES).unwrap();
        drop(hold(40 * UNIT_BYTES).unwrap());
        hold(60 * UNIT_BYTES).unwrap_err();
        admission.hold(&mut some, 80 * UNIT_BYTES).unwrap();
        admission.hold(&mut some, UNIT_BYTES).unwrap();
        hold(20 * UNIT_BYTES).unwrap_err();
        drop(hold(18 * UNIT_BYTES).unwrap());
    }
}
