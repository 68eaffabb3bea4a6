//! An adaptive concurrency limit (AIMD) with CoDel-style load shedding.
//!
//! Write latencies go in, and the limit and the queue deadline come out. Fast responses raise the limit while requests are
//! queueing, and slow responses lower it. While a queue persists, its timeout is shortened so that excess requests are rejected
//! early.
//!
//! See CoDel (Nichols and Jacobson, 2012), in the form for servers from Maurer, "Fail at Scale" (2015).

use std::time::Duration;
use tokio::time::Instant;

/// How long a request without room in the write buffer may wait for a permit, counted from its arrival.
pub const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);
/// The queue timeout under sustained overload. A queue that never drains only adds latency.
const OVERLOAD_QUEUE_TIMEOUT: Duration = Duration::from_millis(250);
/// A slower write is taken to be queueing behind earlier ones, and lowers the limit.
const TARGET_LATENCY: Duration = Duration::from_millis(500);
/// The number of requests that may always be in flight, however large or slow they are.
pub const MIN_CONCURRENCY: usize = 16;

/// The limit on the total weight of writes in flight, adapted to their latency.
#[derive(Debug)]
pub struct AdaptiveLimit {
    min_limit: usize,
    max_limit: usize,
    /// Between `min_limit` and `max_limit`, in the caller's unit.
    limit: usize,
    /// When the limit was last lowered. Writes that started earlier say nothing about the new limit.
    lowered_at: Instant,
    /// When a request was last admitted without queueing.
    last_unqueued_at: Instant,
}

impl AdaptiveLimit {
    /// Starts at `min_limit`.
    pub fn new(min_limit: usize, max_limit: usize, now: Instant) -> Self {
        Self { min_limit, max_limit, limit: min_limit, lowered_at: now, last_unqueued_at: now }
    }

    /// The total weight that may be in flight.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// The weight of a request. It is capped so that [`MIN_CONCURRENCY`] requests fit, and so that a queued request still fits if
    /// the limit falls.
    pub fn weight(&self, size: usize) -> usize {
        size.clamp(1, (self.limit / MIN_CONCURRENCY).min(self.min_limit).max(1))
    }

    /// Records a request that was admitted without queueing.
    pub fn record_unqueued(&mut self, now: Instant) {
        self.last_unqueued_at = now;
    }

    /// The time until which a request may queue. Time since `arrived_at` counts, but a slow upload still gets a short wait.
    pub fn queue_deadline(&self, arrived_at: Instant, now: Instant) -> Instant {
        let timeout = if now - self.last_unqueued_at > QUEUE_TIMEOUT { OVERLOAD_QUEUE_TIMEOUT } else { QUEUE_TIMEOUT };
        (arrived_at + timeout).max(now + OVERLOAD_QUEUE_TIMEOUT)
    }

    /// Adapts the limit to a write of `weight` that ran from `began` to `now`. `waited` says whether it had to queue.
    pub fn record_completion(&mut self, weight: usize, (began, now): (Instant, Instant), waited: bool) {
        let took = now - began;
        if took > TARGET_LATENCY {
            if began >= self.lowered_at {
                self.limit = (self.limit - self.limit / 5).max(self.min_limit);
                self.lowered_at = now;
            }
        } else if waited && took < TARGET_LATENCY / 2 {
            self.limit = (self.limit + weight.div_ceil(8)).min(self.max_limit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_falls_once_for_all_that_were_under_way_and_stays_within_its_bounds() {
        let (start, ms) = (Instant::now(), Duration::from_millis);
        let mut adaptive = AdaptiveLimit::new(100, 1000, start);
        (0..1000).for_each(|_| adaptive.record_completion(50, (start, start + ms(100)), true));
        assert_eq!(adaptive.limit(), 1000);
        (0..5).for_each(|_| adaptive.record_completion(50, (start, start + ms(600)), true));
        assert_eq!(adaptive.limit(), 800);
        (0..5).for_each(|_| adaptive.record_completion(50, (start + ms(600), start + ms(1200)), true));
        assert_eq!(adaptive.limit(), 640);
        adaptive.record_completion(50, (start + ms(1200), start + ms(1300)), false);
        assert_eq!(adaptive.limit(), 640, "nobody waits: there is no need for more");
        (2..40).for_each(|n| adaptive.record_completion(50, (start + ms(1000 * n), start + ms(1000 * n + 900)), true));
        assert_eq!((adaptive.limit(), adaptive.weight(1 << 30), adaptive.weight(0)), (100, 6, 1));
    }

    #[test]
    fn what_a_request_has_waited_for_before_counts_but_leaves_it_a_while() {
        let (start, ms) = (Instant::now(), Duration::from_millis);
        let adaptive = AdaptiveLimit::new(10, 1000, start);
        assert_eq!(adaptive.queue_deadline(start, start), start + QUEUE_TIMEOUT);
        assert_eq!(adaptive.queue_deadline(start, start + ms(600)), start + QUEUE_TIMEOUT);
        assert_eq!(adaptive.queue_deadline(start, start + ms(900)), start + ms(900) + OVERLOAD_QUEUE_TIMEOUT);
        let crowded = start + QUEUE_TIMEOUT + ms(1);
        assert_eq!(adaptive.queue_deadline(crowded, crowded), crowded + OVERLOAD_QUEUE_TIMEOUT);
    }

    #[test]
    fn who_waits_fits_under_the_lowest_limit() {
        let start = Instant::now();
        let mut adaptive = AdaptiveLimit::new(10, 1000, start);
        (0..1000).for_each(|_| adaptive.record_completion(10, (start, start + Duration::from_millis(100)), true));
        assert_eq!((adaptive.limit(), adaptive.weight(1 << 30)), (1000, 10));
    }
}
