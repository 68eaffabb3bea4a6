//! The requests of SQL transactions, and the end of those whose gateway has gone.

use super::write::{check_families, check_writer, hidden_families, payload_bytes};
use crate::heat::Access;
use crate::host::Host;
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::schema::TableKind;
use common::transaction::{Action, Reply};
use futures::future::join_all;
use protocol::rpc::Frame;
use protocol::rpc::tablet::{PollRequest, PollResponse, PolledTablet};
use protocol::rpc::tablet::{RecentCommit, RecentCommits, StatusRequest, TransactRequest, encode_reply};
use std::sync::Arc;
use std::time::Duration;
use storage::{AppliedCommit, Tablet};

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn transact(host: &Host, message: TransactRequest) -> Result<Frame> {
    let (target, request) = (message.target, message.into_request()?);
    let has_rows = matches!(request.action, Action::Commit | Action::Stage(_));
    let tablet = if has_rows { host.writable_tablet(target)? } else { host.tablet(target)? };
    let table = tablet.table();
    check_writer(&table, false)?;
    if has_rows {
        let (hidden, rows, meter) = (hidden_families(&table), &request.rows, host.registry.meter(tablet.id()));
        rows.iter().filter(|_| !hidden.is_empty()).try_for_each(|write| check_families(write.row.clone(), &table, &hidden).map(drop))?;
        meter.written(rows.len(), || rows.get(rows.len() / 2).map(|write| write.row.key.clone()));
        let sizes = rows.iter().map(|write| (&write.row.key[..], write.row.key.len() + payload_bytes(&write.row.mutations)));
        host.heat.record(&tablet, &meter.traffic, Access::Write, sizes);
    }
    let has_writes = request.rows.iter().any(|write| !write.row.mutations.is_empty());
    let reply = tablet.transact(request).await.map_err(|e| host.refuse(&tablet, e))?;
    // Any other reply may rest on what this server knows, without a write to the WAL.
    if !(has_writes && matches!(reply, Reply::Done(_))) {
        host.confirm_owner(&tablet).await?;
    }
    encode_reply(&host.acknowledge(target, reply).await?)
}

/// Must follow the read of the visible seq, so that it lacks no commit up to there.
pub(super) fn recent_commits(tablet: &Tablet, request: &StatusRequest) -> Option<RecentCommits> {
    if tablet.is_replica() || tablet.table().kind != TableKind::Raw {
        return None;
    }
    let (list, complete) =
        tablet.recent_commits(Duration::from_micros(request.commits_within_us), Duration::from_micros(request.pause_commits_us));
    let commit = |AppliedCommit { id, seq, age }| RecentCommit { id: id.0, seq: seq.0, age_us: age.as_micros() as u64 };
    Some(RecentCommits { list: list.into_iter().map(commit).collect(), complete_us: complete.as_micros() as u64 })
}

/// The versions of those tablets that need neither a proof of ownership nor the outcome of a transaction.
pub(super) fn poll(host: &Host, PollRequest { targets, commits_within_us, pause_commits_us }: PollRequest) -> Result<PollResponse> {
    let request = StatusRequest { commits_within_us, pause_commits_us, ..StatusRequest::default() };
    let open = targets.iter().filter_map(|target| host.registry.open(target).ok());
    let decided = open.filter(|tablet| tablet.undecided(std::slice::from_ref(tablet.range())).is_empty());
    let polled = |tablet: Tablet| PolledTablet {
        tablet: tablet.id().0,
        visible_seq: tablet.visible().0,
        commits: recent_commits(&tablet, &request),
    };
    let tablets = if host.lease.holds() { decided.map(polled).collect() } else { Vec::new() };
    host.lease.check().map(|()| PollResponse { tablets })
}

/// Frees expired locks and applies recorded outcomes, for ever.
pub async fn sweep_transactions(host: Arc<Host>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let sweeps: Vec<_> = host.registry.serving().into_iter().map(|tablet| sweep(&host, tablet)).collect();
        join_all(sweeps).await;
    }
}

async fn sweep(host: &Host, tablet: Tablet) {
    tablet.expire_locks();
    if let Err(error) = host.settle(&tablet, &[KeyRange::ALL], Seq::MAX).await {
        tracing::warn!(tablet = tablet.id().0, %error, "cannot end a transaction; will retry");
    }
}
