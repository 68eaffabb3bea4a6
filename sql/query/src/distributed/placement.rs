//! Task placement: picks a stage worker for each task of a plan, and a task for each tablet.
//!
//! Task `i` of every stage runs on the same worker, so the two sides of a shuffled join meet there.

use super::tasks::{MAX_TASKS, Tasks};
use common::ids::ServerId;
use protocol::catalog::StageWorker;
use std::collections::{BTreeMap, BTreeSet};

/// Workers whose servers own none of the tablets join a plan until it has this many tasks.
const MIN_TASKS: usize = 16;

/// The worker of each task. It is empty if the cluster has no workers.
#[derive(Debug)]
pub(super) struct Placement {
    pub workers: Vec<StageWorker>,
}

impl Placement {
    /// Prefers the workers beside `owners`, the servers whose tablets the plan reads.
    pub fn new(mut available: Vec<StageWorker>, owners: &BTreeSet<ServerId>, tasks: Tasks) -> Self {
        available.sort_by_key(|worker| !owners.contains(&worker.server));
        let count = match tasks {
            Tasks::Forced(count) => count.get(),
            Tasks::Auto | Tasks::Always | Tasks::Local => owners.len().max(MIN_TASKS).min(available.len()),
        };
        Self { workers: available.iter().cycle().take(count.min(MAX_TASKS)).cloned().collect() }
    }

    pub fn tasks(&self) -> usize {
        self.workers.len()
    }

    /// The task of each tablet or piece, given their owners. It is one beside the owner, unless these have more than their share.
    pub fn assign(&self, owners: &[Option<ServerId>]) -> Vec<usize> {
        let mut beside: BTreeMap<Option<ServerId>, Vec<usize>> = BTreeMap::new();
        for (task, worker) in self.workers.iter().enumerate() {
            beside.entry(Some(worker.server)).or_default().push(task);
        }
        let mut loads = vec![0_usize; self.tasks().max(1)];
        let share = owners.len().div_ceil(loads.len());
        let mut local = Vec::with_capacity(owners.len());
        for owner in owners {
            let task = beside.get(owner).into_iter().flatten().copied().min_by_key(|task| loads[*task]).filter(|task| loads[*task] < share);
            task.iter().for_each(|task| loads[*task] += 1);
            local.push(task);
        }
        let mut least_loaded = || {
            let task = (0..loads.len()).min_by_key(|task| loads[*task]).unwrap_or_default();
            loads[task] += 1;
            task
        };
        local.into_iter().map(|task| task.unwrap_or_else(&mut least_loaded)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::num::NonZeroUsize;

    fn placement(servers: u64, owners: &[u64], tasks: Tasks) -> Placement {
        let worker = |id| StageWorker { server: ServerId(id), address: format!("w{id}:1"), build: String::new(), token: String::new() };
        Placement::new((1..=servers).map(worker).collect(), &owners.iter().copied().map(ServerId).collect(), tasks)
    }

    #[test]
    fn a_tablet_goes_to_a_task_beside_its_owner() {
        let placed = placement(2, &[2], Tasks::Forced(NonZeroUsize::new(3).unwrap()));
        assert_eq!(placed.workers.iter().map(|worker| worker.server).collect::<Vec<_>>(), [2, 1, 2].map(ServerId));
        let owners = [Some(2), Some(1), Some(2), Some(2), Some(9), None, Some(8)].map(|owner| owner.map(ServerId));
        assert_eq!(placed.assign(&owners), [0, 1, 2, 0, 1, 2, 0]);
    }

    #[test]
    fn the_pieces_of_one_tablet_spread_over_all_tasks() {
        assert_eq!(placement(3, &[2], Tasks::Auto).assign(&[Some(ServerId(2)); 6]), [0, 0, 1, 2, 1, 2]);
    }

    #[test]
    fn the_number_of_tasks_follows_the_owners() {
        assert_eq!(placement(3, &[1], Tasks::Auto).tasks(), 3);
        assert_eq!(placement(200, &[50], Tasks::Auto).tasks(), MIN_TASKS);
        assert_eq!(placement(200, &(1..=200).collect::<Vec<_>>(), Tasks::Auto).tasks(), MAX_TASKS);
        assert_eq!(placement(0, &[1], Tasks::Forced(NonZeroUsize::MIN)).tasks(), 0);
    }
}
