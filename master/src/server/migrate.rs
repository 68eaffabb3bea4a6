//! Applies [`upgrade`] to a running master: migrates the state, and stops beside a member that is too old.

use super::node::Node;
use crate::entry::Operation;
use crate::upgrade;
use common::envelope::AsJson;
use common::{Error, Result};
use protocol::rpc::master::Command;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The delay between two rounds of questions to the other members.
const MEMBER_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Commits the migrations that the state lacks. The leader calls it before it proposes anything else.
///
/// # Errors
/// `Unavailable` if there are some, and this node does not lead.
pub(super) async fn migrate(node: &Node) -> Result<()> {
    let pending = || upgrade::pending_writes(node.state().state.records.get(upgrade::VERSION_RECORD));
    if pending().is_empty() {
        return Ok(());
    }
    // A new leader may not have applied its whole log.
    node.read_index.confirm_leadership().await?;
    let writes = pending();
    if !writes.is_empty() {
        node.propose(Operation::Command(AsJson(Command::write_records(writes)))).await?;
    }
    Ok(())
}

/// Stops the master once another member reads too old a log format. That one would compute another state.
pub(super) async fn refuse_old_members(node: Arc<Node>, fence: watch::Sender<Option<Error>>) {
    loop {
        if let Some(address) = node.control.member_below(upgrade::OLDEST_MEMBER_FORMAT).await {
            return drop(fence.send_replace(Some(upgrade::too_old(&format!("the master at {address}")))));
        }
        tokio::time::sleep(MEMBER_CHECK_INTERVAL).await;
    }
}
