//! WAL fencing: closes the object store WAL of a dead incarnation, and commits its end position.
//!
//! A WAL is fenced once for all its tablets, before any of them is reassigned. A replicated WAL also needs a `seal`.
//!
//! The WAL of a process that has exited is fenced while its lease runs out. A fence only stops writes, so it is safe at any time.
//! The end is committed after the death.

mod seal;

use super::node::Node;
use crate::entry::Change;
use crate::policy::suspects;
use crate::state::WalRef;
use crate::timing::TICK_INTERVAL;
use common::{Error, Result};
use std::sync::Arc;
use storage::format::LogName;

/// Begins to end what is due, while this node leads. A failed attempt is repeated at a later look.
pub(super) fn start(node: &Arc<Node>) {
    if node.leads_in().is_none() {
        return;
    }
    let unfenced = node.state().state.unfenced(node.soft_state().index().waiting().map(|(_, tablet)| tablet));
    for wal in unfenced.into_iter().chain(revoke_exited(node)) {
        let Some(nonce) = node.fencing.begin(&wal) else { continue };
        let node = node.clone();
        tokio::spawn(async move {
            let done = fence(&node, &wal, nonce).await;
            node.fencing.end(&wal, done);
            node.wake.notify_one();
        });
    }
}

/// A server cannot go on with a fenced WAL, so it gets no further lease even if it reports again.
fn revoke_exited(node: &Node) -> Vec<WalRef> {
    let (applied, now) = (node.state(), node.now());
    let mut soft_state = node.soft_state();
    let exited = suspects::exited(&applied.state, &soft_state, now);
    exited.iter().for_each(|wal| soft_state.revoke_lease(wal.server, wal.incarnation, now));
    exited
}

/// Waits until the writer is declared dead, and wakes the leader loop at the moment that its lease allows that.
async fn await_death(node: &Node, wal: &WalRef, term: Option<u64>) -> Result<()> {
    let mut applied = node.applied.clone();
    while node.state().state.is_live(wal) {
        if term.is_none() || node.leads_in() != term || *node.stop.borrow() {
            return Err(Error::unavailable("this master no longer leads"));
        }
        let now = node.now();
        let left = suspects::lease_left(&node.soft_state(), wal, now);
        match tokio::time::timeout(if left.is_zero() { TICK_INTERVAL } else { left }, applied.changed()).await {
            Ok(changed) => changed.map_err(|_| Error::unavailable("this master is shutting down"))?,
            Err(_) => node.wake.notify_one(),
        }
    }
    Ok(())
}

async fn fence(node: &Node, wal: &WalRef, nonce: u128) -> bool {
    let WalRef { server, incarnation, .. } = *wal;
    let log = LogName { server, incarnation };
    let term = node.leads_in();
    let end = async {
        let end = seal::find_end(node, wal, storage::fence_log(&node.store, log, nonce).await?).await?;
        await_death(node, wal, term).await.map(|()| end)
    };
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
