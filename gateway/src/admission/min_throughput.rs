//! Minimum throughput enforcement: a token bucket that measures how long a sender may still keep its receiver waiting.

use std::time::Duration;

/// Waiting spends credit, and received bytes earn it back. A sender that stays below the rate runs out of credit.
#[derive(Clone, Copy, Debug)]
pub struct MinThroughput {
    /// At most `max_pause`.
    credit: Duration,
    max_pause: Duration,
    bytes_per_second: f64,
}

impl MinThroughput {
    /// Starts with the full credit of `max_pause`. `bytes_per_second` must be positive.
    #[must_use]
    pub const fn new(max_pause: Duration, bytes_per_second: f64) -> Self {
        Self { credit: max_pause, max_pause, bytes_per_second }
    }

    /// How long the next wait may last.
    #[must_use]
    pub fn credit(&self) -> Duration {
        self.credit
    }

    /// Records that `bytes` arrived after a wait.
    pub fn record(&mut self, waited: Duration, bytes: usize) {
        let earned = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
        self.credit = (self.credit.saturating_sub(waited) + earned).min(self.max_pause);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_start_earns_no_credit_for_a_slow_rest() {
        let second = Duration::from_secs(1);
        let mut throughput = MinThroughput::new(10 * second, 1000.0);
        throughput.record(second, 1 << 30);
        assert_eq!(throughput.credit(), 10 * second);
        (0..100).for_each(|_| throughput.record(second, 1000));
        assert_eq!(throughput.credit(), 10 * second);
        (0..10).for_each(|_| throughput.record(second, 1));
        assert!(throughput.credit() < second / 10);
    }
}
