//! Connection pool for `stele.v1.Master` on the other masters: returns a client for an address, and connects lazily.

use common::Result;
use common::limits::MAX_RPC_MESSAGE_BYTES;
use parking_lot::Mutex;
use protocol::rpc::channel;
use protocol::rpc::master_service::master_client::MasterClient;
use protocol::rpc::net::SharedNet;
use std::collections::HashMap;
use tonic::transport::Channel;

/// Connections to the other masters.
#[derive(Debug)]
pub(super) struct MasterClients {
    net: SharedNet,
    /// By address. A plain lock, held for a look-up only.
    open: Mutex<HashMap<String, Channel>>,
}

impl MasterClients {
    pub(super) fn new(net: SharedNet) -> Self {
        Self { net, open: Mutex::default() }
    }

    /// A client of the master at `address`.
    ///
    /// # Errors
    /// `InvalidArgument` if that is no address.
    pub(super) fn at(&self, address: &str) -> Result<MasterClient<Channel>> {
        let mut open = self.open.lock();
        let channel = match open.get(address) {
            Some(channel) => channel.clone(),
            None => open.entry(address.to_owned()).or_insert(channel::lazy(&self.net, address)?).clone(),
        };
        Ok(MasterClient::new(channel).max_decoding_message_size(MAX_RPC_MESSAGE_BYTES).max_encoding_message_size(MAX_RPC_MESSAGE_BYTES))
    }
}
