//! Membership upkeep: completes interrupted changes, and removes departed masters.
//!
//! With `bootstrap`, a member has departed if its address is not in `masters` and it has stopped answering. Any voter asks the
//! leader for the removal, because the leader may still have the old list during a rolling restart.

use crate::bootstrap::{PeerState, probe_all};
use crate::raft::NodeId;
use crate::server::node::Node;
use common::{Error, Result};
use openraft::ChangeMembers;
use protocol::rpc::master::{Command, Reply};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// The delay between two rounds.
const UPKEEP_INTERVAL: Duration = Duration::from_millis(500);
/// How long an unlisted member must be unreachable before it is removed.
const REMOVAL_DELAY: Duration = Duration::from_secs(5);
/// The timeout for completing a membership change, which waits for a quorum.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Never returns.
pub(in crate::server) async fn run(node: Arc<Node>) {
    let mut unreachable_since = BTreeMap::new();
    let mut previous_joint: Option<u64> = None;
    loop {
        let joint = joint_configuration(&node);
        if joint.is_some() && joint == previous_joint {
            leave_joint_configuration(&node).await;
        }
        previous_joint = joint;
        if node.policy.bootstrap && super::address_and_vote(&node, node.id).1 {
            remove_departed(&node, &mut unreachable_since).await;
        }
        tokio::time::sleep(UPKEEP_INTERVAL).await;
    }
}

/// The log index of the membership, if this node leads a committed joint configuration.
fn joint_configuration(node: &Node) -> Option<u64> {
    let metrics = node.raft.metrics();
    let metrics = metrics.borrow();
    let stored = &metrics.membership_config;
    let is_joint = stored.membership().get_joint_config().len() > 1;
    let is_committed = metrics.last_applied >= *stored.log_id();
    stored.log_id().as_ref().map(|log| log.index).filter(|_| is_joint && is_committed && metrics.current_leader == Some(node.id))
}

/// openraft stays in a joint configuration if the leader or the caller ends between the two steps of a change.
async fn leave_joint_configuration(node: &Node) {
    let change = node.raft.change_membership(ChangeMembers::AddVoterIds(BTreeSet::new()), false);
    if matches!(tokio::time::timeout(CHANGE_TIMEOUT, change).await, Ok(Ok(_))) {
        tracing::info!("completed an interrupted membership change");
    }
}

async fn remove_departed(node: &Node, unreachable_since: &mut BTreeMap<NodeId, Instant>) {
    let absent = unlisted_and_unreachable(node).await;
    unreachable_since.retain(|id, _| absent.contains_key(id));
    if absent.is_empty() {
        node.departed_removed.store(true, Ordering::Release);
    }
    for (id, address) in absent {
        if unreachable_since.entry(id).or_insert_with(Instant::now).elapsed() < REMOVAL_DELAY {
            continue;
        }
        if let Err(e) = request_removal(node, id, &address).await {
            tracing::warn!(node = id, address, error = %e, "cannot remove a master that is not in `masters`; will retry");
        }
    }
}

async fn unlisted_and_unreachable(node: &Node) -> BTreeMap<NodeId, String> {
    let unlisted = unlisted_members(node);
    let addresses: Vec<String> = unlisted.values().cloned().collect();
    let states = probe_all(node.clients.net(), addresses).await;
    let is_member =
        |state: &PeerState| matches!(state, PeerState::Running(named) if named.as_ref().is_none_or(|id| id.as_str() == node.cluster));
    unlisted.into_iter().zip(states).filter(|(_, (_, state))| !is_member(state)).map(|(member, _)| member).collect()
}

fn unlisted_members(node: &Node) -> BTreeMap<NodeId, String> {
    let metrics = node.raft.metrics();
    let metrics = metrics.borrow();
    let others = metrics.membership_config.nodes().filter(|(id, _)| **id != node.id);
    others.filter(|(_, at)| !node.policy.masters.contains(&at.addr)).map(|(id, at)| (*id, at.addr.clone())).collect()
}

/// Listing the members first proves that the leader has a quorum, and that this node's view of the member is current.
async fn request_removal(node: &Node, id: NodeId, address: &str) -> Result<()> {
    let leader = node.leader_address().ok_or_else(|| Error::unavailable("no master leader is elected"))?;
    let Reply::Masters { nodes } = node.clients.submit(&leader, &Command::ListMasters).await? else {
        return Err(Error::internal("unexpected reply to a request for the list of masters"));
    };
    let is_voter = nodes.iter().any(|member| member.node == node.id && member.votes);
    if is_voter && nodes.iter().any(|member| member.node == id && member.address == address) {
        node.clients.submit(&leader, &Command::RemoveMaster { node: id }).await?;
        tracing::info!(node = id, address, "removed a master that has stopped and is not in `masters`");
    }
    Ok(())
}
