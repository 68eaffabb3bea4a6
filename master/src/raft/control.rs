//! Raft extensions that openraft lacks: leadership transfer, stepping down, link probes, and the log format that each member can read.
//!
//! An openraft follower rejects votes for one election timeout after it last heard its leader. A transfer therefore has three steps:
//!
//! 1. The leader waits until a follower has its whole log.
//! 2. The leader moves itself and all voters to the next term, which has no leader. That ends their leader leases.
//! 3. The leader tells the most up-to-date follower to start an election (Raft's `TimeoutNow`).
//!
//! Step 2 grants no vote and changes no log.

use super::connections::Connections;
use super::links::{Group, LinkReport, PeerLinks};
use super::transfer::Append;
use super::transport::{Call, Transport};
use super::{NodeId, Raft};
use futures::future::join_all;
use openraft::error::RaftError;
use openraft::raft::AppendEntriesResponse;
use openraft::{BasicNode, CommittedLeaderId, LogId, RaftMetrics, Vote};
use protocol::links::Contact;
use protocol::rpc::net::SharedNet;
use protocol::rpc::peer_probe::probe_peer;
use std::cmp::Reverse;
use std::time::Duration;
use tokio::time::timeout;

/// The newest log format that this release reads. Format 2 adds audits, flushes and forgotten servers.
/// Format 3 adds replicated records and erasure. Format 4 adds the commands and table settings of the Bigtable admin API.
/// Format 5 adds metrics tables. Format 6 adds undo records, grace periods and delta state. Format 7 adds cuts and batches.
pub(crate) const LOG_FORMAT: u32 = 7;
/// Node ids start at 1, so a vote for this id elects no node.
const NO_NODE: NodeId = 0;
/// A log index that no node has.
const ABSENT_INDEX: u64 = u64::MAX / 2;
/// How long a transfer waits for a follower to have the whole log.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of one RPC of a transfer. It is below the shortest election timeout.
const TRANSFER_RPC_TIMEOUT: Duration = Duration::from_millis(400);
/// How long a transfer waits for the new leader. The old leader must keep running, because its vote may be needed.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of one request for a member's log format.
const FORMAT_TIMEOUT: Duration = Duration::from_secs(1);

type Metrics = RaftMetrics<NodeId, BasicNode>;

/// Sends the control RPCs of one node.
pub(crate) struct PeerControl {
    raft: Raft,
    connections: Connections,
}

impl PeerControl {
    pub(crate) fn new(raft: Raft, net: SharedNet) -> Self {
        Self { raft, connections: Connections::new(net) }
    }

    /// Whether another node could lead.
    pub(crate) fn has_other_voters(&self) -> bool {
        !followers(&self.metrics()).is_empty()
    }

    /// The address of a member that answers, and cannot read log format `needed`.
    pub(crate) async fn member_below(&self, needed: u32) -> Option<String> {
        let metrics = self.metrics();
        let transports = self.transports(&metrics, &other_members(&metrics));
        let requests: Vec<_> = transports.iter().map(|transport| timeout(FORMAT_TIMEOUT, transport.log_format())).collect();
        let answers = join_all(requests).await;
        let is_below = |answer: &Result<Option<u32>, _>| matches!(answer, Ok(Some(format)) if *format < needed);
        transports.into_iter().zip(answers).find(|(_, answer)| is_below(answer)).map(|(transport, _)| transport.address)
    }

    /// The current membership.
    pub(crate) fn group(&self) -> Group {
        let metrics = self.metrics();
        let members = metrics.membership_config.membership();
        let addresses = members.nodes().map(|(id, node)| (*id, node.addr.clone())).collect();
        Group { own: metrics.id, addresses, voters: members.get_joint_config().clone() }
    }

    /// Probes all other members once.
    pub(crate) async fn probe(&self, links: &PeerLinks) -> Vec<(NodeId, Contact, Option<LinkReport>)> {
        let metrics = self.metrics();
        let probe = |peer: Transport| async move {
            let (contact, report) = probe_peer(&self.connections.net, &peer.address, links.is_suspect(peer.id), peer.links()).await;
            (peer.id, contact, report)
        };
        let probes: Vec<_> = self.transports(&metrics, &other_members(&metrics)).into_iter().map(probe).collect();
        join_all(probes).await
    }

    /// Ends this node's leadership of `term`, and so its heartbeats.
    pub(crate) async fn step_down(&self, term: u64) {
        // It fails only if Raft has stopped.
        let _ = self.raft.append_entries(leaderless_term(term + 1)).await;
    }

    /// Gives up leadership, in favour of one of `successors` unless that is empty. Returns the new leader, or `None` if none is
    /// elected in time.
    pub(crate) async fn transfer_leadership(&self, successors: &[NodeId]) -> Option<NodeId> {
        let mut changes = self.raft.metrics();
        let is_wanted = |id: &NodeId| successors.is_empty() || successors.contains(id);
        let caught_up = |m: &Metrics| followers(m).into_iter().find(is_wanted).is_none_or(|id| matched(m, id) >= m.last_log_index);
        let _ = timeout(CATCH_UP_TIMEOUT, changes.wait_for(caught_up)).await;
        let metrics = self.metrics();
        let own = metrics.id;
        if metrics.current_leader == Some(own) {
            self.start_election(&metrics, is_wanted).await;
        }
        let _ = timeout(ELECTION_TIMEOUT, changes.wait_for(|m| m.current_leader.is_some_and(|leader| leader != own))).await;
        self.metrics().current_leader.filter(|leader| *leader != own)
    }

    async fn start_election(&self, metrics: &Metrics, is_wanted: impl Fn(&NodeId) -> bool) {
        let term = metrics.current_term + 1;
        if self.raft.append_entries(leaderless_term(term)).await.is_err() {
            return;
        }
        let transports = self.transports(metrics, &followers(metrics));
        let requests: Vec<_> = transports.iter().map(|transport| end_leader_lease(transport, term)).collect();
        let answered = join_all(requests).await;
        for (transport, answered) in transports.iter().zip(answered) {
            if answered && is_wanted(&transport.id) && elect(transport).await {
                return;
            }
        }
    }

    fn metrics(&self) -> Metrics {
        let metrics = self.raft.metrics();
        Metrics::clone(&metrics.borrow())
    }

    fn transports(&self, metrics: &Metrics, ids: &[NodeId]) -> Vec<Transport> {
        let members = metrics.membership_config.membership();
        let transport =
            |id: &NodeId| Some(Transport { id: *id, address: members.get_node(id)?.addr.clone(), connections: self.connections.clone() });
        ids.iter().filter_map(transport).collect()
    }
}

/// Whether node `id` answers at `address`.
pub(crate) async fn is_running(net: &SharedNet, id: NodeId, address: &str) -> bool {
    let transport = Transport { id, address: address.to_owned(), connections: Connections::new(net.clone()) };
    transport.log_format().await.is_some()
}

fn other_members(metrics: &Metrics) -> Vec<NodeId> {
    metrics.membership_config.nodes().map(|(id, _)| *id).filter(|id| *id != metrics.id).collect()
}

/// The other voters, the most up-to-date one first.
fn followers(metrics: &Metrics) -> Vec<NodeId> {
    let mut voters: Vec<NodeId> = metrics.membership_config.voter_ids().filter(|id| *id != metrics.id).collect();
    voters.sort_by_key(|id| Reverse(matched(metrics, *id)));
    voters
}

fn matched(metrics: &Metrics, id: NodeId) -> Option<u64> {
    metrics.replication.as_ref()?.get(&id).copied().flatten().map(|log| log.index)
}

/// An append that only moves its receiver to `term`. openraft takes the vote first. It then reports a conflict at the absent log
/// index, before it reaches the code that requires an elected leader.
fn leaderless_term(term: u64) -> Append {
    let absent = LogId::new(CommittedLeaderId::new(term, NO_NODE), ABSENT_INDEX);
    Append { vote: Vote::new(term, NO_NODE), prev_log_id: Some(absent), entries: Vec::new(), leader_commit: None }
}

/// Returns whether the follower has answered.
async fn end_leader_lease(transport: &Transport, term: u64) -> bool {
    let message = transport.encode(&leaderless_term(term));
    let call = transport.send::<AppendEntriesResponse<NodeId>, RaftError<NodeId>>(Call::Append, message, TRANSFER_RPC_TIMEOUT);
    matches!(timeout(TRANSFER_RPC_TIMEOUT, call).await, Ok(Ok(_)))
}

/// Returns whether the follower has started an election.
async fn elect(transport: &Transport) -> bool {
    let call = transport.send::<(), RaftError<NodeId>>(Call::Elect, transport.encode(&()), TRANSFER_RPC_TIMEOUT);
    matches!(timeout(TRANSFER_RPC_TIMEOUT, call).await, Ok(Ok(())))
}
