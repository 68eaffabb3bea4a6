//! Adaptive commit delay for a WAL on disk: decides whether a group commit waits for more appends.
//!
//! Clients that wait for each response form two groups. One is being synced while the other returns and queues, so every write takes
//! two syncs. If the acknowledged clients return sooner than a sync takes, waiting for them gives all clients one sync per write.
//!
//! A wait that times out suspends the delay for a growing number of commits. A single client never waits.

use std::time::{Duration, Instant};

/// The longest wait, however slow the disk is.
const MAX_DELAY: Duration = Duration::from_millis(4);
/// The most commits between two waits that time out. Such waits then take about 0.3% of the time.
const MAX_BACKOFF_COMMITS: u32 = 255;

/// The number of appends that the next group waits for, and until when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wait {
    pub(super) appends: usize,
    pub(super) until: Instant,
}

/// The state of the policy. It has no clock and does no I/O.
#[derive(Debug, Default)]
pub(super) struct CommitDelay {
    /// A moving average of the time of a commit.
    commit_time: Duration,
    /// The length of the last suspension, in commits.
    backoff: u32,
    /// The commits that are left of it.
    suspended: u32,
}

impl CommitDelay {
    /// Plans the group after a commit that ran from `began` to `now`. `writers` counts its appends and those that queued meanwhile.
    pub(super) fn after_commit(&mut self, (began, now): (Instant, Instant), writers: usize) -> Option<Wait> {
        let took = now.saturating_duration_since(began);
        self.commit_time = if self.commit_time.is_zero() { took } else { (self.commit_time * 7 + took) / 8 };
        if self.suspended > 0 {
            self.suspended -= 1;
            return None;
        }
        // The minimum keeps one stall of the disk from lengthening the following waits.
        let delay = (self.commit_time.min(took) * 3 / 4).min(MAX_DELAY);
        (writers > 1).then(|| Wait { appends: writers, until: now + delay })
    }

    /// Records whether all appends of a wait have arrived in time.
    pub(super) fn record_wait(&mut self, is_complete: bool) {
        if is_complete {
            self.backoff = self.backoff * 3 / 4;
        } else {
            self.backoff = (self.backoff * 2 + 2).min(MAX_BACKOFF_COMMITS);
            self.suspended = self.backoff;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNC: Duration = Duration::from_millis(1);

    /// Of 2,000 commits, the number that are followed by a wait. `is_complete` gives the outcome of each wait by its number.
    fn waits(delay: &mut CommitDelay, writers: usize, is_complete: impl Fn(usize) -> bool) -> usize {
        let (began, mut count) = (Instant::now(), 0);
        for _ in 0..2_000 {
            if let Some(wait) = delay.after_commit((began, began + SYNC), writers) {
                assert_eq!(wait, Wait { appends: writers, until: began + SYNC + SYNC * 3 / 4 });
                delay.record_wait(is_complete(count));
                count += 1;
            }
        }
        count
    }

    #[test]
    fn groups_wait_only_while_the_writers_return_in_time() {
        let mut delay = CommitDelay::default();
        assert_eq!(waits(&mut delay, 1, |_| true), 0);
        assert_eq!(waits(&mut delay, 16, |_| true), 2_000);
        assert!(waits(&mut delay, 16, |_| false) < 20);
        assert!(waits(&mut delay, 16, |_| true) >= 2_000 - MAX_BACKOFF_COMMITS as usize);
        assert!(waits(&mut delay, 16, |wait| wait % 2 == 0) < 50);
    }

    #[test]
    fn a_stalled_disk_does_not_cause_long_waits() {
        let (mut delay, began) = (CommitDelay::default(), Instant::now());
        let mut wait_after = |took: Duration| delay.after_commit((began, began + took), 2).unwrap().until - (began + took);
        assert_eq!(wait_after(Duration::from_secs(5)), MAX_DELAY);
        assert_eq!(wait_after(SYNC), SYNC * 3 / 4);
    }
}
