use super::connections::Connections;
use super::network::Peers;
use super::{Applied, Disk, LogStore, Machine, PeerResponses, Raft, disk, keep_alive, log};
use common::time::Timing;
use common::{Error, Result};
use openraft::{BasicNode, Config, SnapshotPolicy};
use protocol::rpc::net::SharedNet;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A master node. Its id lies on its volume; an empty volume never gets an id that was used.
pub type NodeId = u64;

/// Entries between snapshots. Replaying this many at startup takes well under a second.
const ENTRIES_PER_SNAPSHOT: u64 = 2_000;
/// Bytes of a snapshot in one RPC.
const SNAPSHOT_CHUNK_BYTES: u64 = 1 << 20;
/// Time for one chunk; the last one includes decoding and storing the whole state. A timeout restarts the transfer.
const SNAPSHOT_CHUNK_TIMEOUT_MS: u64 = 60_000;
/// A single node elects itself well within this time.
const SELF_ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// A node that runs, as voter, as learner or not yet in the group.
#[derive(Clone)]
pub struct Started {
    /// Raft itself.
    pub raft: Raft,
    /// Its state machine.
    pub machine: Machine,
    /// Whether it is the group's only voter; then it leads and has applied all that was committed.
    pub alone: bool,
    /// When each peer last responded to it.
    pub responses: PeerResponses,
}

/// Whether this disk's node has ever taken part in a cluster.
///
/// # Errors
/// `Corrupt`.
pub(crate) fn has_history(disk: &Disk) -> Result<bool> {
    Ok(disk.get(log::VOTE)?.is_some())
}

/// Puts a state on an empty disk, to be gone on from by the one node of its group; with it these values, all or none.
///
/// # Errors
/// `Unavailable` if the disk cannot be written, `Internal`.
pub(crate) fn begin_with(disk: &Disk, state: &Applied, values: &[(&str, &[u8])]) -> Result<()> {
    let last = state.last.ok_or_else(|| Error::internal("the initial state has no log id"))?;
    let (snapshot, log) = (state.encode()?, log::beginning(&last)?);
    let log = log.iter().map(|(key, value)| (*key, value.as_slice()));
    let all: Vec<_> = [(disk::SNAPSHOT, snapshot.as_slice())].into_iter().chain(log).chain(values.iter().copied()).collect();
    disk.put(&all)
}

/// Starts the node. `bootstrap_address` makes a node that has no history the group's first voter, reached at that address.
///
/// # Errors
/// `Corrupt` for a damaged file, `Unavailable` if a node that is alone does not come to lead.
pub async fn start(disk: &Disk, id: NodeId, bootstrap_address: Option<&str>, net: SharedNet) -> Result<Started> {
    let machine = Machine::open(disk.clone())?;
    let failed = |e: &dyn std::fmt::Display| Error::unavailable(format!("Raft node {id} does not start: {e}"));
    let timing = Timing::current();
    let election_timeout = timing.election_timeout.as_millis() as u64;
    let config = Config {
        cluster_name: "stele".into(),
        heartbeat_interval: timing.raft_heartbeat().as_millis() as u64,
        election_timeout_min: election_timeout,
        election_timeout_max: 2 * election_timeout,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(ENTRIES_PER_SNAPSHOT),
        snapshot_max_chunk_size: SNAPSHOT_CHUNK_BYTES,
        install_snapshot_timeout: SNAPSHOT_CHUNK_TIMEOUT_MS,
        ..Config::default()
    };
    let config = Arc::new(config.validate().map_err(|e| failed(&e))?);
    let log = LogStore::new(disk.clone()).purging_behind(machine.durable_index());
    let connections = Connections::new(net);
    let responses = connections.responses.clone();
    let raft = Raft::new(id, config, Peers::new(connections.clone()), log, machine.clone()).await.map_err(|e| failed(&e))?;
    tokio::spawn(keep_alive::run(raft.metrics(), connections));
    if let Some(address) = bootstrap_address
        && !raft.is_initialized().await.map_err(|e| failed(&e))?
    {
        let members = BTreeMap::from([(id, BasicNode::new(address))]);
        raft.initialize(members).await.map_err(|e| failed(&e))?;
    }
    let voters = raft.with_raft_state(|state| state.membership_state.effective().voter_ids().collect::<Vec<NodeId>>());
    let alone = voters.await.map_err(|e| failed(&e))? == [id];
    if alone {
        raft.wait(Some(SELF_ELECTION_TIMEOUT + timing.election_timeout)).current_leader(id, "start").await.map_err(|e| failed(&e))?;
        // Everything committed before is applied before anyone is served.
        raft.ensure_linearizable().await.map_err(|e| failed(&e))?;
    }
    Ok(Started { raft, machine, alone, responses })
}
