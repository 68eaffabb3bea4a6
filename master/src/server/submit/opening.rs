//! The wait for tablets that are opening. It lets a script split, merge or move the tablets that its previous command created.

use crate::server::node::Node;
use common::Result;
use protocol::rpc::master::Procedure;
use std::time::Duration;

/// Half of the time for which a client retries a command.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits until none of the procedure's tablets is opening, or for [`OPEN_TIMEOUT`].
///
/// # Errors
/// `Unavailable` if this node does not lead.
pub(super) async fn wait(node: &Node, procedure: &Procedure) -> Result<()> {
    node.check_leads()?;
    let ids = match procedure {
        Procedure::Move { tablet, .. } | Procedure::Split { tablet, .. } => std::slice::from_ref(tablet),
        Procedure::Merge { tablets } => tablets.as_slice(),
    };
    let mut applied = node.applied.clone();
    let opened = applied.wait_for(|now| ids.iter().filter_map(|id| now.state.tablets.get(id)).all(|t| t.open || t.procedure.is_some()));
    // The state machine refuses the procedure if a tablet is still closed.
    drop(tokio::time::timeout(OPEN_TIMEOUT, opened).await);
    Ok(())
}
