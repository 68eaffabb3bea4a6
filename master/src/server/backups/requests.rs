//! Operators' requests about cluster backups: checks what only the repository knows, before the state machine sees them.

use super::procedures::{follow_repository, write_ledger};
use crate::backup::cluster::{Claim, Repository, SelectedTable};
use crate::server::node::Node;
use crate::{backup, state};
use common::{Error, Result};
use protocol::catalog::backups::BackupSchedule;
use protocol::rpc::master::{BackupCommand, Command, CopySource, TableSelection};

/// The command to commit for a request. Its location is in canonical form.
///
/// # Errors
/// `InvalidArgument`, `AlreadyExists` or `FailedPrecondition` for a location that this cluster cannot use; `Unavailable`.
pub(in crate::server) async fn prepare(node: &Node, request: BackupCommand) -> Result<Command> {
    node.check_leads()?;
    let action = match request {
        BackupCommand::Start { location, keep, bytes_per_second } => {
            let scheduled = node.state().state.backups().schedule.map(|(schedule, _)| schedule.location);
            let location = match location.or(scheduled) {
                Some(location) => Some(usable(node, &location).await?),
                None => None,
            };
            BackupCommand::Start { location, keep, bytes_per_second }
        }
        BackupCommand::Schedule { .. } if node.policy.backup.schedule()?.is_some() => {
            return Err(Error::refused("the masters' setting backup_location makes the schedule: change their settings instead"));
        }
        BackupCommand::Schedule { schedule: Some(schedule) } => {
            schedule.check()?;
            let location = usable(node, &schedule.location).await?;
            BackupCommand::Schedule { schedule: Some(BackupSchedule { location, from_settings: false, paused: false, ..schedule }) }
        }
        BackupCommand::Forget { location } => BackupCommand::Forget { location: Repository::canonical(&location).await? },
        BackupCommand::Resume { take_over } => {
            prepare_resume(node, take_over).await?;
            BackupCommand::Resume { take_over }
        }
        BackupCommand::RestoreTable { location, name, selection, allow_unprotected } => {
            return restore(node, location, name, &selection, allow_unprotected).await;
        }
        other => other,
    };
    Ok(Command::Backups { action })
}

async fn restore(node: &Node, location: String, name: String, selection: &TableSelection, allow_unprotected: bool) -> Result<Command> {
    let repository = Repository::open(&location, node.backup_key_file()).await?;
    let selected = SelectedTable::read(repository, selection).await?;
    selected.restore(location, state::TableRestore::new(&node.cluster, &node.state().state, name, allow_unprotected))
}

/// Answers [`BackupCommand::CheckReplace`].
///
/// # Errors
/// Those of the restore or clone, and those of the replacement.
pub(in crate::server) async fn check_replace(node: &Node, table: &str, name: String, source: CopySource) -> Result<()> {
    node.read_index.confirm_leadership().await?;
    let copy = match source {
        CopySource::Table(source) => Command::CloneTable { source, name, allow_unprotected: true },
        CopySource::TableBackup(location) => {
            let contents = Some(Box::new(backup::read(&location).await?.contents()));
            Command::RestoreTable { location, name, contents, allow_unprotected: true }
        }
        CopySource::ClusterBackup(location, selection) => restore(node, location, name, &selection, true).await?,
    };
    state::check_replace(&node.state().state, table, &copy, node.clock.now())
}

async fn usable(node: &Node, location: &str) -> Result<String> {
    Repository::check(location, &node.policy, &node.cluster).await
}

/// A schedule is resumed only if it can write.
async fn prepare_resume(node: &Node, take_over: bool) -> Result<()> {
    let backups = node.state().state.backups();
    let Some(restored) = &backups.restored else { return Ok(()) };
    if take_over {
        let repository = Repository::open(&restored.location, node.backup_key_file()).await?;
        write_ledger(node, &repository, Claim::TakeOver).await?;
        follow_repository(node, &repository).await?;
        write_ledger(node, &repository, Claim::Owned).await?;
    }
    match backups.schedule.as_ref().filter(|(schedule, _)| schedule.paused) {
        Some((schedule, _)) => usable(node, &schedule.location).await.map(drop).map_err(|e| e.context("cannot resume the backup schedule")),
        None => Ok(()),
    }
}
