//! The backup scheduler: keeps the schedule equal to the leader's settings, and begins the procedures that are due.

use crate::backup::cluster::Repository;
use crate::entry::BackupStep;
use crate::server::node::Node;
use crate::state::due_backup_operation;
use common::Result;
use protocol::catalog::backups::BackupSchedule;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a failed check, such as that of a location that does not parse.
const RETRY_DELAY: Duration = Duration::from_secs(5);

pub(super) async fn run(node: &Node) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if node.leads_in().is_none() {
            continue;
        }
        if let Err(e) = check(node).await {
            tracing::warn!(error = %e, "cannot follow the backup schedule; will retry");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

async fn check(node: &Node) -> Result<()> {
    let (applied, configured) = (node.state(), configured(node).await?);
    let backups = applied.state.backups();
    let current = backups.schedule.as_ref().map(|(schedule, _)| BackupSchedule { paused: false, ..schedule.clone() });
    if configured != current && (configured.is_some() || current.is_some_and(|schedule| schedule.from_settings)) {
        return node.backup_step(BackupStep::Configured(configured)).await;
    }
    match due_backup_operation(&applied.state, &backups, node.clock.now()) {
        Some(operation) => node.backup_step(BackupStep::Begin(operation)).await,
        None => Ok(()),
    }
}

async fn configured(node: &Node) -> Result<Option<BackupSchedule>> {
    let Some(schedule) = node.policy.backup.schedule()? else { return Ok(None) };
    Ok(Some(BackupSchedule { location: Repository::canonical(&schedule.location).await?, ..schedule }))
}
