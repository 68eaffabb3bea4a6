//! The rate limit of an export. A batch has at most one second's rows, and the next one waits for its share of time.

use std::time::Duration;
use tokio::time::{Instant, sleep_until};

pub(super) struct Throttle {
    rows_per_second: Option<u32>,
    next_batch: Instant,
}

impl Throttle {
    pub fn new(rows_per_second: Option<u32>) -> Self {
        Self { rows_per_second: rows_per_second.filter(|rate| *rate > 0), next_batch: Instant::now() }
    }

    pub fn batch_rows(&self, preferred: usize) -> usize {
        self.rows_per_second.map_or(preferred, |rate| preferred.min(rate as usize))
    }

    /// Waits until a batch may be sent. Idle time earns no credit.
    pub async fn admit(&mut self, rows: usize) {
        let Some(rate) = self.rows_per_second else { return };
        sleep_until(self.next_batch).await;
        self.next_batch = Instant::now() + Duration::from_secs(rows as u64) / rate;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn batches_keep_the_rate_even_after_idle_time() {
        for (rate, batch, seconds) in [(Some(100), 100, 3), (Some(0), 500, 0), (None, 500, 0)] {
            let mut throttle = Throttle::new(rate);
            tokio::time::sleep(Duration::from_secs(60)).await;
            let began = Instant::now();
            for _ in 0..4 {
                throttle.admit(batch).await;
            }
            assert_eq!((throttle.batch_rows(500), began.elapsed().as_secs()), (batch, seconds));
        }
    }
}
