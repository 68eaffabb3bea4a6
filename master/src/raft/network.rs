//! openraft's network interface. An append may outlast the heartbeat interval, after which openraft cancels it.

use super::TypeConfig;
use super::connections::Connections;
use super::transfer::{Append, Appended, Transfer};
use super::transport::{Call, Failure, Transport};
use openraft::BasicNode;
use openraft::error::{InstallSnapshotError, RaftError};
use openraft::network::{RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest, VoteResponse};
use std::time::Duration;

/// Reaches every node by the address that the membership has of it.
#[derive(Clone, Debug)]
pub(super) struct Peers {
    connections: Connections,
}

/// The way to one node. openraft creates one for each replication stream, vote and leadership confirmation.
#[derive(Debug)]
pub(super) struct Peer {
    transport: Transport,
    /// The append whose response is outstanding.
    transfer: Option<Transfer>,
}

impl Peers {
    pub(super) fn new(connections: Connections) -> Self {
        Self { connections }
    }
}

impl RaftNetworkFactory<TypeConfig> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Peer {
        Peer { transport: Transport { id: target, address: node.addr.clone(), connections: self.connections.clone() }, transfer: None }
    }
}

impl RaftNetwork<TypeConfig> for Peer {
    async fn append_entries(&mut self, request: Append, option: RPCOption) -> Appended {
        if request.entries.is_empty() {
            return heartbeat(&self.transport, &request, option.hard_ttl()).await;
        }
        let empty = Append { entries: Vec::new(), ..request };
        self.transfer.take_if(|transfer| !transfer.is_prefix_of(&request));
        let resumed = self.transfer.is_some();
        let transfer = self.transfer.get_or_insert_with(|| Transfer::start(self.transport.clone(), request));
        let response = tokio::select! {
            biased;
            response = transfer.response() => response,
            pending = report_pending(&self.transport, &empty, option.hard_ttl()) => return Ok(pending),
        };
        self.transfer = None;
        match response {
            // The follower may have installed a snapshot since it reported the conflict.
            Ok(AppendEntriesResponse::Conflict) if resumed => probe(&self.transport, &empty, option.hard_ttl()).await,
            response => response,
        }
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, Failure<RaftError<u64, InstallSnapshotError>>> {
        self.transport.send(Call::Snapshot, self.transport.encode(&request), option.hard_ttl()).await
    }

    async fn vote(&mut self, request: VoteRequest<u64>, option: RPCOption) -> Result<VoteResponse<u64>, Failure> {
        self.transport.send(Call::Vote, self.transport.encode(&request), option.hard_ttl()).await
    }
}

#[expect(clippy::result_large_err, reason = "openraft defines the error type")]
async fn heartbeat(transport: &Transport, empty: &Append, timeout: Duration) -> Appended {
    transport.send(Call::Append, transport.encode(empty), timeout).await
}

/// Sends a heartbeat in place of an append. A success covers no new entries.
#[expect(clippy::result_large_err, reason = "openraft defines the error type")]
async fn probe(transport: &Transport, empty: &Append, timeout: Duration) -> Appended {
    match heartbeat(transport, empty, timeout).await? {
        AppendEntriesResponse::Success => Ok(AppendEntriesResponse::PartialSuccess(empty.prev_log_id)),
        other => Ok(other),
    }
}

/// Probes the follower after half of `timeout`. Never returns if the probe fails: the transfer reports its own outcome.
async fn report_pending(transport: &Transport, empty: &Append, timeout: Duration) -> AppendEntriesResponse<u64> {
    tokio::time::sleep(timeout / 2).await;
    match probe(transport, empty, timeout).await {
        // openraft does not accept progress without a log id.
        Ok(AppendEntriesResponse::PartialSuccess(None)) | Err(_) => std::future::pending().await,
        Ok(response) => response,
    }
}
