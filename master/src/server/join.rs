//! Becoming part of the group: a number for an empty data folder, then a vote.

use super::master_clients::MasterClients;
use super::members;
use super::node::Node;
use crate::identity::{self, Identity};
use crate::raft::{Disk, NodeId};
use common::{Error, ErrorKind, Result};
use protocol::rpc::master::{Command, Reply};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a node with an empty data folder keeps asking for an id.
const NODE_ID_TIMEOUT: Duration = Duration::from_secs(60);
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
                match clients.submit(address, &ask).await {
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
///
/// With `bootstrap` it does so again whenever it has no leader. The node may have been removed while it was unreachable, and a
/// removed node is not told.
pub(super) async fn group(node: Arc<Node>, address: String, masters: Vec<String>) {
    let mut logged: BTreeMap<String, Error> = BTreeMap::new();
    loop {
        let (known, votes) = members::address_and_vote(&node, node.id);
        let joined = votes && known.as_ref() == Some(&address) && members::others_at(&node, node.id, &address).is_empty();
        if joined && !node.policy.bootstrap {
            return;
        }
        if !joined || node.leader_address().is_none() {
            let errors = request_membership(&node, &address, &masters).await;
            for (master, e) in &errors {
                if !joined && logged.get(master) != Some(e) {
                    tracing::warn!(master, error = %e, "this master is not part of the group yet");
                }
            }
            logged = errors;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Asks each known master once, until one succeeds. Returns the errors by address.
async fn request_membership(node: &Node, address: &str, masters: &[String]) -> BTreeMap<String, Error> {
    let mut errors = BTreeMap::new();
    if node.leads_in().is_some() {
        // The leader has moved, or was restored at another address.
        if let Err(e) = members::join(node, node.id, address.to_owned()).await {
            errors.insert(address.to_owned(), e);
        }
        return errors;
    }
    let command = Command::JoinMaster { node: node.id, address: address.to_owned() };
    let known: Vec<String> = node.leader_address().into_iter().chain(masters.iter().cloned()).chain(node.member_addresses()).collect();
    for master in known {
        if master == address || errors.contains_key(&master) {
            continue;
        }
        let Err(e) = node.clients.submit(&master, &command).await else { break };
        errors.insert(master, e);
    }
    errors
}
