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
use common::{Error, ErrorKind, Result};
use protocol::catalog::RecordWrite;
use protocol::rpc::master::Command;
use protocol::rpc::master::wal::{SealOrder, SealReport};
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
/// How long a quorum that relies on a restarted server waits for the remaining replica.
const CROSS_CHECK_TIME: Duration = Duration::from_secs(8);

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
    let (term, mut check) = (node.leads_in(), CrossCheck::default());
    loop {
        let tail = match wal_end(&node.store, log, fence).await {
            Ok(WalEnd::At(end)) => return Ok(end),
            Ok(WalEnd::Unsealed(tail)) => Ok(tail),
            Err(damage) if damage.kind == ErrorKind::Corrupt => Err(damage),
            Err(e) => return Err(e),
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
        let accepts_loss = is_overdue && may_lose_tail(&applied.state, wal);
        match tail {
            Ok(tail) => round(node, wal, fence, &tail, accepts_loss, &mut check).await?,
            Err(_) if accepts_loss => return Ok(fence),
            // The last object names the replicas that may have a tail.
            Err(damage) => {
                let order = SealOrder { wal: (wal.server, wal.incarnation), fence, needed_entries: None };
                let seal = Seal { order, replicas: Vec::new(), quorum: 0 };
                if node.fencing.seals.send_if_modified(|seals| seals.insert(*wal, seal.clone()).as_ref() != Some(&seal)) {
                    tracing::warn!(server = wal.server.0, error = %damage, "the end of a WAL is damaged");
                }
                sleep(ROUND_TIME).await;
            }
        }
    }
}

/// Whether an operator has accepted the loss, and the manifests of all tablets record it.
fn may_lose_tail(state: &ClusterState, wal: &WalRef) -> bool {
    state.is_tail_abandoned(wal) && !state.tablets.values().any(|tablet| tablet.is_abandoning_wal() && tablet.logs.contains(wal))
}

/// Keeps the orders current until the tail may be in the store.
async fn round(node: &Node, wal: &WalRef, fence: u64, tail: &MissingTail, accepts_loss: bool, check: &mut CrossCheck) -> Result<()> {
    let (began, replicas) = (Instant::now(), tail.replicas());
    while began.elapsed() < ROUND_TIME {
        let needed_entries = needed_entries(node, wal, tail, accepts_loss, check);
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
fn needed_entries(node: &Node, wal: &WalRef, tail: &MissingTail, accepts_loss: bool, check: &mut CrossCheck) -> Option<u64> {
    let (applied, soft_state) = (node.state(), node.soft_state());
    let report = |replica: ServerId| seal_report(&soft_state, replica, wal);
    if accepts_loss {
        let live = tail.replicas().into_iter().filter(|replica| applied.state.servers.get(replica).is_some_and(|server| server.live));
        return Some(live.filter_map(report).filter_map(|report| report.entries.or(report.salvaged_entries)).max().unwrap_or(0));
    }
    let reports = Vec::from_iter(tail.replicas().into_iter().map(|replica| report(replica).cloned().unwrap_or_default()));
    check.needed_entries(wal.server, &reports, |sealed| tail.needed_entries(sealed), Instant::now())
}

/// Compares the replicas of restarted servers with all others. A recent snapshot of a volume looks like a replica that has lagged.
#[derive(Default)]
struct CrossCheck {
    /// When a quorum was first sealed.
    since: Option<Instant>,
    has_warned: bool,
}

impl CrossCheck {
    /// `reports` has one for each replica. `safe_end` is the quorum rule.
    fn needed_entries(
        &mut self,
        owner: ServerId,
        reports: &[SealReport],
        safe_end: impl Fn(Vec<u64>) -> Option<u64>,
        now: Instant,
    ) -> Option<u64> {
        if let Some(end) = safe_end(reports.iter().filter(|report| !report.is_reopened).filter_map(|report| report.entries).collect()) {
            return Some(end);
        }
        let intact = Vec::from_iter(reports.iter().filter_map(|report| report.entries));
        let end = safe_end(intact.clone())?;
        if now.duration_since(*self.since.get_or_insert(now)) < CROSS_CHECK_TIME {
            let have_all_answered = reports.iter().all(|report| report.entries.or(report.salvaged_entries).is_some());
            return intact.into_iter().max().filter(|_| have_all_answered);
        }
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                server = owner.0,
                "ending a WAL without one of its replicas: if another replica's volume was restored from a snapshot, send the writes \
                 since that snapshot again"
            );
        }
        Some(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(entries: u64, is_reopened: bool) -> SealReport {
        SealReport { entries: Some(entries), is_reopened, ..SealReport::default() }
    }

    /// The needed entries at once, and after the wait.
    fn needed(reports: &[SealReport]) -> [Option<u64>; 2] {
        let safe_end = |mut sealed: Vec<u64>| {
            sealed.sort_unstable();
            sealed.get(reports.len() - 2).copied()
        };
        let (mut check, now) = (CrossCheck::default(), Instant::now());
        [now, now + CROSS_CHECK_TIME].map(|at| check.needed_entries(ServerId(1), reports, safe_end, at))
    }

    #[test]
    fn a_snapshot_of_a_volume_does_not_decide_the_end() {
        assert_eq!(needed(&[report(2, true), report(3, false), report(5, false)]), [Some(5); 2]);
        assert_eq!(needed(&[report(2, true), report(3, true), report(5, true)])[0], Some(5));
        assert_eq!(needed(&[report(2, true), report(5, true)])[0], Some(5));
    }

    #[test]
    fn only_a_quorum_with_a_restarted_server_waits_for_the_last_replica() {
        let (absent, damaged) = (SealReport::default, SealReport { salvaged_entries: Some(1), ..SealReport::default() });
        assert_eq!(needed(&[absent(), report(3, false), report(5, false)]), [Some(5); 2]);
        assert_eq!(needed(&[absent(), report(3, true), report(5, false)]), [None, Some(5)]);
        assert_eq!(needed(&[damaged, report(3, true), report(5, true)]), [Some(5); 2]);
        assert_eq!(needed(&[absent(), absent(), report(5, true)]), [None; 2]);
    }
}
