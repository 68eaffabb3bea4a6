//! A burst allowance: writes that are admitted beyond the concurrency limit, once per period of contention.
//!
//! A tablet that is split or moved takes no writes for some 30 round trips to the object store, about 3 s at 80 ms each. The
//! allowance lets requests wait for that tablet instead of being rejected. Sustained overload uses it up, and is then rejected
//! as usual.

use std::time::Duration;
use tokio::time::Instant;

/// The allowance is refilled after this long without contention.
const REFILL_AFTER: Duration = Duration::from_secs(2);

/// The remaining allowance, in the unit of the concurrency limit.
#[derive(Debug)]
pub struct Burst {
    capacity: usize,
    left: usize,
    /// When a request last found the concurrency limit reached.
    contended: Instant,
}

impl Burst {
    /// A full allowance.
    pub fn new(capacity: usize, now: Instant) -> Self {
        Self { capacity, left: capacity, contended: now }
    }

    /// Records a request that was admitted within the concurrency limit.
    pub fn admitted(&mut self, now: Instant) {
        if now - self.contended >= REFILL_AFTER {
            self.left = self.capacity;
        }
    }

    /// Records a request that found the limit reached. Returns whether the allowance covers it.
    pub fn take(&mut self, size: usize, now: Instant) -> bool {
        self.contended = now;
        self.left.checked_sub(size.max(1)).inspect(|left| self.left = *left).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allowance_is_refilled_only_after_contention_ends() {
        let start = Instant::now();
        let mut burst = Burst::new(10, start);
        assert!(burst.take(6, start) && !burst.take(6, start));
        burst.admitted(start + REFILL_AFTER / 2);
        assert!(!burst.take(6, start + REFILL_AFTER / 2));
        burst.admitted(start + REFILL_AFTER * 2);
        assert!(burst.take(10, start + REFILL_AFTER * 2));
    }
}
