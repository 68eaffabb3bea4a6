//! Heartbeats that do not wait for openraft, so that a busy leader keeps its followers.
//!
//! openraft's own heartbeats stop in three cases:
//!
//! - Its core waits for each sync of the leader's log, and sends nothing meanwhile.
//! - A replication stream sends nothing else while it reads a large entry, or transfers a snapshot.
//! - It cancels each append after one heartbeat interval. On a busy machine, that can be before the request has left.
//!
//! These heartbeats carry only the leader's vote. They commit nothing and confirm no leadership, so they can only delay an election.

use super::connections::Connections;
use super::transfer::Append;
use super::transport::{Call, Transport};
use common::time::Timing;
use openraft::error::RaftError;
use openraft::raft::AppendEntriesResponse;
use openraft::{BasicNode, RaftMetrics, ServerState, Vote};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// A leader whose core is blocked for this many election timeouts falls silent, so that a hung disk still causes an election.
const MAX_STALL_TIMEOUTS: u32 = 10;
/// A heartbeat is useful for as long as a follower waits for its leader: this many election timeouts.
const DELIVERY_TIMEOUTS: u32 = 3;

type Metrics = RaftMetrics<u64, BasicNode>;

/// Runs until Raft stops. The core reports its `metrics` at every tick, unless it is blocked.
pub(super) async fn run(mut metrics: watch::Receiver<Metrics>, connections: Connections) {
    let election_timeout = Timing::current().election_timeout;
    let interval = election_timeout / 2;
    let (mut reported_at, mut in_flight) = (Instant::now(), JoinSet::new());
    loop {
        sleep(interval).await;
        while in_flight.try_join_next().is_some() {}
        match metrics.has_changed() {
            Ok(true) => reported_at = Instant::now(),
            Ok(false) => {}
            Err(_) => return,
        }
        let Some((vote, followers)) = leadership(&metrics.borrow_and_update()) else { continue };
        if reported_at.elapsed() > election_timeout * MAX_STALL_TIMEOUTS {
            continue;
        }
        for (id, address) in followers {
            if connections.responses.silence(id).is_none_or(|silence| silence >= interval) {
                in_flight.spawn(heartbeat(Transport { id, address, connections: connections.clone() }, vote));
            }
        }
    }
}

/// The ids and addresses of members.
type Members = Vec<(u64, String)>;

/// The vote of this node and the addresses of the other members, if it leads.
fn leadership(metrics: &Metrics) -> Option<(Vote<u64>, Members)> {
    let leads = metrics.state == ServerState::Leader && metrics.vote.is_committed() && metrics.vote.leader_id().node_id == metrics.id;
    let others = metrics.membership_config.nodes().filter(|(id, _)| **id != metrics.id);
    leads.then(|| (metrics.vote, others.map(|(id, node)| (*id, node.addr.clone())).collect()))
}

async fn heartbeat(transport: Transport, vote: Vote<u64>) {
    let deadline = Timing::current().election_timeout * DELIVERY_TIMEOUTS;
    let empty = transport.encode(&Append { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None });
    // openraft's own appends report failures and higher votes.
    let _ = timeout(deadline, transport.send::<AppendEntriesResponse<u64>, RaftError<u64>>(Call::Append, empty, deadline)).await;
}
