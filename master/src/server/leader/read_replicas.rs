//! Commits the placement of read replicas, while this master leads.

use crate::entry::Operation;
use crate::policy::read_replicas::{candidates, place};
use crate::server::node::Node;
use common::Result;
use common::envelope::AsJson;
use protocol::rpc::master::Command;
use std::sync::Arc;
use std::time::Duration;

/// The delay between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(250);

/// Never returns.
pub(in crate::server) async fn run(node: Arc<Node>) {
    loop {
        tokio::time::sleep(ROUND_INTERVAL).await;
        if node.leads_in().is_some()
            && let Err(e) = round(&node).await
        {
            tracing::warn!(error = %e, "cannot place read replicas; will retry");
        }
    }
}

async fn round(node: &Node) -> Result<()> {
    let applied = node.state();
    let Some(candidates) = candidates(&applied.state, &node.soft_state()) else { return Ok(()) };
    let writes = place(&applied.state, &candidates)?;
    if !writes.is_empty() {
        let _admitted = node.transfer_gate.read().await;
        node.propose(Operation::Command(AsJson(Command::write_records(writes)))).await?;
    }
    Ok(())
}
