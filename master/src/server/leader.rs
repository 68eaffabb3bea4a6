pub(super) mod ended_tablets;
pub(super) mod faults;
pub(super) mod read_replicas;
pub(super) mod wal_gc;

use super::node::{Node, stopped};
use super::{fencing, migrate, procedures};
use crate::entry::Change;
use crate::policy::decide;
use crate::timing::TICK_INTERVAL;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Rounds of dependent changes in one pass. More would indicate a loop; the next tick continues.
const MAX_ROUNDS: usize = 8;
/// Before a leadership transfer, the time to confirm that a quorum exists.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);
const QUORUM_RETRY_DELAY: Duration = Duration::from_millis(50);
/// Before a leadership transfer, the time to write a checkpoint.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(2);
/// Before a leadership transfer, the time for commands in flight to finish. Leases are still renewed meanwhile.
const COMMANDS_TIMEOUT: Duration = Duration::from_secs(3);

/// Carries out what is decided: at each tick, report and change of state, while this node leads.
pub(super) async fn run(node: Arc<Node>) {
    let _metrics = crate::metrics::export(node.raft.metrics(), node.applied.clone(), node.clock.clone());
    let mut stop = node.stop.clone();
    loop {
        tokio::select! {
            () = stopped(&mut stop) => return,
            () = node.wake.notified() => {}
            () = tokio::time::sleep(TICK_INTERVAL) => {}
        }
        // While many tablets open, a wake-up is always pending, and other tasks of this thread would starve.
        tokio::task::yield_now().await;
        let _admitted = node.transfer_gate.read().await;
        reconcile(&node).await;
        fencing::start(&node);
        procedures::start(&node);
    }
}

/// Transfers leadership before a shutdown, if this node leads a quorum that has another voter. The membership does not change.
///
/// Tablet server leases stay safe. Each renewal follows a quorum round in the old term, and the new leader counts every lease from
/// the start of its own term.
pub(super) async fn hand_over(node: &Node) {
    if node.leads_in().is_none() || !node.control.has_other_voters() {
        return;
    }
    let confirmed = async {
        while node.read_index.confirm_leadership().await.is_err() {
            tokio::time::sleep(QUORUM_RETRY_DELAY).await;
        }
    };
    if timeout(QUORUM_TIMEOUT, confirmed).await.is_err() {
        return;
    }
    // Only a leader writes checkpoints, and the next one may be stopping too.
    let applied = node.state().index();
    let _ = timeout(CHECKPOINT_TIMEOUT, node.checkpointer.wait(applied)).await;
    let _exclusive = timeout(COMMANDS_TIMEOUT, node.transfer_gate.write()).await;
    match node.control.transfer_leadership(&[]).await {
        Some(leader) => tracing::info!(leader, "transferred leadership"),
        None => tracing::info!("gave up leadership; no other master is elected yet"),
    }
}

/// Decides and commits changes until none is left, one fails, or [`MAX_ROUNDS`] is reached.
pub(super) async fn reconcile(node: &Node) {
    if node.leads_in().is_some()
        && let Err(e) = migrate::migrate(node).await
    {
        tracing::warn!(error = %e, "cannot migrate the cluster's state yet");
        return;
    }
    for _ in 0..MAX_ROUNDS {
        let changes = decisions(node);
        if changes.is_empty() || !commit_all(node, changes).await {
            return;
        }
    }
}

fn decisions(node: &Node) -> Vec<Change> {
    let Some(term) = node.leads_in() else { return Vec::new() };
    let (applied, now) = (node.state(), node.now());
    let mut soft_state = node.soft_state();
    soft_state.lead(term, &applied.state, now);
    soft_state.can_fence = node.links.store.reach().is_proven();
    crate::policy::tick(&applied.state, &mut soft_state, now);
    let changes = decide(&applied.state, &soft_state, &node.policy, now);
    for change in &changes {
        // A report that arrives before the death is committed must not renew the lease.
        if let Change::ServerDead { server, incarnation } = change {
            soft_state.revoke_lease(*server, *incarnation, now);
        }
    }
    changes
}

/// Commits the changes in order. Returns whether all were committed.
async fn commit_all(node: &Node, changes: Vec<Change>) -> bool {
    for change in changes {
        match &change {
            Change::ServerStarted { server, incarnation, address, .. } => {
                tracing::info!(server = server.0, incarnation = incarnation.0, address, "tablet server started");
            }
            Change::ServerDead { server, incarnation } => {
                tracing::warn!(
                    server = server.0,
                    incarnation = incarnation.0,
                    "tablet server lease expired; its incarnation is declared dead"
                );
            }
            Change::Begin { procedure, why } | Change::BeginOnAnyWal { procedure, why } => {
                tracing::info!(procedure = %procedure.0, why, "starting procedure");
            }
            Change::GiveUp { procedure, error } => tracing::warn!(procedure = procedure.0, error, "procedure timed out"),
            Change::MaintenanceFailed { procedure, error } => {
                tracing::warn!(procedure = procedure.0, error, "flush, compaction or scrub failed")
            }
            Change::ExpireClaims(claims) => tracing::warn!(?claims, "claims expired; aborting their runs"),
            other => tracing::debug!(change = ?other, "cluster change"),
        }
        if let Err(e) = node.change(change).await {
            tracing::warn!(error = %e, "cluster change refused");
            return false;
        }
    }
    true
}
