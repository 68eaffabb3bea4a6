//! Where work runs that would hold up others.
//!
//! A process gives such work threads of its own. A simulation has one thread, and so one order in which things happen.

use crate::{Error, Result};
use std::future::Future;
use thread_priority::{ThreadPriority, ThreadPriorityValue, set_current_thread_priority};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// From 0 to 99, where 50 is normal. On Linux this is a nice value of 9.
const LOW_PRIORITY: u8 = 25;
/// A nice value of about 3, which gets four times the share of [`LOW_PRIORITY`].
const REDUCED_PRIORITY: u8 = 41;

/// Whose threads are used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Threads {
    /// What takes a processor for long, or must not wait for one, has threads of its own.
    #[default]
    Own,
    /// Everything runs on the runtime that starts it.
    Callers,
}

impl Threads {
    /// Half of the machine's processors, at least so many; on the caller's threads so many, whatever the machine.
    #[must_use]
    pub fn half(self, at_least: usize) -> usize {
        match self {
            Self::Own => std::thread::available_parallelism().map_or(at_least, |n| (n.get() / 2).max(at_least)),
            Self::Callers => at_least,
        }
    }

    /// As [`Self::half`], for all processors but one.
    #[must_use]
    pub fn all_but_one(self, at_least: usize) -> usize {
        match self {
            Self::Own => std::thread::available_parallelism().map_or(at_least, |n| (n.get() - 1).max(at_least)),
            Self::Callers => at_least,
        }
    }
}

/// Threads for work of one kind. Dropped, work on threads of its own ends at its next pause.
#[derive(Debug)]
pub struct Pool {
    /// `None` on the caller's threads, and while it is dropped.
    runtime: Option<Runtime>,
}

impl Pool {
    /// A pool of `count` threads, at least one, called `name`; `threads` may say that it has none.
    ///
    /// # Errors
    /// `Unavailable` if the system gives no more threads.
    pub fn new(threads: Threads, name: &str, count: usize) -> Result<Self> {
        if threads == Threads::Callers {
            return Ok(Self { runtime: None });
        }
        let count = count.max(1);
        let runtime = Builder::new_multi_thread().worker_threads(count).thread_name(name).enable_all().build();
        let runtime = runtime.map_err(|e| Error::unavailable(format!("cannot start {count} threads for '{name}': {e}")))?;
        Ok(Self { runtime: Some(runtime) })
    }

    /// As [`Self::new`], but its threads give way to those that serve requests. If the system refuses that, they have normal priority.
    ///
    /// # Errors
    /// `Unavailable` if the system gives no more threads.
    pub fn low_priority(threads: Threads, name: &str, count: usize) -> Result<Self> {
        Self::with_priority(threads, name, count, LOW_PRIORITY)
    }

    /// As [`Self::low_priority`], for long work that a client waits for. Its threads go before those of a low priority.
    ///
    /// # Errors
    /// As there.
    pub fn reduced_priority(threads: Threads, name: &str, count: usize) -> Result<Self> {
        Self::with_priority(threads, name, count, REDUCED_PRIORITY)
    }

    fn with_priority(threads: Threads, name: &str, count: usize, priority: u8) -> Result<Self> {
        if threads == Threads::Callers {
            return Self::new(threads, name, count);
        }
        // Threads inherit the priority of the thread that starts them, and a lowered priority cannot be raised again.
        let start = || {
            let _ = ThreadPriorityValue::try_from(priority).map(ThreadPriority::Crossplatform).map(set_current_thread_priority);
            Self::new(threads, name, count)
        };
        std::thread::scope(|scope| {
            let starter = std::thread::Builder::new().spawn_scoped(scope, start);
            let starter = starter.map_err(|e| Error::unavailable(format!("cannot start the threads for '{name}': {e}")))?;
            starter.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// Runs `work`, whoever waits for it. Must be called on a runtime.
    pub fn spawn<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        match &self.runtime {
            Some(runtime) => runtime.spawn(work),
            None => tokio::spawn(work),
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // The last owner may be a task, where nothing may be waited for.
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread::{ThreadId, current};

    #[tokio::test]
    async fn work_runs_where_it_was_said() {
        let on = async |threads| -> ThreadId {
            let pool = Pool::new(threads, "test", 1).unwrap();
            pool.spawn(async { current().id() }).await.unwrap()
        };
        assert_eq!(on(Threads::Callers).await, current().id());
        assert_ne!(on(Threads::Own).await, current().id());
    }

    #[tokio::test]
    #[cfg(target_os = "linux")]
    async fn only_the_threads_of_the_pool_have_a_lower_priority() {
        let nice_value = || -> i32 {
            let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
            stat.rsplit_once(") ").unwrap().1.split(' ').nth(16).unwrap().parse().unwrap()
        };
        let before = nice_value();
        let pool = Pool::low_priority(Threads::Own, "test", 1).unwrap();
        assert!(pool.spawn(async move { nice_value() }).await.unwrap() >= 9);
        assert_eq!(nice_value(), before);
    }
}
