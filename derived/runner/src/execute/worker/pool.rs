//! The worker pool of one gateway: starts processes on demand, and reuses idle ones.

use super::budget::{Budget, MemoryShares, RunLimit};
use super::process::Worker;
use super::wire::{RunRequest, RunResponse};
use crate::execute::handover::Handover;
use crate::run_spec::RunSpec;
use cluster_client::Cluster;
use common::Result;
use common::ids::{Seq, TableId};
use parking_lot::Mutex;
use protocol::catalog::{RunMethod, RunRecord};
use query::process::{Allocator, Cgroup};
use std::sync::Arc;
use std::time::Duration;

/// Under a stream, a delta that edits this many rows reserves its worker.
const MIN_RESERVING_ROWS: u64 = 500;

/// Starts workers when there are works for them, and keeps them for the next ones.
pub struct Workers {
    cluster: Arc<Cluster>,
    /// Bytes for a run whose definition does not say it.
    memory: u64,
    /// See [`RunRequest::cgroup`].
    cgroup: Option<Cgroup>,
    /// The number of runs that may execute at once. The executor enforces it.
    count: usize,
    /// Set in a container with a memory limit.
    budget: Option<Budget>,
    /// A plain lock, held to put one in or take one out.
    idle: Mutex<Vec<Idle<Worker>>>,
}

/// A run or an audit. The fields are those of [`RunRequest`].
pub(crate) struct Task<'a> {
    pub work: &'a RunSpec,
    pub base: Seq,
    pub record: &'a RunRecord,
    pub handover: &'a Handover,
    pub is_audit: bool,
}

/// A worker that waits for works of its kind.
struct Idle<T> {
    /// Bytes that it was allowed last.
    memory: u64,
    /// Whether it was started for small works.
    small: bool,
    /// The table for whose next run it keeps a large cache. It takes no other.
    reserved: Option<TableId>,
    worker: T,
}

impl Workers {
    /// At most `count` processes (at least one); a run may take `memory` bytes unless its definition says otherwise, which
    /// cgroups in this one see to, if one is given.
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, count: usize, memory: u64, cgroup: Option<Cgroup>) -> Self {
        Self { cluster, memory, cgroup, count: count.max(1), budget: None, idle: Mutex::default() }
    }

    /// Keeps the limits of all workers together, idle ones included, within the runs' share of a container's memory.
    #[must_use]
    pub fn within(self, shares: Option<MemoryShares>) -> Self {
        let budget = shares.map(|shares| Budget::new(shares.runs, self.memory));
        Self { budget, ..self }
    }

    /// The number of runs that may execute at once.
    #[must_use]
    pub fn count(&self) -> usize {
        self.count
    }

    /// The memory limit in bytes of a run whose definition sets none.
    #[must_use]
    pub fn run_memory(&self) -> u64 {
        self.memory
    }

    /// Executes a task in a worker, and calls `begin` once it has its memory. Returns `None` if it then takes longer than `limit`.
    /// A worker that has not answered, for whatever reason, is killed.
    pub(crate) async fn execute(&self, task: Task<'_>, limit: Duration, begin: impl FnOnce()) -> Option<Result<RunResponse>> {
        let wanted = task.work.artifact.timing.memory.unwrap_or(self.memory);
        let (memory, _reservation) = match &self.budget {
            Some(budget) => (budget.limit(wanted), Some(budget.reserve(wanted, task.work.small).await)),
            None => (RunLimit { bytes: wanted, ceiling: None }, None),
        };
        begin();
        tokio::time::timeout(limit, self.execute_now(task, memory)).await.ok()
    }

    async fn execute_now(&self, Task { work, base, record, handover, is_audit }: Task<'_>, limit: RunLimit) -> Result<RunResponse> {
        let memory = limit.bytes;
        loop {
            let mut worker = self.idle(memory, work).map_or_else(|| Worker::start(work.small, memory), Ok)?;
            let catalog = self.cluster.catalog();
            let mut request = RunRequest::new(work.clone(), &catalog, memory, base, record.clone());
            (request.cgroup, request.is_audit) = (self.cgroup.clone(), is_audit);
            (request.received, request.hands_over) = (handover.received.iter().map(|(input, _)| *input).collect(), handover.is_wanted);
            // One that has ended in peace just now has done nothing.
            let Some(made) = worker.execute(&self.cluster, (request, handover), catalog, limit).await? else { continue };
            let RunRecord { method, rows_changed, state_rows_changed, .. } = made.record;
            let is_hot = work.is_streaming && method == Some(RunMethod::Delta) && rows_changed + state_rows_changed >= MIN_RESERVING_ROWS;
            self.with(|idle| {
                let has_room = idle.iter().filter(|one| one.reserved.is_some()).count() < self.count;
                idle.push(Idle { memory, small: work.small, reserved: (is_hot && has_room).then_some(work.table.id), worker });
            });
            return Ok(made);
        }
    }

    /// Takes an idle worker, if one fits. Stops the others if running runs have reserved their memory.
    fn idle(&self, memory: u64, work: &RunSpec) -> Option<Worker> {
        self.with(|idle| {
            idle.retain(|one| one.worker.is_alive());
            if let Some(own) = idle.iter().position(|one| one.reserved == Some(work.table.id)).map(|at| idle.remove(at)) {
                idle.push(Idle { reserved: None, ..own });
            }
            let taken = take(idle, memory, work.small);
            if let Some(budget) = &self.budget {
                evict(idle, budget.free_bytes());
            }
            taken
        })
    }

    fn with<T>(&self, f: impl FnOnce(&mut Vec<Idle<Worker>>) -> T) -> T {
        f(&mut self.idle.lock())
    }
}

/// The one of its kind that worked last, so that others may end. None that was allowed more than `memory`: what it still holds of that
/// counts.
fn take<T>(idle: &mut Vec<Idle<T>>, memory: u64, small: bool) -> Option<T> {
    let allocator = Allocator::smallest(memory);
    let at = idle.iter().rposition(|one| {
        one.reserved.is_none() && one.small == small && one.memory <= memory && Allocator::smallest(one.memory) == allocator
    })?;
    Some(idle.remove(at).worker)
}

/// Drops the longest idle workers until the limits of the others add up to `free_bytes` at most.
fn evict<T>(idle: &mut Vec<Idle<T>>, free_bytes: u64) {
    while idle.iter().map(|one| one.memory).sum::<u64>() > free_bytes {
        idle.remove(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_workers_are_stopped_until_they_fit_the_free_memory() {
        let mut idle: Vec<_> = (1..=3).map(|worker| Idle { memory: 10, small: true, reserved: None, worker }).collect();
        for (free_bytes, left) in [(30, vec![1, 2, 3]), (29, vec![2, 3]), (0, vec![])] {
            evict(&mut idle, free_bytes);
            assert_eq!(idle.iter().map(|one| one.worker).collect::<Vec<i32>>(), left);
        }
    }

    #[test]
    fn a_run_with_little_memory_gets_no_worker_that_had_more() {
        let one = |memory, small, worker| Idle { memory, small, reserved: None, worker };
        let mut idle = vec![one(1, true, "first"), one(2, true, "second"), one(8, true, "third"), one(1, false, "many threads")];
        assert_eq!(take(&mut idle, 2, true), Some("second"));
        assert_eq!(take(&mut idle, 8, true), Some("third"));
        assert_eq!((take(&mut idle, 0, true), take(&mut idle, 2, true), take(&mut idle, 2, true)), (None, Some("first"), None));
        assert_eq!(take(&mut idle, 64 << 30, false), None, "its allocator would run out of mappings");
        assert_eq!(take(&mut idle, 2, false), Some("many threads"));
    }
}
