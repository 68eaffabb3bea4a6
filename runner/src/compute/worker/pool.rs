//! The worker pool of one gateway: starts processes on demand, reuses idle ones, and limits how many execute a run at once.

use super::process::Worker;
use super::wire::RunRequest;
use crate::run_spec::RunSpec;
use cluster_client::Cluster;
use common::ids::Seq;
use common::{Error, Result};
use parking_lot::Mutex;
use protocol::catalog::RunRecord;
use query::process::Cgroup;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Starts workers when there are works for them, and keeps them for the next ones.
pub struct Workers {
    cluster: Arc<Cluster>,
    /// Bytes for a run whose definition does not say it.
    memory: u64,
    /// See [`RunRequest::cgroup`].
    cgroup: Option<Cgroup>,
    /// One permit per run in progress.
    slots: Semaphore,
    /// A plain lock, held to put one in or take one out.
    idle: Mutex<Vec<Idle<Worker>>>,
}

/// A worker that waits for works of its kind.
struct Idle<T> {
    /// Bytes that it was allowed last.
    memory: u64,
    /// Whether it was started for small works.
    small: bool,
    worker: T,
}

impl Workers {
    /// At most `count` processes (at least one); a run may take `memory` bytes unless its definition says otherwise, which
    /// cgroups in this one see to, if one is given.
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, count: usize, memory: u64, cgroup: Option<Cgroup>) -> Self {
        Self { cluster, memory, cgroup, slots: Semaphore::new(count.max(1)), idle: Mutex::default() }
    }

    /// Executes `work` on top of `base` in a worker and updates `record`. Returns `None` if that takes longer than `limit`,
    /// not counting the wait for a slot. A worker that has not answered, for whatever reason, is killed.
    pub async fn execute(&self, work: &RunSpec, base: Seq, record: &mut RunRecord, limit: Duration) -> Option<Result<bool>> {
        let Ok(_slot) = self.slots.acquire().await else { return Some(Err(Error::unavailable("the gateway is shutting down"))) };
        tokio::time::timeout(limit, self.execute_now(work, base, record)).await.ok()
    }

    async fn execute_now(&self, work: &RunSpec, base: Seq, record: &mut RunRecord) -> Result<bool> {
        let memory = work.artifact.timing.memory.unwrap_or(self.memory);
        loop {
            let mut worker = self.idle(memory, work.small).map_or_else(|| Worker::start(work.small), Ok)?;
            let mut request = RunRequest::new(work.clone(), &self.cluster.catalog(), memory, base, record.clone());
            request.cgroup.clone_from(&self.cgroup);
            // One that has ended in peace just now has done nothing.
            let Some(made) = worker.execute(&self.cluster, request).await? else { continue };
            self.with(|idle| idle.push(Idle { memory, small: work.small, worker }));
            *record = made.record;
            return made.result;
        }
    }

    fn idle(&self, memory: u64, small: bool) -> Option<Worker> {
        self.with(|idle| {
            idle.retain(|one| one.worker.is_alive());
            take(idle, memory, small)
        })
    }

    fn with<T>(&self, f: impl FnOnce(&mut Vec<Idle<Worker>>) -> T) -> T {
        f(&mut self.idle.lock())
    }
}

/// The one of its kind that worked last, so that others may end. None that was allowed more than `memory`: what it still holds of that
/// counts.
fn take<T>(idle: &mut Vec<Idle<T>>, memory: u64, small: bool) -> Option<T> {
    let at = idle.iter().rposition(|one| one.small == small && one.memory <= memory)?;
    Some(idle.remove(at).worker)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_with_little_memory_gets_no_worker_that_had_more() {
        let one = |memory, small, worker| Idle { memory, small, worker };
        let mut idle = vec![one(1, true, "first"), one(2, true, "second"), one(8, true, "third"), one(1, false, "many threads")];
        assert_eq!(take(&mut idle, 2, true), Some("second"));
        assert_eq!(take(&mut idle, 8, true), Some("third"));
        assert_eq!((take(&mut idle, 0, true), take(&mut idle, 2, true), take(&mut idle, 2, true)), (None, Some("first"), None));
        assert_eq!(take(&mut idle, 2, false), Some("many threads"));
    }
}
