//! Connection pool for `stele.v1.Master` on the other masters: returns a client for an address, and connects lazily.

use common::limits::MAX_RPC_MESSAGE_BYTES;
use common::{Error, Result};
use parking_lot::Mutex;
use protocol::rpc::master::{Command, Reply};
use protocol::rpc::master_service::master_client::MasterClient;
use protocol::rpc::net::SharedNet;
use protocol::rpc::peer_check::master_error;
use protocol::rpc::{Json, channel};
use std::collections::HashMap;
use std::time::Duration;
use tonic::transport::Channel;

/// The timeout of one command at one master.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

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

    /// The network of these connections.
    pub(super) fn net(&self) -> &SharedNet {
        &self.net
    }

    /// Sends one command to the master at `address`.
    ///
    /// # Errors
    /// Those of the command; `FailedPrecondition` if that master is of another cluster; `Unavailable`, `DeadlineExceeded`.
    pub(super) async fn submit(&self, address: &str, command: &Command) -> Result<Reply> {
        let mut client = self.at(address)?;
        let asked = tokio::time::timeout(REQUEST_TIMEOUT, client.submit(Json::of_command(command)?)).await;
        let answer = asked.map_err(|_| Error::deadline(format!("master {address} does not answer")))?;
        answer.map_err(|status| master_error(address, status))?.into_inner().to_reply()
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
