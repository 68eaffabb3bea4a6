//! The master's readiness check: it is a voter, its links work, its group has a quorum, and it has caught up with the leader.

use super::members;
use super::node::Node;
use common::{Error, Result};
use protocol::rpc::Json;
use protocol::rpc::master::{Command, Reply};
use protocol::rpc::readiness::Readiness;
use std::fmt;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Below the 1 s that Kubernetes waits for a probe by default.
const CHECK_TIMEOUT: Duration = Duration::from_millis(900);

/// Holds the node weakly: an idle probe connection must not keep the data folder locked.
pub(super) struct MasterReadiness(pub(super) Weak<Node>);

impl fmt::Debug for MasterReadiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MasterReadiness")
    }
}

#[async_trait::async_trait]
impl Readiness for MasterReadiness {
    async fn check(&self) -> Result<()> {
        let node =
            self.0.upgrade().filter(|node| !*node.stop.borrow()).ok_or_else(|| Error::unavailable("this master is shutting down"))?;
        if !members::is_full_voter(&node) {
            return Err(Error::unavailable("this master is not a voter of the Raft group"));
        }
        if let Some(unfit) = node.links.unfit() {
            return Err(Error::unavailable(format!("this master {}", unfit.problem)));
        }
        // A rolling restart must not stop the next master while departed members still count towards the quorum.
        if node.policy.bootstrap && !node.departed_removed.load(Ordering::Acquire) {
            return Err(Error::unavailable("this master is checking for stopped members that are not in `masters`, and removing them"));
        }
        let checked =
            async { if node.leads_in().is_some() { node.read_index.confirm_leadership().await } else { check_follower(&node).await } };
        let late = |_| Error::unavailable("this master does not reach a quorum, or has not caught up with the leader");
        tokio::time::timeout(CHECK_TIMEOUT, checked).await.map_err(late)?
    }
}

/// Asks the leader for its log position, and waits until this node has applied that entry.
async fn check_follower(node: &Node) -> Result<()> {
    let address = node.leader_address().ok_or_else(|| Error::unavailable("no master leader is elected"))?;
    let reply = node.clients.at(&address)?.submit(Json::of_command(&Command::ListMasters)?).await;
    let reply = reply
        .map_err(|status| Error::from(status).context(format!("cannot ask the leading master at {address}")))?
        .into_inner()
        .to_reply()?;
    let Reply::Masters { nodes } = reply else {
        return Err(Error::internal(format!("unexpected reply to a request for the list of masters: {reply:?}")));
    };
    if !nodes.iter().any(|member| member.node == node.id && member.votes) {
        return Err(Error::unavailable("the leader does not list this master as a voter"));
    }
    let newest = nodes.iter().map(|member| member.matched).max().unwrap_or(0);
    let mut metrics = node.raft.metrics();
    let applied = metrics.wait_for(|metrics| metrics.last_applied.is_some_and(|log| log.index >= newest)).await.map(drop);
    applied.map_err(|_| Error::unavailable("Raft has stopped"))
}
