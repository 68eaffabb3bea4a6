//! Leader policy: failure detection, tablet placement, splits, load balancing and expiry.
//!
//! [`decide`] is a pure function of the committed state, the leader's [`SoftState`] and the time. It returns changes to propose to
//! Raft. A change that is proposed twice or late has no effect. The checks that run on every tick use an [`Index`] and running
//! totals of the reports, so they do not scan the tablets of an idle cluster.
//!
//! - `soft_state` holds reports and keep-alives, which are never replicated.
//! - `index` indexes the committed state.
//! - `liveness` detects started and dead tablet servers, and forgets old dead ones.
//! - `suspects` finds the servers whose failover can be prepared during their lease.
//! - `links` finds the processes that lack a link which their peers have, and `faults` describes them.
//! - `wal_replicas` offers peers to replicated WALs, and judges their seals.
//! - `read_replicas` places the read replicas of tablets.
//! - `handover` tells a departing server whether to wait for its tablets to move.
//! - `placement` assigns tablets to servers.
//! - `balancer` drains servers and evens out load, using the estimates of `carried_load` and the samples of `load_history`.
//! - `split_policy` chooses tablets to split and merge.
//! - `procedure_steps` advances moves, splits and merges.
//! - `maintenance` advances flushes and compactions.
//! - `progress` commits the progress that tablets report.
//! - `snapshots` starts and expires scheduled snapshots.
//! - `expiry` ends claims, bulk ingests and retired definitions.

mod balancer;
mod carried_load;
mod expiry;
mod faults;
mod handover;
mod index;
mod links;
mod liveness;
mod load_history;
mod maintenance;
mod placement;
mod procedure_steps;
mod progress;
pub mod read_replicas;
mod snapshots;
mod soft_state;
mod split_policy;
pub mod suspects;
pub mod wal_replicas;

#[cfg(test)]
mod tests;

pub use faults::{LACKS_STORE, assess, server_faults, server_name, wait_reason};
pub use handover::{can_hand_over, handover_pending};
pub use index::Index;
pub use soft_state::{LatestReport, SoftState, StorageTotal};

use crate::entry::Change;
use crate::state::{ClusterState, outdated_system_tables};
use common::envelope::AsJson;
use common::ids::TabletId;
use common::time::Micros;
use protocol::config::{LogKind, MasterConfig};
use protocol::rpc::master::Procedure;
use std::collections::BTreeSet;
use std::time::Duration;

/// A procedure to start, and the reason for it.
type Proposal = (Procedure, &'static str);

/// One reading of both clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Monotonic: for leases and keep-alives.
    pub monotonic: Duration,
    /// Wall time: for what the state has stamped.
    pub wall: Micros,
}

impl Now {
    /// Whether a timeout or cooldown that began at `start` is over. A start that far in the future counts too: a leader with a fast
    /// clock has stamped it, and the wait would last as long as that clock's error. Nothing that deletes data may use this.
    fn has_waited(self, start: Micros, wait: Duration) -> bool {
        Duration::from_micros(self.wall.0.abs_diff(start.0)) > wait
    }
}

/// Advances the soft state to `now`. It precedes each call of [`decide`].
pub fn tick(state: &ClusterState, soft_state: &mut SoftState, now: Now) {
    soft_state.tick(state, now);
    if soft_state.rebalance_due {
        let loads = balancer::server_loads(state, soft_state);
        soft_state.load_history.record(loads);
    }
}

/// Procedures that nobody asked for: they empty servers, even out, cut what is large or hot, join what is small and cold.
fn begin(state: &ClusterState, soft_state: &SoftState, policy: &MasterConfig, now: Now) -> Vec<Change> {
    let mut budget = policy.procedures_at_once.saturating_sub(state.procedures.len());
    let mut proposals = balancer::drain_moves(state, soft_state);
    if policy.automatic && soft_state.rebalance_due && soft_state.is_warmed_up(now) {
        proposals.extend(split_policy::splits(state, soft_state, policy, now));
        proposals.extend(split_policy::merges(state, soft_state, policy, now));
        proposals.extend(balancer::balance_move(state, soft_state, policy, now));
    }
    let mut taken = BTreeSet::new();
    proposals.retain(|(procedure, _)| {
        let free = budget > 0 && tablets_of(procedure).iter().all(|tablet| taken.insert(*tablet));
        budget -= usize::from(free);
        free
    });
    proposals.into_iter().map(|(procedure, why)| begin_entry(state, procedure, why.to_owned())).collect()
}

/// The entry that starts a procedure. Only the move of a tablet with a WAL on disk needs the newer log format.
fn begin_entry(state: &ClusterState, procedure: Procedure, why: String) -> Change {
    let on_disk = |id: &TabletId| state.tablets.get(id).is_some_and(|t| t.logs.iter().any(|wal| wal.log == LogKind::Disk));
    if matches!(&procedure, Procedure::Move { tablet, .. } if on_disk(tablet)) {
        return Change::BeginOnAnyWal { procedure: AsJson(procedure), why };
    }
    Change::Begin { procedure: AsJson(procedure), why }
}

fn tablets_of(procedure: &Procedure) -> Vec<TabletId> {
    match procedure {
        Procedure::Move { tablet, .. } | Procedure::Split { tablet, .. } => vec![*tablet],
        Procedure::Merge { tablets } => tablets.to_vec(),
    }
}

/// What is to be changed now, in this order.
#[must_use]
pub fn decide(state: &ClusterState, soft_state: &SoftState, policy: &MasterConfig, now: Now) -> Vec<Change> {
    let mut changes = Vec::new();
    let system = outdated_system_tables(state, soft_state.index.environments());
    if !system.is_empty() {
        changes.push(Change::SystemTables(AsJson(system)));
    }
    changes.extend(liveness::started(state, soft_state));
    changes.extend(liveness::dead(state, soft_state, now));
    changes.extend(liveness::forgotten(state, soft_state));
    changes.extend(placement::assign(state, soft_state, now));
    changes.extend(progress::opened(soft_state));
    changes.extend(procedure_steps::closed(state, soft_state));
    changes.extend(procedure_steps::chosen(state, soft_state));
    changes.extend(procedure_steps::overdue(state, now));
    changes.extend(maintenance::answered(state, soft_state));
    changes.extend(begin(state, soft_state, policy, now));
    changes.extend(snapshots::due(state, soft_state, now));
    changes.extend(snapshots::outlived(state, now));
    changes.extend(snapshots::overdue(state, now));
    changes.extend(progress::settled(soft_state, now));
    changes.extend(expiry::retired(state, now));
    changes.extend(expiry::claims(state, soft_state, now));
    changes.extend(expiry::ingests(state, soft_state, now));
    changes
}
