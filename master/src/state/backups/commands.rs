//! The requests of operators about cluster backups. The leader has checked their locations, and put them in canonical form.

use super::stored::{self, repository_key};
use crate::entry::ClusterOperation;
use crate::state::ClusterState;
use common::ids::ProcedureId;
use common::time::Micros;
use common::{Error, Result};
use protocol::catalog::backups::{
    BackupSchedule, BackupSummary, Backups, FAILURE, MAX_BACKUPS, MAX_REPOSITORIES, RESTORED, Restored, SCHEDULE, check_backup_options,
};
use protocol::rpc::master::{BackupCommand, Reply};

const OPERATOR: &str = "operator";

/// Applies a request.
///
/// # Errors
/// `InvalidArgument` for numbers out of range; `NotFound` for an unknown backup or repository; `FailedPrecondition`.
pub(crate) fn run_command(state: &mut ClusterState, command: &BackupCommand, at: Micros) -> Result<Reply> {
    let (backups, done) = (state.backups(), |()| Reply::Done { catalog: 0 });
    let begun = |procedure: ProcedureId| Reply::Begun { procedure };
    match command {
        BackupCommand::Start { location, keep, bytes_per_second } => {
            let operation = backup(&backups, location.as_deref(), *keep, *bytes_per_second)?;
            stored::begin(state, operation, OPERATOR, at).map(begun)
        }
        BackupCommand::Verify { backup } => {
            match backup {
                Some(id) => find(&backups, id).map(drop)?,
                None if backups.finished.is_empty() => return Err(Error::not_found("this cluster has no backup to verify")),
                None => {}
            }
            stored::begin(state, ClusterOperation::Verify { backup: backup.clone() }, OPERATOR, at).map(begun)
        }
        BackupCommand::Delete { backup } => {
            let operation = deletion(&backups, backup)?;
            stored::begin(state, operation, OPERATOR, at).map(begun)
        }
        BackupCommand::Schedule { schedule } => {
            if let Some(schedule) = schedule {
                schedule.check().and_then(|()| check_room(&backups, &schedule.location))?;
            }
            stored::set_schedule(state, schedule.as_ref(), at).map(done)
        }
        BackupCommand::Forget { location } => forget(state, &backups, location).map(done),
        BackupCommand::RestoreTable { .. } | BackupCommand::CheckReplace { .. } => {
            Err(Error::internal("the leader has not read the table that is to be restored"))
        }
        BackupCommand::Resume { .. } => resume(state, &backups, at).map(done),
    }
}

fn backup(backups: &Backups, location: Option<&str>, keep: Option<u64>, rate: Option<u64>) -> Result<ClusterOperation> {
    check_backup_options(keep, rate)?;
    let schedule = backups.schedule.as_ref().map(|(schedule, _)| schedule);
    let location = location.or(schedule.map(|schedule| schedule.location.as_str()));
    let location = location.ok_or_else(|| Error::invalid("the cluster has no backup schedule: name the repository's location"))?;
    check_room(backups, location)?;
    if backups.finished.len() >= MAX_BACKUPS {
        return Err(Error::refused(format!("the cluster has its limit of {MAX_BACKUPS} backups: delete some first")));
    }
    let schedule = schedule.filter(|schedule| schedule.location == location);
    let rate = rate.or(schedule.map(|schedule| schedule.bytes_per_second)).unwrap_or(0);
    Ok(ClusterOperation::backup(location.to_owned(), keep.or(schedule.map(|schedule| schedule.keep)), rate))
}

fn check_room(backups: &Backups, location: &str) -> Result<()> {
    if backups.repositories.len() < MAX_REPOSITORIES || backups.repositories.iter().any(|known| known.location == location) {
        return Ok(());
    }
    Err(Error::refused(format!(
        "the cluster writes to {MAX_REPOSITORIES} repositories already: back up to one of them, or run `stele admin backup forget` for one"
    )))
}

fn find<'a>(backups: &'a Backups, id: &str) -> Result<&'a BackupSummary> {
    let found = backups.finished.iter().find(|backup| backup.id == id);
    found.ok_or_else(|| Error::not_found(format!("there is no backup '{id}': `stele admin backup list` shows their ids")))
}

fn deletion(backups: &Backups, id: &str) -> Result<ClusterOperation> {
    let backup @ BackupSummary { location, .. } = find(backups, id)?;
    if backup.is_good() && !backups.at(location).any(|other| other.id != id && other.is_good()) {
        return Err(Error::refused(format!("backup {id} is the last good one in '{location}': take another backup first")));
    }
    Ok(ClusterOperation::Delete { location: location.clone(), backups: vec![id.to_owned()] })
}

fn forget(state: &mut ClusterState, backups: &Backups, location: &str) -> Result<()> {
    if backups.active_schedule().is_some_and(|schedule| schedule.location == location) {
        return Err(Error::refused(format!("the schedule writes to '{location}': change or remove the schedule first")));
    }
    if let Some((id, _)) = state.cluster_operations().next() {
        return Err(Error::refused(format!("procedure {id} is working on backups: wait for it to finish, or cancel it")));
    }
    if state.records.remove(&repository_key(location)).is_none() {
        return Err(Error::not_found(format!("this cluster has no repository at '{location}': `stele admin backup list` shows them")));
    }
    for backup in backups.at(location) {
        state.records.remove(&BackupSummary::key(&backup.id));
    }
    if backups.schedule.is_none() {
        state.records.remove(FAILURE);
    }
    Ok(())
}

fn resume(state: &mut ClusterState, backups: &Backups, at: Micros) -> Result<()> {
    if backups.restored.is_none() {
        return Err(Error::refused("this cluster was not restored from a backup, so nothing is paused"));
    }
    stored::update(state, RESTORED, at, |restored: &mut Restored| restored.paused = false)?;
    stored::update(state, SCHEDULE, at, |schedule: &mut BackupSchedule| schedule.paused = false)
}
