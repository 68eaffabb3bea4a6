use std::time::Duration;
use tokio::time::Instant;

/// How long a request waits, from when it came, for its way to be free before it is refused.
pub const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);
/// The same while there is always somebody waiting: a queue that does not empty only makes all wait longer.
const OVERLOAD_QUEUE_TIMEOUT: Duration = Duration::from_millis(250);
/// What is on its way for longer waits for what went before it, so less should go at a time.
const TARGET_LATENCY: Duration = Duration::from_millis(500);
/// Requests that may always be on their way, however large and slow they are.
pub const MIN_CONCURRENCY: usize = 16;

/// How much may be on its way to tablets at a time, found by how long that takes: fast answers while others wait let more go, slow
/// ones less. And how long others wait: as long as a queue stands, shortly, so that who cannot be served is told soon (CoDel,
/// Nichols and Jacobson 2012, in the form for servers of Maurer, "Fail at Scale", 2015).
#[derive(Debug)]
pub struct AdaptiveLimit {
    min_limit: usize,
    max_limit: usize,
    /// Between those two; of any unit.
    limit: usize,
    /// When the limit was lowered last: what began before says nothing of the new one.
    lowered_at: Instant,
    /// When somebody need not wait last.
    last_unqueued_at: Instant,
}

impl AdaptiveLimit {
    /// Begins with the least.
    pub fn new(min_limit: usize, max_limit: usize, now: Instant) -> Self {
        Self { min_limit, max_limit, limit: min_limit, lowered_at: now, last_unqueued_at: now }
    }

    /// What may be on its way together.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// What a request counts for: never so much that [`MIN_CONCURRENCY`] of them would not fit, nor that it would not fit once the limit has fallen
    /// while it waits.
    pub fn weight(&self, size: usize) -> usize {
        size.clamp(1, (self.limit / MIN_CONCURRENCY).min(self.min_limit).max(1))
    }

    /// Somebody need not wait.
    pub fn record_unqueued(&mut self, now: Instant) {
        self.last_unqueued_at = now;
    }

    /// Until when a request that began to come at `arrived_at` may wait. What it has waited for before counts, but nobody loses his place
    /// for a slow line: there is always a while left.
    pub fn queue_deadline(&self, arrived_at: Instant, now: Instant) -> Instant {
        let timeout = if now - self.last_unqueued_at > QUEUE_TIMEOUT { OVERLOAD_QUEUE_TIMEOUT } else { QUEUE_TIMEOUT };
        (arrived_at + timeout).max(now + OVERLOAD_QUEUE_TIMEOUT)
    }

    /// A request of this weight that went at `began`, after it had to wait or not, is answered.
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
