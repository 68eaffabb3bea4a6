//! Transport of WAL replication: one gRPC connection to each peer, which nothing else uses.

use common::ids::ServerId;
use common::{Result, limits};
use parking_lot::Mutex;
use protocol::rpc::master::wal::WalPeer;
use protocol::rpc::net::SharedNet;
use protocol::rpc::tablets_service::tablets_client::TabletsClient;
use protocol::rpc::{Frame, channel};
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::replicated::{Peer, ReplicaRequest, ReplicaTransport, Replicas};
use tonic::transport::Channel;

#[derive(Debug)]
pub(super) struct RpcTransport {
    net: SharedNet,
    server: ServerId,
    local: Arc<Replicas>,
    /// By address. A call takes its connection out, and returns it after a success, so a connection that hangs is not used again.
    channels: Mutex<BTreeMap<String, Channel>>,
}

impl RpcTransport {
    pub(super) fn new(net: SharedNet, server: ServerId, local: Arc<Replicas>) -> Self {
        Self { net, server, local, channels: Mutex::default() }
    }

    /// Closes the connections to all other servers.
    pub(super) fn keep_only(&self, peers: &[WalPeer]) {
        self.channels.lock().retain(|address, _| peers.iter().any(|peer| peer.address == *address));
    }
}

#[async_trait::async_trait]
impl ReplicaTransport for RpcTransport {
    async fn call(&self, peer: &Peer, request: ReplicaRequest) -> Result<()> {
        if peer.server == self.server {
            return self.local.handle(request).await;
        }
        let known = self.channels.lock().remove(&peer.address);
        let channel = known.map_or_else(|| channel::lazy(&self.net, &peer.address), Ok)?;
        let mut client = TabletsClient::new(channel.clone()).max_encoding_message_size(limits::MAX_RPC_MESSAGE_BYTES);
        client.replicate(Frame { record: request.encode()? }).await?;
        self.channels.lock().insert(peer.address.clone(), channel);
        Ok(())
    }
}
