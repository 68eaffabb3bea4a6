//! Concurrency limits and commit batching for runs. [`super::admission`] has the policy.
//!
//! A small run costs mostly overhead. Its claim and its publish are Raft commits, and commands that arrive together share a commit.
//! Many first builds are therefore claimed at once, executed in turn, and published at aligned times.
//!
//! Other runs are not batched. Readers of their tables wait until a new version is applied, and would wait for the whole batch.

use super::admission::{Arrivals, BASE_SLICE, Load, Occupant};
use crate::run_spec::RunSpec;
use common::ids::Seq;
use common::{Error, Result};
use parking_lot::Mutex;
use std::num::NonZero;
use std::pin::pin;
use std::sync::{Arc, LazyLock, OnceLock, Weak};
use std::thread::available_parallelism;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

static PROCESSORS: LazyLock<usize> = LazyLock::new(|| available_parallelism().map_or(1, NonZero::get));
/// The number of short runs that one gateway executes at once: two per core, from 4 to 8. On two cores, 8 cost a tenth more than 4.
static MAX_SHORT_RUNS: LazyLock<usize> = LazyLock::new(|| (2 * *PROCESSORS).clamp(4, 8));
/// The maximum number of runs in progress, if all beyond [`MAX_SHORT_RUNS`] are [batched](is_batched).
pub const MAX_BATCHED_RUNS: usize = 32;
/// The interval at which batched runs publish.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(32);
/// A batched run that takes longer than this is blocked or not small after all, so the next one starts alongside it.
const BATCH_SLOT_TIMEOUT: Duration = Duration::from_millis(50);

/// Whether it is a small run of a table that has no version yet, and so no readers.
#[must_use]
pub fn is_batched(work: &RunSpec) -> bool {
    work.small && work.seen == Seq::ZERO
}

/// Whether so many short runs leave no core for another. A single one never counts, because it may be endless.
#[must_use]
pub fn fill_cores(runs: usize) -> bool {
    runs >= (*PROCESSORS).clamp(2, *MAX_SHORT_RUNS)
}

/// How long a batched run delays its publish at the monotonic time `now`, with `under_way` runs in progress.
#[must_use]
pub fn publish_delay(now: Duration, under_way: usize) -> Option<Duration> {
    (under_way > *MAX_SHORT_RUNS).then(|| PUBLISH_INTERVAL - Duration::from_micros((now.as_micros() % PUBLISH_INTERVAL.as_micros()) as u64))
}

/// The place of one run among those in progress, until it is dropped.
#[derive(Debug)]
pub struct Turn {
    slice: Duration,
    is_large: bool,
    follows_stream: bool,
    admitted: Instant,
    began: OnceLock<Instant>,
    /// Cancelled to stop the run.
    stop: CancellationToken,
    /// How long it had executed when it was stopped.
    stopped_after: OnceLock<Duration>,
}

impl Turn {
    /// The run has its worker and its memory.
    pub fn begin(&self) {
        self.began.get_or_init(Instant::now);
    }

    /// The time slice of the table's next run, if this one was stopped for a shorter one.
    #[must_use]
    pub fn next_slice(&self) -> Option<Duration> {
        self.stopped_after.get().map(|age| self.slice.max(2 * *age))
    }

    fn occupant(&self) -> Occupant {
        let age = self.began.get().unwrap_or(&self.admitted).elapsed();
        let Self { slice, is_large, follows_stream, .. } = *self;
        Occupant { age, has_begun: self.began.get().is_some(), slice, is_large, follows_stream }
    }
}

/// Limits how many claimed runs execute at once.
pub struct RunSlots {
    workers: usize,
    all: Semaphore,
    /// A run holds one of these for its first [`BASE_SLICE`].
    short_runs: Semaphore,
    /// One permit per core for batched runs. More of them would evict each other's data from the CPU caches.
    batched_runs: Semaphore,
    /// Held only to add one, or to copy them.
    turns: Mutex<Vec<Weak<Turn>>>,
    /// The tables that wait for a slot. Only the scheduler locks it, and never across an await.
    pub arrivals: Mutex<Arrivals>,
}

impl RunSlots {
    /// Slots for this many runs.
    #[must_use]
    pub fn new(workers: usize) -> Self {
        let (short_runs, batched_runs) = (Semaphore::new(*MAX_SHORT_RUNS), Semaphore::new(*PROCESSORS));
        Self {
            workers,
            all: Semaphore::new(workers.min(Semaphore::MAX_PERMITS)),
            short_runs,
            batched_runs,
            turns: Mutex::default(),
            arrivals: Mutex::default(),
        }
    }

    /// Counts a run as in progress. [`Occupant`] explains the arguments.
    pub fn admit(&self, slice: Duration, is_large: bool, follows_stream: bool) -> Arc<Turn> {
        let (began, stopped_after, stop) = (OnceLock::new(), OnceLock::new(), CancellationToken::new());
        let turn = Arc::new(Turn { slice, is_large, follows_stream, admitted: Instant::now(), began, stop, stopped_after });
        self.turns.lock().push(Arc::downgrade(&turn));
        turn
    }

    /// The runs in progress.
    #[must_use]
    pub fn load(&self) -> Load {
        self.load_of(&self.turns())
    }

    /// Stops a long run if a shorter one needs its worker. `waiting` is the time slice of a table that found no worker.
    pub fn make_room(&self, waiting: Option<Duration>) {
        let turns = self.turns();
        // The worker of a stopped run is about to be free.
        if turns.iter().any(|turn| turn.stop.is_cancelled()) {
            return;
        }
        if let Some(turn) = self.load_of(&turns).victim(waiting).map(|at| &turns[at]) {
            turn.stop.cancel();
        }
    }

    fn turns(&self) -> Vec<Arc<Turn>> {
        let mut turns = self.turns.lock();
        turns.retain(|turn| turn.strong_count() > 0);
        turns.iter().filter_map(Weak::upgrade).collect()
    }

    fn load_of(&self, turns: &[Arc<Turn>]) -> Load {
        Load { workers: self.workers, short_runs: *MAX_SHORT_RUNS, occupants: turns.iter().map(|turn| turn.occupant()).collect() }
    }

    /// Waits for a slot, then executes `run`.
    ///
    /// # Errors
    /// Those of `run`, and `FailedPrecondition` if it is stopped.
    pub async fn take<T>(&self, turn: &Turn, batched: bool, run: impl Future<Output = Result<T>>) -> Result<T> {
        turn.stop.run_until_cancelled(self.in_turn(batched, run)).await.unwrap_or_else(|| {
            turn.stopped_after.get_or_init(|| turn.occupant().age);
            Err(Error::refused("it was stopped for a shorter run, because all workers were busy, and starts again"))
        })
    }

    async fn in_turn<T>(&self, batched: bool, run: impl Future<Output = T>) -> T {
        // None of them is ever closed.
        let batched_runs = if batched { self.batched_runs.acquire().await.ok() } else { None };
        let (_slot, mut run) = (self.all.acquire().await, pin!(run));
        let short_runs = self.short_runs.acquire().await.ok();
        for (permit, limit) in [(batched_runs, BATCH_SLOT_TIMEOUT), (short_runs, BASE_SLICE)] {
            if permit.is_some()
                && let Ok(result) = tokio::time::timeout(limit, &mut run).await
            {
                return result;
            }
        }
        run.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;

    #[tokio::test(start_paused = true)]
    async fn endless_runs_keep_no_other_of_their_batch_waiting() {
        let slots = RunSlots::new(4);
        let run = async |is_endless: bool| {
            let turn = slots.admit(BASE_SLICE, false, false);
            let work = async {
                turn.begin();
                if is_endless { pending().await } else { Ok(()) }
            };
            slots.take(&turn, true, work).await
        };
        let scheduler = async {
            for _ in 0..600 {
                tokio::time::sleep(Duration::from_millis(100)).await;
                slots.make_room(None);
            }
        };
        tokio::select! {
            biased;
            _ = futures::future::join_all((0..20).map(|_| run(true))) => unreachable!(),
            result = run(false) => result.unwrap(),
            () = scheduler => panic!("the short run has starved"),
        }
    }

    #[test]
    fn runs_of_a_batch_are_published_together_and_single_ones_at_once() {
        let at = |ms| Duration::from_millis(ms) + publish_delay(Duration::from_millis(ms), MAX_BATCHED_RUNS).unwrap();
        assert_eq!((at(1), at(31), at(33)), (PUBLISH_INTERVAL, PUBLISH_INTERVAL, 2 * PUBLISH_INTERVAL));
        assert_eq!(publish_delay(Duration::ZERO, 1), None);
    }
}
