//! Exponential backoff for retries.
//!
//! [`exponential_delay`] is the delay schedule, for callers that keep their own clock. [`Backoff`] adds jitter and a deadline,
//! and sleeps. Jitter keeps clients that failed together from retrying together.

use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const DEFAULT_BASE_DELAY: Duration = Duration::from_millis(20);
const DEFAULT_MAX_DELAY: Duration = Duration::from_secs(1);

/// The delay after `retries` earlier retries: `base_delay`, doubled each time, and at most `max_delay`.
#[must_use]
pub fn exponential_delay(base_delay: Duration, max_delay: Duration, retries: u32) -> Duration {
    base_delay.saturating_mul(2u32.saturating_pow(retries)).min(max_delay)
}

/// The state of one retry loop. Delays start at 20 ms and double up to 1 s, each with ±50% jitter.
#[derive(Debug)]
pub struct Backoff {
    /// `None` retries forever.
    deadline: Option<Instant>,
    max_delay: Duration,
    retries: u32,
}

impl Backoff {
    /// Retries until `timeout` has passed.
    #[must_use]
    pub fn with_timeout(timeout: Duration) -> Self {
        Self { deadline: Some(Instant::now() + timeout), ..Self::unbounded() }
    }

    /// Retries forever.
    #[must_use]
    pub const fn unbounded() -> Self {
        Self { deadline: None, max_delay: DEFAULT_MAX_DELAY, retries: 0 }
    }

    /// Caps the delay, before jitter, at `max_delay`.
    #[must_use]
    pub const fn with_max_delay(self, max_delay: Duration) -> Self {
        Self { max_delay, ..self }
    }

    /// Sleeps before the next attempt, for at least `min_delay` (a server's `Retry-After`). Returns false once the deadline has passed.
    pub async fn sleep(&mut self, min_delay: Option<Duration>) -> bool {
        self.sleep_or_wake(min_delay, std::future::pending()).await
    }

    /// Like [`Self::sleep`], but returns early when `wake` completes.
    pub async fn sleep_or_wake(&mut self, min_delay: Option<Duration>, wake: impl Future<Output = ()>) -> bool {
        let now = Instant::now();
        if self.deadline.is_some_and(|deadline| now >= deadline) {
            return false;
        }
        let min_delay = min_delay.unwrap_or_default().mul_f64(rand::random_range(1.0..1.25));
        let delay = exponential_delay(DEFAULT_BASE_DELAY, self.max_delay, self.retries);
        let until = now + delay.mul_f64(rand::random_range(0.5..1.5)).max(min_delay);
        self.retries = self.retries.saturating_add(1);
        // The caller retries whether the timer or `wake` fires.
        let _ = timeout_at(self.deadline.map_or(until, |deadline| until.min(deadline)), wake).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_and_saturate() {
        let delay = |retries| exponential_delay(Duration::from_secs(1), Duration::from_secs(30), retries).as_secs();
        assert_eq!([0, 1, 4, 5, u32::MAX].map(delay), [1, 2, 16, 30, 30]);
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_grow_up_to_the_longest() {
        for max_delay in [DEFAULT_MAX_DELAY, Duration::from_millis(200)] {
            let mut backoff = Backoff::unbounded().with_max_delay(max_delay);
            for n in 0..20 {
                let start = Instant::now();
                assert!(backoff.sleep(None).await);
                let delay = start.elapsed();
                assert!(delay < max_delay * 2 && (n < 10 || delay >= max_delay / 2), "delay {n}: {delay:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn retries_end_at_the_deadline() {
        let (start, mut backoff) = (Instant::now(), Backoff::with_timeout(Duration::from_secs(3)));
        while backoff.sleep(None).await {}
        assert_eq!(start.elapsed().as_secs(), 3);
    }
}
