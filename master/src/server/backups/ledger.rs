//! The copying of erasures and token changes to every repository, as soon as they are committed.

use crate::backup::cluster::{Claim, Repository};
use crate::entry::BackupStep;
use crate::raft::Applied;
use crate::server::node::Node;
use crate::state::Ledger;
use common::{Error, Result};
use futures::future::join_all;
use protocol::catalog::backups::{REPOSITORIES, RepositoryStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The limit on one copy.
const COPY_TIMEOUT: Duration = Duration::from_secs(8);
/// A command waits this long for the copies of its change. It is committed either way.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failed copy, and between two looks at the leadership.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Returns once the leader has tried to copy the state at `index` to all repositories.
pub(in crate::server) async fn wait(node: &Node, index: u64) {
    if has_repositories(&node.state()) {
        let mut attempted = node.backups.ledger_index.subscribe();
        let _ = timeout(WAIT_TIMEOUT, attempted.wait_for(|attempted| *attempted >= index)).await;
    }
}

fn has_repositories(applied: &Applied) -> bool {
    applied.state.records_under(REPOSITORIES).next().is_some()
}

pub(super) async fn run(node: &Node) {
    let mut changes = node.applied.clone();
    // The state of the last attempt in this term, and when to repeat that attempt.
    let mut last: Option<(u64, Arc<Applied>, Option<Instant>)> = None;
    loop {
        let applied = changes.borrow_and_update().clone();
        last = match node.leads_in().filter(|_| has_repositories(&applied)) {
            None => None,
            Some(term) => {
                let same = last.take().filter(|(known, before, _)| *known == term && !Ledger::differs(&before.state, &applied.state));
                let retry_at = match same.map(|(_, _, retry_at)| retry_at) {
                    Some(retry_at) if retry_at.is_none_or(|at| Instant::now() < at) => retry_at,
                    _ => (!copy_to_all(node, &applied).await).then(|| Instant::now() + RETRY_DELAY),
                };
                node.backups.ledger_index.send_replace(applied.index());
                Some((term, applied, retry_at))
            }
        };
        if matches!(timeout(RETRY_DELAY, changes.changed()).await, Ok(Err(_))) {
            return;
        }
    }
}

/// Returns whether all copies succeeded.
async fn copy_to_all(node: &Node, applied: &Applied) -> bool {
    let mut copies = Vec::new();
    for repository in applied.state.backups().repositories {
        copies.push(copy_and_record(node, applied, repository));
    }
    !join_all(copies).await.contains(&false)
}

async fn copy_and_record(node: &Node, applied: &Applied, repository: RepositoryStatus) -> bool {
    let RepositoryStatus { location, ledger_error, .. } = repository;
    let copied = timeout(COPY_TIMEOUT, copy(node, applied, &location)).await;
    let outcome = copied.unwrap_or_else(|_| Err(Error::deadline(format!("'{location}' does not respond")))).map_err(|e| e.message);
    let is_copied = outcome.is_ok();
    if let Err(error) = &outcome {
        if ledger_error.is_some() {
            return false;
        }
        tracing::error!(location, error, "cannot copy erasures and token changes to a backup repository; will retry");
    }
    node.backup_step(BackupStep::Ledger { location, outcome }).await.is_ok() && is_copied
}

async fn copy(node: &Node, applied: &Applied, location: &str) -> Result<u64> {
    let repository = Repository::open(location, node.backup_key_file()).await?;
    Ok(repository.write_ledger(&node.cluster, &applied.state, Claim::Owned).await?.max(applied.state.version))
}
