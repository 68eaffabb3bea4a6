//! The executor of the procedures on cluster backups. Backups and deletions run one at a time, and verifications beside them.

use super::cut;
use crate::backup::Progress;
use crate::backup::cluster::{BackupRequest, Claim, Repository, Verifier, delete_backup, delete_unused, write_backup};
use crate::entry::{BackupStep, Change, ClusterOperation};
use crate::metrics::BACKUP_COPIED_BYTES;
use crate::server::node::Node;
use crate::state::{ClusterState, TableOperation};
use common::ids::ProcedureId;
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use futures::FutureExt;
use protocol::catalog::backups::{BackupSummary, DEFAULT_BYTES_PER_SECOND};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A procedure fails after this many attempts that a store has ended. Its pins and holds end with it.
const MAX_ATTEMPTS: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The pause between two looks at the leadership.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

type Waiting = Option<(ProcedureId, ClusterOperation)>;

pub(super) async fn run_writes(node: &Arc<Node>) {
    run(node, next_write).await;
}

pub(super) async fn run_verifications(node: &Arc<Node>) {
    run(node, next_verification).await;
}

/// A deletion waits for whatever reads backups and is older. A scheduled backup does not wait for it.
fn next_write(state: &ClusterState) -> Waiting {
    let is_read_before = |id: ProcedureId| {
        let mut older = state.copies.range(..id).map(|(_, procedure)| procedure).filter(|procedure| procedure.is_under_way());
        older.any(|p| {
            matches!(p.what, TableOperation::Cluster(ClusterOperation::Verify { .. }) | TableOperation::Restore { selection: Some(_), .. })
        })
    };
    let can_run = |(id, operation): &(ProcedureId, &ClusterOperation)| match operation {
        ClusterOperation::Backup { .. } => true,
        ClusterOperation::Delete { .. } => !is_read_before(*id),
        ClusterOperation::Verify { .. } => false,
    };
    state.cluster_operations().find(can_run).map(|(id, operation)| (id, operation.clone()))
}

/// A verification waits for older deletions, whose backups would look damaged.
fn next_verification(state: &ClusterState) -> Waiting {
    let (id, first) = state.cluster_operations().find(|(_, operation)| operation.backup_location().is_none())?;
    matches!(first, ClusterOperation::Verify { .. }).then(|| (id, first.clone()))
}

async fn run(node: &Arc<Node>, next: fn(&ClusterState) -> Waiting) {
    let mut changes = node.applied.clone();
    loop {
        let applied = changes.borrow_and_update().clone();
        let Some((term, (id, operation))) = node.leads_in().and_then(|term| Some((term, next(&applied.state)?))) else {
            if matches!(tokio::time::timeout(POLL_INTERVAL, changes.changed()).await, Ok(Err(_))) {
                return;
            }
            continue;
        };
        tokio::select! {
            () = until_inactive(node, term, id) => {}
            () = Box::pin(execute(node, id, &operation)) => {}
        }
        node.progress.end(id);
    }
}

async fn until_inactive(node: &Node, term: u64, id: ProcedureId) {
    while node.leads_in() == Some(term) && node.state().state.cluster_operations().any(|(running, _)| running == id) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn execute(node: &Arc<Node>, id: ProcedureId, operation: &ClusterOperation) {
    let mut attempts = 0;
    let error = loop {
        attempts += 1;
        let outcome = match operation {
            ClusterOperation::Backup { location, keep, bytes_per_second, .. } => {
                back_up(node, id, location, *keep, *bytes_per_second).await
            }
            ClusterOperation::Verify { backup } => verify(node, id, backup.as_deref()).await,
            ClusterOperation::Delete { location, backups } => delete(node, id, location, backups).await,
        };
        match outcome {
            Ok(()) => return,
            Err(e) if e.kind == ErrorKind::Unavailable && attempts < MAX_ATTEMPTS => {
                node.progress.set(id, format!("will be tried again: {e}"));
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Err(e) => break e.message,
        }
    };
    tracing::warn!(procedure = operation.describe(), error, "procedure failed");
    if node.change(Change::TableFailed { procedure: id, error }).await.is_err() {
        tokio::time::sleep(RETRY_DELAY).await;
    }
    node.wake.notify_one();
}

fn progress(node: &Arc<Node>, id: ProcedureId, bytes_per_second: u64) -> Progress {
    let node = node.clone();
    Progress::new(bytes_per_second, move |text| {
        node.progress.set(id, text);
        Ok(())
    })
}

/// Makes the records of a repository's backups equal to its documents.
pub(super) async fn follow_repository(node: &Node, repository: &Repository) -> Result<()> {
    let (location, ids) = (repository.location.clone(), repository.ids().await?);
    let recorded: BTreeSet<String> = node.state().state.backups().at(&location).map(|backup| backup.id.clone()).collect();
    let removed = recorded.iter().filter(|id| !ids.contains(id)).cloned().collect();
    let new: Vec<String> = ids.into_iter().filter(|id| !recorded.contains(id)).collect();
    let added = repository.summaries(new).await?;
    node.backup_step(BackupStep::Listed { location, added, removed }).await
}

/// Brings the ledger up to date, which also proves that this cluster owns the repository. Returns the ledger's version.
pub(super) async fn write_ledger(node: &Node, repository: &Repository, claim: Claim) -> Result<u64> {
    let applied = node.state();
    repository.write_ledger(&node.cluster, &applied.state, claim).await
}

/// Such as `20260131T120000Z-17`.
fn backup_id(begun_at: Micros, id: ProcedureId) -> String {
    let time = Micros(begun_at.0 - begun_at.0.rem_euclid(1_000_000)).to_rfc3339();
    format!("{}-{id}", time.replace(['-', ':'], ""))
}

async fn back_up(node: &Arc<Node>, id: ProcedureId, location: &str, keep: Option<u64>, bytes_per_second: u64) -> Result<()> {
    let Some(begun_at) = node.state().state.copies.get(&id).map(|procedure| procedure.begun_at) else { return Ok(()) };
    let (name, repository) = (backup_id(begun_at, id), Repository::create(location, &node.policy).await?);
    write_ledger(node, &repository, Claim::New).await?;
    follow_repository(node, &repository).await?;
    // From here on the ledger follows every change. This covers those since the first write.
    let version = node.state().state.version;
    let ledger_version = write_ledger(node, &repository, Claim::Owned).await?;
    node.backup_step(BackupStep::Ledger { location: repository.location.clone(), outcome: Ok(version) }).await?;

    let backups = node.state().state.backups();
    let known: Vec<&BackupSummary> = backups.at(&repository.location).collect();
    if let Some(summary) = known.iter().find(|backup| backup.id == name) {
        check_complete(summary, None)?;
        return node.backup_step(BackupStep::Finished { procedure: id, summary: BackupSummary::clone(summary), has_garbage: true }).await;
    }
    let origin = backups.restored.as_ref().and_then(|restored| known.iter().find(|backup| backup.id == restored.backup));
    let previous = known.iter().rfind(|backup| backup.cluster == node.cluster).or(origin).copied();
    let request = BackupRequest { id: &name, cluster: &node.cluster, keep, ledger_version, previous };
    copy(node, id, &repository, &request, bytes_per_second).await
}

/// The procedure of an incomplete backup fails, although the backup exists.
fn check_complete(backup: &BackupSummary, first_damage: Option<&String>) -> Result<()> {
    let Some((first, others)) = backup.omitted.split_first() else { return Ok(()) };
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let damage = first_damage.map_or("see `stele admin status`", String::as_str);
    Err(Error::corrupt(format!("backup {} has all tables but the damaged '{first}'{more}: {damage}", backup.id)))
}

async fn copy(
    node: &Arc<Node>,
    id: ProcedureId,
    repository: &Repository,
    request: &BackupRequest<'_>,
    bytes_per_second: u64,
) -> Result<()> {
    let mut cut = cut::take(node, id).await?;
    let request = BackupRequest { ledger_version: write_ledger(node, repository, Claim::Owned).await?, ..*request };
    let (document, has_unused) = write_backup(repository, &node.store, &mut cut, &request, &progress(node, id, bytes_per_second)).await?;
    write_ledger(node, repository, Claim::Owned).await?;
    node.read_index.confirm_leadership().await?;
    let summary = repository.publish(&document).await?;
    BACKUP_COPIED_BYTES.inc_by(summary.copied_bytes);
    if let Err(e) = check_complete(&summary, cut.omitted.values().next()) {
        return follow_repository(node, repository).await.and(Err(e));
    }
    tracing::info!(backup = summary.id, location = summary.location, copied_bytes = summary.copied_bytes, "backed up the cluster");
    let is_repeated = |(_, operation): (ProcedureId, &ClusterOperation)| matches!(operation, ClusterOperation::Backup { cuts: 2.., .. });
    let has_garbage = has_unused || node.state().state.cluster_operations().any(is_repeated);
    node.backup_step(BackupStep::Finished { procedure: id, summary, has_garbage }).await
}

async fn verify(node: &Arc<Node>, id: ProcedureId, only: Option<&str>) -> Result<()> {
    let (backups, mut damaged) = (node.state().state.backups(), Vec::new());
    let bytes_per_second = backups.schedule.as_ref().map_or(DEFAULT_BYTES_PER_SECOND, |(schedule, _)| schedule.bytes_per_second);
    if let Some(name) = only.filter(|name| backups.finished.iter().all(|backup| backup.id != *name)) {
        return Err(Error::not_found(format!("backup {name} was deleted")));
    }
    for status in &backups.repositories {
        let wanted = backups.at(&status.location).filter(|backup| only.is_none_or(|name| name == backup.id));
        let ids: Vec<String> = wanted.map(|backup| backup.id.clone()).collect();
        if ids.is_empty() {
            continue;
        }
        let repository = Repository::open(&status.location, node.backup_key_file()).await?;
        let mut verifier = Verifier::new(repository.clone(), progress(node, id, bytes_per_second));
        for backup in ids {
            let damage = verifier.verify(&backup).await?;
            damaged.extend(damage.as_ref().map(|damage| format!("backup {backup} is damaged: {damage}")));
            node.backup_step(BackupStep::Verified { backup, damage }).await?;
        }
        if only.is_none() && damaged.is_empty() {
            damaged.extend(verifier.verify_archive().await?);
        }
        if write_ledger(node, &repository, Claim::Owned).await.is_ok() {
            verifier.request_repairs().await?;
        }
    }
    match damaged.as_slice() {
        [] => node.change(Change::TableDone { procedure: id }).await,
        [one] => Err(Error::corrupt(one.as_str())),
        [.., newest] => Err(Error::corrupt(format!("{} backups are damaged, see `stele admin backup list`; {newest}", damaged.len()))),
    }
}

async fn delete(node: &Arc<Node>, id: ProcedureId, location: &str, ids: &[String]) -> Result<()> {
    let repository = Repository::open(location, node.backup_key_file()).await?;
    write_ledger(node, &repository, Claim::Owned).await?;
    follow_repository(node, &repository).await?;
    // Another deletion may have come between the request and now.
    let backups = node.state().state.backups();
    let has_good = |is_deleted: bool| backups.at(location).any(|backup| backup.is_good() && ids.contains(&backup.id) == is_deleted);
    if has_good(true) && !has_good(false) {
        return Err(Error::refused(format!("no other good backup would be left in '{location}': take another backup first")));
    }
    for backup in ids {
        node.read_index.confirm_leadership().await?;
        delete_backup(&repository, backup).await?;
    }
    follow_repository(node, &repository).await?;
    // Another leader or another owner may have begun a backup, whose objects no list names yet.
    let confirm = || {
        let (node, repository) = (node.clone(), repository.clone());
        async move {
            node.read_index.confirm_leadership().await?;
            write_ledger(&node, &repository, Claim::Owned).await.map(drop)
        }
        .boxed()
    };
    delete_unused(&repository, &node.cluster, &node.backups.archiver, &confirm).await?;
    node.change(Change::TableDone { procedure: id }).await
}
