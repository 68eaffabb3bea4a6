//! Leader fitness: probes the other masters and the object store, and keeps leadership with a master that can perform it.
//!
//! - A leader without a quorum steps down (Raft's CheckQuorum). Its heartbeats would keep its remaining followers from voting.
//! - A master without a quorum starts no election, which would only disturb those of the others.
//! - A leader that others cannot call, or that lacks the store, transfers leadership to a master without that fault.

use crate::raft::Group;
use crate::server::node::{Node, stopped};
use protocol::links::StoreHints;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// A peer that has answered a Raft RPC within this time counts towards the quorum, whatever the probes say.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);
/// The least time between two transfers by one master.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(20);
/// Before a transfer, the time for commands in flight. They may be waiting for the broken link.
const COMMANDS_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs until the master stops.
pub(in crate::server) async fn run(node: Arc<Node>, has_remote_store: bool) {
    let (mut stop, name) = (node.stop.clone(), format!("master-{}", node.id));
    let is_suspect = || node.links.suspects_store() || (node.leads_in().is_some() && node.soft_state().suspects_store());
    let hints = || StoreHints { is_suspect: is_suspect(), progress: 0 };
    tokio::select! {
        () = stopped(&mut stop) => {}
        () = node.links.store.run(&node.store, &name, hints), if has_remote_store => {}
        () = repeat(&node) => {}
    }
}

async fn repeat(node: &Node) {
    let (mut had_quorum, mut next_transfer) = (true, Instant::now());
    loop {
        let (began, group) = (Instant::now(), node.control.group());
        probe(node, &group).await;
        let responds = |id| node.responses.silence(id).is_some_and(|silence| silence < QUORUM_TIMEOUT);
        let has_quorum = group.is_quorum(|id| !node.links.is_lost(id) || responds(id));
        if std::mem::replace(&mut had_quorum, has_quorum) != has_quorum {
            node.raft.runtime_config().elect(has_quorum);
        }
        match (node.leads_in(), node.links.unfit()) {
            (Some(term), _) if !has_quorum => {
                tracing::warn!(term, "this master reaches no quorum, and stops leading");
                node.control.step_down(term).await;
            }
            (Some(_), Some(unfit)) if began >= next_transfer => {
                next_transfer = began + TRANSFER_INTERVAL;
                let _exclusive = timeout(COMMANDS_TIMEOUT, node.transfer_gate.write()).await;
                let leader = node.control.transfer_leadership(&unfit.successors).await;
                tracing::warn!(leader, "this master {}, and has given up leadership", unfit.problem);
            }
            _ => {}
        }
        sleep_until(began + ROUND_INTERVAL).await;
    }
}

async fn probe(node: &Node, group: &Group) {
    let results = node.control.probe(&node.links).await;
    for (id, _, report) in &results {
        if let Some(wall) = report.as_ref().and_then(|report| report.wall) {
            node.cluster_clock.record(group.name(*id), wall);
        }
    }
    node.cluster_clock.update();
    node.links.record(group, results);
}
