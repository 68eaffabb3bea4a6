//! The thread pool for flushes and compactions.
//!
//! Merging uses the CPU in long stretches. It therefore has threads of its own, at a lower priority than those that serve
//! requests. If compaction then falls behind, the write stall slows the writers.

use common::threads::{self, Threads};
use common::{Error, Result};
use std::future::Future;
use thread_priority::{ThreadPriority, ThreadPriorityValue, set_current_thread_priority};
use tokio::task::{JoinError, JoinHandle};
use tracing::Instrument;

/// From 0 to 99, where 50 is normal. On Linux this is a nice value of 9.
const PRIORITY: u8 = 25;

/// The thread pool for flushes and compactions.
#[derive(Debug)]
pub(crate) struct Pool {
    pool: threads::Pool,
}

impl Pool {
    /// # Errors
    /// `Unavailable` if the system gives no more threads.
    pub(crate) fn new(threads: Threads, count: usize) -> Result<Self> {
        // Threads inherit the priority of the thread that starts them, and a lowered priority cannot be raised again.
        let start = || {
            // If the system refuses, the pool runs at normal priority.
            let _ = ThreadPriorityValue::try_from(PRIORITY).map(ThreadPriority::Crossplatform).map(set_current_thread_priority);
            threads::Pool::new(threads, "stele-merge", count)
        };
        let cannot_start = |e| Error::unavailable(format!("cannot start the compaction threads: {e}"));
        let pool = match threads {
            Threads::Callers => threads::Pool::new(threads, "stele-merge", count),
            Threads::Own => std::thread::scope(|scope| {
                let starter = std::thread::Builder::new().spawn_scoped(scope, start).map_err(cannot_start)?;
                starter.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            }),
        };
        Ok(Self { pool: pool? })
    }

    /// Runs `work` on the pool, whoever waits for it.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        drop(self.pool.spawn(work.in_current_span()));
    }

    /// Runs `work` on the pool; it ends with the caller.
    pub(crate) async fn run<T: Send + 'static>(&self, work: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
        let mut task = Abort(self.pool.spawn(work.in_current_span()));
        (&mut task.0).await.map_err(|e| task_error(&e))?
    }
}

/// The error of a task of the pool that was cancelled or has panicked.
pub(super) fn task_error(error: &JoinError) -> Error {
    if error.is_cancelled() {
        Error::unavailable("the engine is shutting down")
    } else {
        Error::internal(format!("a merge ended early: {error}"))
    }
}

struct Abort<T>(JoinHandle<T>);

impl<T> Drop for Abort<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    fn nice_value() -> i32 {
        let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
        stat.rsplit_once(") ").unwrap().1.split(' ').nth(16).unwrap().parse().unwrap()
    }

    #[tokio::test]
    async fn only_the_threads_of_the_pool_have_a_lower_priority() {
        let before = nice_value();
        let pool = Pool::new(Threads::Own, 1).unwrap();
        assert!(pool.run(async { Ok(nice_value()) }).await.unwrap() >= 9);
        assert_eq!(nice_value(), before);
    }
}
