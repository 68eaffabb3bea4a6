//! Becoming part of the group: a number for an empty data folder, then a vote.

use super::master_clients::MasterClients;
use super::node::{Node, stopped};
use crate::identity::{self, Identity};
use crate::raft::{Disk, NodeId};
use common::{Error, ErrorKind, Result};
use protocol::rpc::Json;
use protocol::rpc::master::{Command, Reply};
use protocol::rpc::peer_check::master_error;
use std::sync::Arc;
use std::time::Duration;

/// How long a node with an empty data folder keeps asking for an id.
const NODE_ID_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of one request to one master.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The fixed delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The number of a node whose data folder is empty; the folder is that node's from now on.
///
/// # Errors
/// `FailedPrecondition` if the masters are of another cluster; `Unavailable` if none gives a number for a minute.
pub(super) async fn number(disk: &Disk, cluster: &Identity, masters: &[String], clients: &MasterClients) -> Result<NodeId> {
    let ask = Command::NewMaster { cluster: cluster.cluster.clone() };
    let mut last = Error::invalid("`masters` lists no other master");
    let asking = async {
        loop {
            for address in masters {
                match submit(clients, address, &ask).await {
                    Ok(Reply::NewMaster { node }) => return Ok(node),
                    Ok(other) => return Err(Error::internal(format!("unexpected reply to a request for a node id: {other:?}"))),
                    Err(e) if e.kind == ErrorKind::FailedPrecondition => return Err(e),
                    Err(e) => last = e.context(format!("master {address}")),
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    };
    let given = tokio::time::timeout(NODE_ID_TIMEOUT, asking).await;
    let node = given.map_err(|_| {
        Error::unavailable(format!("no master assigned a node id within {} s; last error: {last}", NODE_ID_TIMEOUT.as_secs()))
    })??;
    identity::save(disk, cluster, node)?;
    Ok(node)
}

/// Tells the group where this node is, until it has a vote there.
pub(super) async fn group(node: Arc<Node>, address: String, masters: Vec<String>) {
    let mut stop = node.stop.clone();
    let mut complaint = None;
    loop {
        let (known, votes) = super::members::address_and_vote(&node, node.id);
        if votes && known.as_ref() == Some(&address) && super::members::others_at(&node, node.id, &address).is_empty() {
            return;
        }
        if node.leads_in().is_some() {
            // It need not ask anybody: it has moved, or was restored elsewhere.
            if let Err(e) = super::members::join(&node, node.id, address.clone()).await {
                tracing::warn!(error = %e, "cannot record this master's address; will retry");
            }
        }
        let command = Command::JoinMaster { node: node.id, address: address.clone() };
        for master in node.leader_address().iter().chain(&masters).chain(&node.member_addresses()) {
            if *master == address {
                continue;
            }
            match submit(&node.clients, master, &command).await {
                Ok(_) => break,
                Err(e) if complaint.as_ref() != Some(&e) => {
                    tracing::warn!(master, error = %e, "this master is not part of the group yet");
                    complaint = Some(e);
                }
                Err(_) => {}
            }
        }
        tokio::select! {
            () = stopped(&mut stop) => return,
            () = tokio::time::sleep(RETRY_DELAY) => {}
        }
    }
}

async fn submit(clients: &MasterClients, address: &str, command: &Command) -> Result<Reply> {
    let mut client = clients.at(address)?;
    let asked = tokio::time::timeout(REQUEST_TIMEOUT, client.submit(Json::of(command)?)).await;
    asked
        .map_err(|_| Error::deadline(format!("master {address} does not answer")))?
        .map_err(|status| master_error(address, status))?
        .into_inner()
        .parse()
}
