//! Raft membership changes: assigns node ids, and adds and removes members. `upkeep` makes the changes that no command asks for.

pub(super) mod fitness;
pub(super) mod upkeep;

use super::node::Node;
use crate::raft::NodeId;
use common::{Error, Result};
use openraft::error::{ClientWriteError, RaftError};
use openraft::{BasicNode, ChangeMembers};
use protocol::rpc::master::{Command, MasterNode, Reply};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a new node may take to receive the log or a snapshot.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(20);
/// A voter that has not answered the leader for longer does not count towards a quorum.
const MAX_VOTER_SILENCE: Duration = Duration::from_secs(2);

type Failure = RaftError<NodeId, ClientWriteError<NodeId, BasicNode>>;

/// A number that no node ever had: the index of the entry that asks for it.
///
/// # Errors
/// `FailedPrecondition` for a node of another cluster; `Unavailable`.
pub(super) async fn number(node: &Node, cluster: String) -> Result<Reply> {
    if cluster != node.cluster {
        return Err(Error::refused(format!(
            "this master belongs to cluster {}, not {cluster}: correct `masters` or `store`",
            node.cluster
        )));
    }
    let (index, _) = node.propose(crate::entry::Operation::Command(common::envelope::AsJson(Command::NewMaster { cluster }))).await?;
    Ok(Reply::NewMaster { node: index })
}

/// Lets a node catch up, then vote. A member that has moved gets its new address.
///
/// Another member at this address has lost its data folder. It is removed before the new node becomes a voter. In the opposite
/// order, a second loss of the folder between the two steps would leave two of four voters, and no quorum.
///
/// # Errors
/// `Unavailable` if it cannot be reached, or while another change of the group is under way.
pub(super) async fn join(node: &Node, id: NodeId, address: String) -> Result<Reply> {
    let (known, votes) = address_and_vote(node, id);
    if known.as_ref() != Some(&address) {
        let at = BasicNode::new(&address);
        let change = match known {
            // Its number is its own for ever, so another address is the same node elsewhere.
            Some(_) => ChangeMembers::SetNodes(BTreeMap::from([(id, at)])),
            None => ChangeMembers::AddNodes(BTreeMap::from([(id, at)])),
        };
        node.raft.change_membership(change, true).await.map_err(|e| failed(id, &e))?;
    }
    if !votes {
        // This also proves that the new node is the one that answers at the address.
        caught_up(node, id).await?;
    }
    for replaced in others_at(node, id, &address) {
        tracing::info!(node = id, replaced, address, "a new master replaced one that lost its data folder");
        remove(node, replaced).await?;
    }
    if !votes {
        node.raft.change_membership(ChangeMembers::AddVoterIds(BTreeSet::from([id])), true).await.map_err(|e| failed(id, &e))?;
        tracing::info!(node = id, address, "a master has joined");
    }
    Ok(Reply::Done { catalog: node.state().state.version })
}

/// Takes a node out.
///
/// # Errors
/// `NotFound`; `FailedPrecondition` if the other voters would have no quorum; `Unavailable`.
pub(super) async fn remove(node: &Node, id: NodeId) -> Result<Reply> {
    let (known, votes) = address_and_vote(node, id);
    if known.is_none() {
        return Err(Error::not_found(format!("the group has no master node {id}")));
    }
    if votes {
        check_remaining_voters(node, id)?;
        node.raft.change_membership(ChangeMembers::RemoveVoters(BTreeSet::from([id])), false).await.map_err(|e| failed(id, &e))?;
    } else {
        node.raft.change_membership(ChangeMembers::RemoveNodes(BTreeSet::from([id])), false).await.map_err(|e| failed(id, &e))?;
    }
    tracing::info!(node = id, "a master was removed");
    Ok(Reply::Done { catalog: node.state().state.version })
}

/// Refuses to remove a voter unless a majority of the others is answering. Raft would otherwise commit nothing more.
pub(super) fn check_remaining_voters(node: &Node, id: NodeId) -> Result<()> {
    let others: Vec<NodeId> =
        node.raft.metrics().borrow().membership_config.membership().voter_ids().filter(|voter| *voter != id).collect();
    if others.is_empty() {
        return Err(Error::refused(format!("master node {id} is the only voter: add another master first")));
    }
    let is_silent =
        |voter: &&NodeId| **voter != node.id && node.responses.silence(**voter).is_none_or(|silence| silence > MAX_VOTER_SILENCE);
    let silent: Vec<String> = others.iter().filter(is_silent).map(ToString::to_string).collect();
    if (others.len() - silent.len()) * 2 > others.len() {
        return Ok(());
    }
    Err(Error::refused(format!(
        "without master node {id} the masters would have no quorum, because node {} does not answer: start or remove that one first",
        silent.join(" and node ")
    )))
}

/// The nodes as this one, which should lead, knows them.
pub(super) fn list(node: &Node) -> Reply {
    let metrics = node.raft.metrics();
    let metrics = metrics.borrow();
    let members = metrics.membership_config.membership();
    let voters: BTreeSet<NodeId> = members.voter_ids().collect();
    let matched = |id: &NodeId| {
        let log = metrics.replication.as_ref().and_then(|r| r.get(id).copied().flatten());
        log.map_or(0, |log| log.index)
    };
    let nodes = members.nodes().map(|(id, at)| MasterNode {
        node: *id,
        address: at.addr.clone(),
        votes: voters.contains(id),
        leads: metrics.current_leader == Some(*id),
        matched: matched(id),
        term: metrics.current_term,
        lag: if *id == node.id { 0 } else { metrics.last_log_index.unwrap_or(0).saturating_sub(matched(id)) },
        silent_ms: if *id == node.id { Some(0) } else { node.responses.silence(*id).map(|silence| silence.as_millis() as u64) },
        resources: node.telemetry.master_resources(*id),
    });
    Reply::Masters { nodes: nodes.collect() }
}

/// A node's address, if it is a member, and whether it is a voter.
pub(super) fn address_and_vote(node: &Node, id: NodeId) -> (Option<String>, bool) {
    let metrics = node.raft.metrics();
    let metrics = metrics.borrow();
    let members = metrics.membership_config.membership();
    (members.get_node(&id).map(|at| at.addr.clone()), members.voter_ids().any(|voter| voter == id))
}

/// Whether this node votes in every part of the membership, which has two parts while it changes.
pub(super) fn is_full_voter(node: &Node) -> bool {
    let metrics = node.raft.metrics();
    let metrics = metrics.borrow();
    let parts = metrics.membership_config.membership().get_joint_config();
    !parts.is_empty() && parts.iter().all(|voters| voters.contains(&node.id))
}

/// Other members at this address.
pub(super) fn others_at(node: &Node, id: NodeId, address: &str) -> BTreeSet<NodeId> {
    let metrics = node.raft.metrics();
    let metrics = metrics.borrow();
    let members = metrics.membership_config.membership();
    members.nodes().filter(|(other, at)| **other != id && **other != node.id && at.addr == address).map(|(other, _)| *other).collect()
}

/// Waits until a learner has what was committed when this began: as a voter it must not hold up the others.
async fn caught_up(node: &Node, id: NodeId) -> Result<()> {
    let committed = node.raft.metrics().borrow().last_applied.map_or(0, |log| log.index);
    let own = Some(node.id);
    let has = move |m: &openraft::RaftMetrics<NodeId, BasicNode>| {
        let matched = m.replication.as_ref().and_then(|r| r.get(&id).copied().flatten());
        matched.is_some_and(|log| log.index >= committed) || m.current_leader != own
    };
    let mut metrics = node.raft.metrics();
    let waited = tokio::time::timeout(CATCH_UP_TIMEOUT, metrics.wait_for(has)).await.map(|waited| waited.map(drop));
    match waited {
        Ok(Ok(())) => node.check_leads(),
        _ => Err(Error::unavailable(format!(
            "master node {id} has not caught up within {} s: check its address",
            CATCH_UP_TIMEOUT.as_secs()
        ))),
    }
}

fn failed(id: NodeId, e: &Failure) -> Error {
    Error::unavailable(format!("cannot change the Raft membership for node {id}: {e}"))
}
