//! How many runs go on at a time.
//!
//! A small run costs mostly what surrounds it: its claim and its publish are commits of the masters, which commands share that come
//! together. So many first builds are claimed at once, made one after the other, and published at the same moments. Other runs are
//! not: readers of their tables wait for a new version to be applied, and would wait for a whole burst of them.

use crate::run_spec::Work;
use common::ids::Seq;
use std::num::NonZero;
use std::pin::pin;
use std::sync::LazyLock;
use std::thread::available_parallelism;
use std::time::Duration;
use tokio::sync::Semaphore;

static PROCESSORS: LazyLock<usize> = LazyLock::new(|| available_parallelism().map_or(1, NonZero::get));
/// Runs that one gateway makes at a time: two for each processor, from 4 to 8; 8 of them on two processors cost a tenth more than 4.
pub static AT_ONCE: LazyLock<usize> = LazyLock::new(|| (2 * *PROCESSORS).clamp(4, 8));
/// Runs under way, if all beyond [`AT_ONCE`] may [go in a batch](is_batched).
pub const IN_BATCHES: usize = 32;
/// Batches are published so often.
const BEAT: Duration = Duration::from_millis(32);
/// A run of a batch that takes longer than this waits for something, or is not small after all: the next one begins beside it.
const BRISK: Duration = Duration::from_millis(50);

/// Whether it is a small run of a table that has no version yet, and so no readers.
#[must_use]
pub fn is_batched(work: &Work) -> bool {
    work.small && work.seen == Seq::ZERO
}

/// How long a run of a batch waits with its publish at this monotonic time, while so many are under way.
#[must_use]
pub fn until_beat(now: Duration, under_way: usize) -> Option<Duration> {
    (under_way > *AT_ONCE).then(|| BEAT - Duration::from_micros((now.as_micros() % BEAT.as_micros()) as u64))
}

/// The turns of claimed runs.
pub struct Turns {
    all: Semaphore,
    /// Of runs in batches: one for each processor, whose caches more of them would take from each other.
    brisk: Semaphore,
}

impl Default for Turns {
    fn default() -> Self {
        Self { all: Semaphore::new(*AT_ONCE), brisk: Semaphore::new(*PROCESSORS) }
    }
}

impl Turns {
    /// Makes a run when it is its turn.
    pub async fn take<T>(&self, batched: bool, make: impl Future<Output = T>) -> T {
        // Neither is ever closed.
        let brisk = if batched { self.brisk.acquire().await.ok() } else { None };
        let (_turn, mut make) = (self.all.acquire().await, pin!(make));
        if brisk.is_some()
            && let Ok(made) = tokio::time::timeout(BRISK, &mut make).await
        {
            return made;
        }
        drop(brisk);
        make.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;

    #[tokio::test]
    async fn an_endless_run_keeps_no_other_of_its_batch_waiting() {
        let turns = Turns { all: Semaphore::new(2), brisk: Semaphore::new(1) };
        let next = tokio::time::timeout(Duration::from_secs(60), turns.take(true, async {}));
        tokio::select! {
            biased;
            () = turns.take(true, pending()) => unreachable!(),
            made = next => made.unwrap(),
        }
    }

    #[test]
    fn runs_of_a_batch_are_published_together_and_single_ones_at_once() {
        let at = |ms| Duration::from_millis(ms) + until_beat(Duration::from_millis(ms), IN_BATCHES).unwrap();
        assert_eq!((at(1), at(31), at(33)), (BEAT, BEAT, 2 * BEAT));
        assert_eq!(until_beat(Duration::ZERO, 1), None);
    }
}
