//! WAL fencing: closes the object store WAL of a dead incarnation, and commits its end position.
//!
//! A WAL is fenced once for all its tablets, before any of them is reassigned. A replicated WAL also needs a `seal`.

mod seal;

use super::node::Node;
use crate::entry::Change;
use crate::state::WalRef;
use std::sync::Arc;
use storage::format::LogName;

/// Begins to end what is due, while this node leads. A failed attempt is repeated at a later look.
pub(super) fn start(node: &Arc<Node>) {
    if node.leads_in().is_none() {
        return;
    }
    let unfenced = node.state().state.unfenced(node.soft_state().index().waiting().map(|(_, tablet)| tablet));
    for wal in unfenced {
        let Some(nonce) = node.fencing.begin(&wal) else { continue };
        let node = node.clone();
        tokio::spawn(async move {
            let done = fence(&node, &wal, nonce).await;
            node.fencing.end(&wal, done);
            node.wake.notify_one();
        });
    }
}

async fn fence(node: &Node, wal: &WalRef, nonce: u128) -> bool {
    let WalRef { server, incarnation, .. } = *wal;
    let log = LogName { server, incarnation };
    let end = async { seal::find_end(node, wal, storage::fence_log(&node.store, log, nonce).await?).await };
    let fenced = match end.await {
        Ok(position) => node.change(Change::LogFenced { server, incarnation, position }).await.map(|()| position),
        Err(e) => Err(e),
    };
    match fenced {
        Ok(position) => tracing::info!(server = server.0, incarnation = incarnation.0, position, "fenced the WAL of a dead incarnation"),
        Err(ref e) => {
            tracing::warn!(server = server.0, incarnation = incarnation.0, error = %e, "cannot fence the WAL of a dead incarnation; will retry")
        }
    }
    fenced.is_ok()
}
