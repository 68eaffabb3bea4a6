//! Seal of a replicated WAL: orders its replicas to stop the writer, and then to store the tail.
//!
//! Orders travel in the assignments, and answers in the reports. All progress is on the replicas and in the object store, so a new
//! leader starts from the beginning.

use crate::entry::Operation;
use crate::policy::wal_replicas::{Seal, seal_report};
use crate::server::node::Node;
use crate::state::{ClusterState, WalRef};
use common::envelope::AsJson;
use common::ids::ServerId;
use common::{Error, Result};
use protocol::catalog::RecordWrite;
use protocol::rpc::master::Command;
use protocol::rpc::master::wal::SealOrder;
use std::time::Duration;
use storage::format::LogName;
use storage::replicated::{MissingTail, WalEnd, wal_end};
use tokio::time::{Instant, sleep};

/// How often the reports are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often the object store is checked, because a replica may die before it reports the tail.
const ROUND_TIME: Duration = Duration::from_secs(1);
/// A seal that takes longer is shown to operators, who may then give up the tail. Every live replica has answered by then.
const OVERDUE_AFTER: Duration = Duration::from_secs(10);

/// The end of a WAL that is fenced at `fence`. For a replicated one, this waits until its tail is in the object store.
///
/// # Errors
/// `Unavailable` if the store fails, this node no longer leads, or no tablet needs the WAL any more.
pub(super) async fn find_end(node: &Node, wal: &WalRef, fence: u64) -> Result<u64> {
    let end = repeat_rounds(node, wal, fence).await;
    node.fencing.seals.send_if_modified(|seals| seals.remove(wal).is_some());
    end
}

async fn repeat_rounds(node: &Node, wal: &WalRef, fence: u64) -> Result<u64> {
    let (log, mut ordered) = (LogName { server: wal.server, incarnation: wal.incarnation }, None);
    let term = node.leads_in();
    loop {
        let tail = match wal_end(&node.store, log, fence).await? {
            WalEnd::At(end) => return Ok(end),
            WalEnd::Unsealed(tail) => tail,
        };
        let (applied, is_overdue) = (node.state(), ordered.get_or_insert_with(Instant::now).elapsed() >= OVERDUE_AFTER);
        let leads = term.is_some() && node.leads_in() == term && !*node.stop.borrow();
        if !leads || !applied.state.tablets.values().any(|tablet| tablet.logs.contains(wal)) {
            return Err(Error::unavailable("this master no longer leads, or no tablet needs the WAL"));
        }
        if is_overdue && !applied.state.is_seal_overdue(wal) {
            let command = Command::write_records(vec![RecordWrite::put(wal.unsealed_key(), &false)?.if_version(0)]);
            node.propose(Operation::Command(AsJson(command))).await?;
        }
        round(node, wal, fence, &tail, is_overdue && may_lose_tail(&applied.state, wal)).await?;
    }
}

/// Whether an operator has accepted the loss, and the manifests of all tablets record it.
fn may_lose_tail(state: &ClusterState, wal: &WalRef) -> bool {
    state.is_tail_abandoned(wal) && !state.tablets.values().any(|tablet| tablet.is_abandoning_wal() && tablet.logs.contains(wal))
}

/// Keeps the orders current until the tail may be in the store.
async fn round(node: &Node, wal: &WalRef, fence: u64, tail: &MissingTail, accepts_loss: bool) -> Result<()> {
    let (began, replicas) = (Instant::now(), tail.replicas());
    while began.elapsed() < ROUND_TIME {
        let needed_entries = needed_entries(node, wal, tail, accepts_loss);
        let order = SealOrder { wal: (wal.server, wal.incarnation), fence, needed_entries };
        let seal = Seal { order, replicas: replicas.clone(), quorum: tail.quorum() };
        if node.fencing.seals.send_if_modified(|seals| seals.insert(*wal, seal.clone()).as_ref() != Some(&seal)) {
            let (server, incarnation) = (wal.server.0, wal.incarnation.0);
            match needed_entries {
                None => tracing::info!(server, incarnation, ?replicas, "sealing the replicas of a WAL"),
                Some(entries) => tracing::info!(server, incarnation, entries, accepts_loss, "storing the tail of a sealed WAL"),
            }
        }
        if needed_entries == Some(0) {
            return tail.store_empty().await;
        }
        sleep(POLL_INTERVAL).await;
        if replicas.iter().any(|replica| seal_report(&node.soft_state(), *replica, wal).is_some_and(|report| report.is_stored)) {
            break;
        }
    }
    Ok(())
}

/// With `accepts_loss`, the tail is that of the best replica that is left.
fn needed_entries(node: &Node, wal: &WalRef, tail: &MissingTail, accepts_loss: bool) -> Option<u64> {
    let (applied, soft_state) = (node.state(), node.soft_state());
    let report = |replica: ServerId| seal_report(&soft_state, replica, wal);
    if accepts_loss {
        let live = tail.replicas().into_iter().filter(|replica| applied.state.servers.get(replica).is_some_and(|server| server.live));
        return Some(live.filter_map(report).filter_map(|report| report.entries.or(report.salvaged_entries)).max().unwrap_or(0));
    }
    tail.needed_entries(tail.replicas().into_iter().filter_map(|replica| report(replica)?.entries).collect())
}
