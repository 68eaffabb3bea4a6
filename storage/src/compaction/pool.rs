//! The thread pool for flushes and compactions.
//!
//! Merging uses the CPU in long stretches. It therefore has threads of its own, at a lower priority than those that serve
//! requests. If compaction then falls behind, the write stall slows the writers.

use common::threads::{self, Threads};
use common::{Error, Result};
use std::future::Future;
use tokio::task::{JoinError, JoinHandle};
use tracing::Instrument;

/// The thread pool for flushes and compactions.
#[derive(Debug)]
pub(crate) struct Pool {
    pool: threads::Pool,
}

impl Pool {
    /// # Errors
    /// `Unavailable` if the system gives no more threads.
    pub(crate) fn new(threads: Threads, count: usize) -> Result<Self> {
        Ok(Self { pool: threads::Pool::low_priority(threads, "stele-merge", count)? })
    }

    /// A pool for bulk loads. Their threads go before those of compactions, which catch up afterwards and then merge more at once.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub(crate) fn for_loads(threads: Threads, count: usize) -> Result<Self> {
        Ok(Self { pool: threads::Pool::reduced_priority(threads, "stele-load", count)? })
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
