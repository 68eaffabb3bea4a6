//! Connections to the other masters, shared by replication, votes and leadership confirmation.

use super::responses::PeerResponses;
use common::Result;
use common::limits::MAX_RPC_MESSAGE_BYTES;
use parking_lot::{Mutex, MutexGuard};
use protocol::rpc::channel;
use protocol::rpc::net::SharedNet;
use protocol::rpc::raft_service::raft_client::RaftClient;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::transport::Channel;

/// A control connection is replaced once requests have gone unanswered for this long. It exceeds the connect timeout. Keep-alive
/// pings would detect a dead connection only after 10 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1500);
/// A connection that was not used for this long is closed: its master has moved, left or lost its role.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// Each peer has two connections, so that heartbeats never queue behind a large message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// Heartbeats, votes and small appends.
    Control,
    /// Large appends and snapshots.
    Bulk,
}

#[derive(Debug)]
struct Connection {
    channel: Channel,
    last_used: Instant,
    /// When the first request since the last response was sent.
    waiting_since: Option<Instant>,
}

/// A connection pool by address and lane. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct Connections {
    pub(super) net: SharedNet,
    /// Never held across an await.
    open: Arc<Mutex<BTreeMap<(String, Lane), Connection>>>,
    /// The last response of each peer on these connections.
    pub(super) responses: PeerResponses,
}

impl Connections {
    pub(super) fn new(net: SharedNet) -> Self {
        Self { net, open: Arc::default(), responses: PeerResponses::default() }
    }

    /// A client for one request. The caller reports a response with [`Self::record_response`].
    ///
    /// # Errors
    /// `InvalidArgument` for a malformed address.
    pub(super) fn client(&self, address: &str, lane: Lane) -> Result<RaftClient<Channel>> {
        let (now, key) = (Instant::now(), (address.to_owned(), lane));
        let mut open = self.lock();
        open.retain(|(_, lane), connection| connection.is_usable(*lane, now));
        let (channel, waiting_since) = match open.remove(&key) {
            Some(connection) => (connection.channel, connection.waiting_since),
            None => (channel::lazy(&self.net, address)?, None),
        };
        open.insert(key, Connection { channel: channel.clone(), last_used: now, waiting_since: waiting_since.or(Some(now)) });
        Ok(RaftClient::new(channel).max_decoding_message_size(MAX_RPC_MESSAGE_BYTES).max_encoding_message_size(MAX_RPC_MESSAGE_BYTES))
    }

    /// Records that the connection works.
    pub(super) fn record_response(&self, address: &str, lane: Lane) {
        if let Some(connection) = self.lock().get_mut(&(address.to_owned(), lane)) {
            connection.waiting_since = None;
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(String, Lane), Connection>> {
        self.open.lock()
    }
}

impl Connection {
    fn is_usable(&self, lane: Lane, now: Instant) -> bool {
        let silent = lane == Lane::Control && self.waiting_since.is_some_and(|since| now - since > RESPONSE_TIMEOUT);
        !silent && now - self.last_used < IDLE_TIMEOUT
    }
}
