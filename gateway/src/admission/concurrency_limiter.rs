//! A concurrency limiter: a resizable FIFO semaphore over the writes in flight to tablets.
//!
//! A request's size goes in, and a permit or a rejection with a retry delay comes out. Releasing a permit reports the write's
//! latency to the adaptive limit.

use super::adaptive_limit::{AdaptiveLimit, MIN_CONCURRENCY, QUEUE_TIMEOUT};
use super::burst::Burst;
use common::{Error, Result};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// How long a request may queue if the write buffer has room for it.
const BUFFERED_QUEUE_TIMEOUT: Duration = Duration::from_secs(5);

/// Admits writes in FIFO order, up to the current [`AdaptiveLimit`].
#[derive(Debug)]
pub struct ConcurrencyLimiter {
    room: Arc<Semaphore>,
    /// A plain lock, held only to compute.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    adaptive: AdaptiveLimit,
    burst: Burst,
    /// The number of requests in flight.
    in_flight: usize,
    /// Their total size.
    in_flight_size: usize,
    /// The total size of the [`QueuePlace`]s. A new one must fit into `buffer` together with these and the requests in flight.
    queued_size: usize,
    buffer: usize,
    /// Permits to withhold as they are released, because the limit was lowered.
    owed: usize,
    /// The number of rejections so far.
    refused: u32,
}

/// The permit for one write in flight. It is released on drop.
#[derive(Debug)]
pub struct WritePermit {
    limiter: Arc<ConcurrencyLimiter>,
    /// `None` for a request admitted under [`MIN_CONCURRENCY`] or the burst allowance.
    permit: Option<OwnedSemaphorePermit>,
    size: usize,
    began: Instant,
    waited: bool,
}

/// Room in the write buffer for a request that waits. It is released on drop.
#[derive(Debug)]
pub struct QueuePlace<'a> {
    limiter: &'a ConcurrencyLimiter,
    size: usize,
    /// When the request is rejected.
    pub deadline: Instant,
}

impl Drop for QueuePlace<'_> {
    fn drop(&mut self) {
        self.limiter.state().queued_size -= self.size;
    }
}

impl ConcurrencyLimiter {
    /// A limiter whose limit adapts between `min_limit` and `max_limit`, in the caller's unit.
    pub fn new(min_limit: usize, max_limit: usize) -> Arc<Self> {
        let now = Instant::now();
        let adaptive = AdaptiveLimit::new(min_limit, max_limit, now);
        let state =
            State { adaptive, burst: Burst::new(0, now), in_flight: 0, in_flight_size: 0, queued_size: 0, buffer: 0, owed: 0, refused: 0 };
        Arc::new(Self { room: Arc::new(Semaphore::new(min_limit)), state: Mutex::new(state) })
    }

    /// Adds a [`Burst`] allowance, in the same unit.
    pub fn with_burst(self: Arc<Self>, capacity: usize) -> Arc<Self> {
        self.state().burst = Burst::new(capacity, Instant::now());
        self
    }

    /// Lets requests queue for longer, while they fit into `buffer` together with those in flight.
    pub fn with_buffer(self: Arc<Self>, buffer: usize) -> Arc<Self> {
        self.state().buffer = buffer;
        self
    }

    /// The total size of the requests that are in flight or have a [`QueuePlace`].
    pub fn held_size(&self) -> usize {
        let state = self.state();
        state.in_flight_size.saturating_add(state.queued_size)
    }

    /// A place for a request that has to wait. `None` if the buffer is full.
    pub fn enqueue(&self, size: usize, arrived_at: Instant) -> Option<QueuePlace<'_>> {
        let mut state = self.state();
        if state.in_flight_size.saturating_add(state.queued_size).saturating_add(size) > state.buffer {
            return None;
        }
        state.queued_size += size;
        Some(QueuePlace { limiter: self, size, deadline: arrived_at + BUFFERED_QUEUE_TIMEOUT })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Acquires a permit for a request that started to arrive at `arrived_at`.
    ///
    /// # Errors
    /// `ResourceExhausted` if the queue deadline passes.
    pub async fn acquire(self: &Arc<Self>, size: usize, arrived_at: Instant) -> Result<WritePermit> {
        let weight = match self.try_acquire(size) {
            Ok(granted) => return Ok(granted),
            Err(weight) => weight,
        };
        let place = self.enqueue(size, arrived_at);
        let shortest = self.state().adaptive.queue_deadline(arrived_at, Instant::now());
        let queue_deadline = place.as_ref().map_or(shortest, |place| place.deadline.max(shortest));
        match tokio::time::timeout_at(queue_deadline, self.room.clone().acquire_many_owned(weight)).await {
            Ok(Ok(permit)) => Ok(self.grant(&mut self.state(), Some(permit), size, true)),
            _ => Err(Error::exhausted(
                "the gateway is overloaded: rows arrive faster than they can be stored; retry later",
                self.retry_delay(),
            )),
        }
    }

    /// The `Retry-After` of a rejection: about a second, with jitter so that clients rejected together do not retry together.
    pub fn retry_delay(&self) -> Duration {
        const GOLDEN: u32 = 0x9E37_79B9;
        let mut state = self.state();
        state.refused = state.refused.wrapping_add(1);
        // The parts of the golden ratio's multiples lie evenly, however many there are.
        let part = f64::from(state.refused.wrapping_mul(GOLDEN)) / f64::from(u32::MAX);
        QUEUE_TIMEOUT.mul_f64(0.5 + part)
    }

    /// Acquires a permit for a later part of an admitted request, without a deadline.
    ///
    /// # Errors
    /// None in practice: the semaphore is never closed.
    pub async fn acquire_waiting(self: &Arc<Self>, size: usize) -> Result<WritePermit> {
        let weight = match self.try_acquire(size) {
            Ok(granted) => return Ok(granted),
            Err(weight) => weight,
        };
        let permit = self.room.clone().acquire_many_owned(weight).await;
        permit
            .map(|permit| self.grant(&mut self.state(), Some(permit), size, true))
            .map_err(|e| Error::internal(format!("the concurrency limiter is closed: {e}")))
    }

    /// Acquires a permit without queueing, or else returns the request's weight.
    fn try_acquire(self: &Arc<Self>, size: usize) -> std::result::Result<WritePermit, u32> {
        let mut state = self.state();
        let weight = u32::try_from(state.adaptive.weight(size)).unwrap_or(u32::MAX);
        let permit = self.room.clone().try_acquire_many_owned(weight).ok();
        let now = Instant::now();
        if permit.is_some() {
            state.burst.admitted(now);
        } else if state.in_flight >= MIN_CONCURRENCY && !state.burst.take(size, now) {
            return Err(weight);
        }
        state.adaptive.record_unqueued(now);
        Ok(self.grant(&mut state, permit, size, false))
    }

    fn grant(self: &Arc<Self>, state: &mut State, permit: Option<OwnedSemaphorePermit>, size: usize, waited: bool) -> WritePermit {
        state.in_flight += 1;
        state.in_flight_size = state.in_flight_size.saturating_add(size);
        WritePermit { limiter: self.clone(), permit, size, began: Instant::now(), waited }
    }
}

impl Drop for WritePermit {
    fn drop(&mut self) {
        let mut state = self.limiter.state();
        state.in_flight -= 1;
        state.in_flight_size = state.in_flight_size.saturating_sub(self.size);
        let Some(mut permit) = self.permit.take() else { return };
        let before = state.adaptive.limit();
        state.adaptive.record_completion(permit.num_permits(), (self.began, Instant::now()), self.waited);
        let now = state.adaptive.limit();
        state.owed += before.saturating_sub(now);
        let more = now.saturating_sub(before);
        let settled = more.min(state.owed);
        self.limiter.room.add_permits(more - settled);
        let kept_back = (state.owed - settled).min(permit.num_permits());
        state.owed -= settled + kept_back;
        if let Some(kept_back) = permit.split(kept_back) {
            kept_back.forget();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::task::JoinSet;

    const MS: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn few_requests_are_never_refused_for_their_own_slowness() {
        let limiter = ConcurrencyLimiter::new(8 << 10, 256 << 10);
        let mut clients = JoinSet::new();
        for _ in 0..MIN_CONCURRENCY {
            let limiter = limiter.clone();
            clients.spawn(async move {
                for _ in 0..5 {
                    let _granted = limiter.acquire(1 << 20, Instant::now()).await.unwrap();
                    tokio::time::sleep(60_000 * MS).await;
                }
            });
        }
        clients.join_all().await;
    }

    /// Offers a request each `every` for a while; how long each waited, or how soon it was refused.
    async fn offer<F: Future<Output = ()> + Send + 'static>(
        limiter: &Arc<ConcurrencyLimiter>,
        (every, n): (Duration, u32),
        store: impl Fn() -> F,
    ) -> Vec<std::result::Result<Duration, Duration>> {
        let mut sent = JoinSet::new();
        for _ in 0..n {
            tokio::time::sleep(every).await;
            let (limiter, storing, from) = (limiter.clone(), store(), Instant::now());
            sent.spawn(async move {
                let granted = limiter.acquire(300, from).await.map_err(|_| from.elapsed())?;
                storing.await;
                drop(granted);
                Ok(from.elapsed())
            });
        }
        sent.join_all().await
    }

    #[tokio::test(start_paused = true)]
    async fn in_a_spike_as_much_is_stored_as_can_be_and_the_rest_is_told_soon() {
        let (limiter, busy) = (ConcurrencyLimiter::new(8 << 10, 256 << 10), Arc::new(tokio::sync::Mutex::new(())));
        let store = || {
            let busy = busy.clone();
            async move {
                let _alone = busy.lock().await;
                tokio::time::sleep(6 * MS).await;
            }
        };
        let ended = offer(&limiter, (3 * MS, 10_000), store).await;
        let stored: Vec<_> = ended.iter().filter_map(|end| end.ok()).collect();
        assert!((4900..5400).contains(&stored.len()), "{} stored of 5,000 that could be", stored.len());
        assert!(stored.iter().all(|took| *took < 2000 * MS));
        let late = ended.iter().filter(|end| end.is_err_and(|told| told > 300 * MS)).count();
        assert!(late < 200, "{late} were refused late");
        let after = offer(&limiter, (20 * MS, 50), store).await;
        assert!(after.iter().all(|end| end.is_ok_and(|took| took < 10 * MS)), "{after:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_tablet_that_pauses_for_a_split_causes_no_rejection() {
        let limiter = ConcurrencyLimiter::new(8 << 10, 256 << 10).with_burst(96 << 10);
        for _split in 0..3 {
            let reopens = Instant::now() + 4000 * MS;
            let store = || async move {
                tokio::time::sleep_until(reopens).await;
                tokio::time::sleep(150 * MS).await;
            };
            assert!(offer(&limiter, (20 * MS, 500), store).await.iter().all(std::result::Result::is_ok));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_spike_is_queued_as_far_as_the_buffer_holds_it() {
        for (buffer, is_absorbed) in [(256 << 10, true), (64 << 10, false)] {
            let (limiter, busy) = (ConcurrencyLimiter::new(8 << 10, buffer).with_buffer(buffer), Arc::new(tokio::sync::Mutex::new(())));
            let store = || {
                assert!(limiter.state().queued_size <= buffer);
                let busy = busy.clone();
                async move {
                    let _alone = busy.lock().await;
                    tokio::time::sleep(6 * MS).await;
                }
            };
            let ended = offer(&limiter, (3 * MS, 1200), store).await;
            assert_eq!((ended.iter().all(std::result::Result::is_ok), limiter.held_size()), (is_absorbed, 0));
        }
    }

    #[test]
    fn who_is_refused_together_comes_again_apart() {
        let limiter = ConcurrencyLimiter::new(1, 1);
        let mut waits: Vec<_> = (0..100).map(|_| limiter.retry_delay()).collect();
        waits.sort_unstable();
        assert!(waits[0] >= QUEUE_TIMEOUT / 2 && waits[99] <= QUEUE_TIMEOUT * 3 / 2);
        assert!(waits.windows(2).all(|two| (3 * MS..30 * MS).contains(&(two[1] - two[0]))), "{waits:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_distant_store_is_given_as_much_at_a_time_as_it_takes() {
        let limiter = ConcurrencyLimiter::new(8 << 10, 256 << 10);
        let store = || tokio::time::sleep(200 * MS);
        offer(&limiter, (MS, 20_000), store).await;
        let ended = offer(&limiter, (MS, 1000), store).await;
        assert!(ended.iter().all(std::result::Result::is_ok), "60 MB on their way are right where an answer takes 200 ms");
    }
}
