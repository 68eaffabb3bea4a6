//! The leader's steps in cluster backups. A step of a procedure that has ended does nothing.

use super::stored::{self, repository_key, update_repository};
use crate::entry::{BackupStep, ClusterOperation, Holds};
use crate::state::tables::{snapshots, table_procedures};
use crate::state::{ClusterState, TableOperation, WHY_SCHEDULE};
use common::Result;
use common::ids::{ProcedureId, TableId};
use common::time::Micros;
use protocol::catalog::backups::{
    BackupFailure, BackupSchedule, BackupSummary, FAILURE, MAX_ARCHIVE_GAP, RepositoryStatus, RestorableTimes, SCHEDULE,
};
use std::sync::Arc;

/// The reason of the snapshots of a cut.
const WHY_BACKUP: &str = "backup";

/// Applies a step.
///
/// # Errors
/// `Internal` if a record cannot be encoded.
pub(crate) fn run_step(state: &mut ClusterState, step: &BackupStep, at: Micros) -> Result<()> {
    match step {
        BackupStep::Configured(schedule) => stored::set_schedule(state, schedule.as_ref(), at),
        BackupStep::Begin(operation) => stored::begin(state, operation.clone(), WHY_SCHEDULE, at).map(drop),
        BackupStep::Listed { location, added, removed } => listed(state, location, added, removed, at),
        BackupStep::Cut { procedure, tables, holds } => {
            cut(state, *procedure, tables, holds, at);
            Ok(())
        }
        BackupStep::Finished { procedure, summary, has_garbage } => finished(state, *procedure, summary, *has_garbage, at),
        BackupStep::Verified { backup, damage } => stored::update(state, &BackupSummary::key(backup), at, |summary: &mut BackupSummary| {
            (summary.verified_at, summary.damage) = (Some(at), damage.clone());
        }),
        BackupStep::Ledger { location, outcome } => update_repository(state, location, at, |repository| {
            repository.ledger_version = repository.ledger_version.max(*outcome.as_ref().unwrap_or(&0));
            repository.ledger_error = outcome.clone().err();
        }),
        BackupStep::Archived { location, outcome } => update_repository(state, location, at, |repository| {
            if let Ok(to) = *outcome {
                let continued = repository.archived.filter(|times| to <= times.to.after(MAX_ARCHIVE_GAP));
                repository.archived = Some(RestorableTimes { from: continued.map_or(to, |times| times.from.min(to)), to });
            }
            repository.archive_error = outcome.clone().err();
        }),
    }
}

fn listed(state: &mut ClusterState, location: &str, added: &[BackupSummary], removed: &[String], at: Micros) -> Result<()> {
    let key = repository_key(location);
    if !state.records.contains_key(&key) {
        stored::put(state, &key, &RepositoryStatus { location: location.to_owned(), ..RepositoryStatus::default() }, at)?;
    }
    for id in removed {
        state.records.remove(&BackupSummary::key(id));
    }
    added.iter().try_for_each(|summary| stored::put(state, &BackupSummary::key(&summary.id), summary, at))
}

fn cut(state: &mut ClusterState, procedure: ProcedureId, tables: &[TableId], holds: &Holds, at: Micros) {
    let running = state.cluster_operations().find(|(id, _)| *id == procedure).map(|(_, operation)| operation.clone());
    let Some(ClusterOperation::Backup { location, keep, bytes_per_second, cuts, snapshots: earlier }) = running else { return };
    earlier.into_iter().for_each(|id| snapshots::discard(state, id));
    let mut taken = Vec::new();
    for table in tables {
        let Some(table) = state.tables.get(table).cloned() else { continue };
        let id = state.ids.procedure();
        snapshots::add(state, id, &table, None, WHY_BACKUP, None, at);
        taken.push(id);
    }
    state.backup_holds.running = Some(Arc::new(holds.clone()));
    if let Some(running) = state.copies.get_mut(&procedure).map(Arc::make_mut) {
        running.what =
            TableOperation::Cluster(ClusterOperation::Backup { location, keep, bytes_per_second, cuts: cuts + 1, snapshots: taken });
    }
}

fn finished(state: &mut ClusterState, procedure: ProcedureId, summary: &BackupSummary, has_garbage: bool, at: Micros) -> Result<()> {
    // The backup exists even if it was cancelled a moment ago.
    listed(state, &summary.location, std::slice::from_ref(summary), &[], at)?;
    if !state.cluster_operations().any(|(id, _)| id == procedure) {
        return Ok(());
    }
    let schedule = stored::get::<BackupSchedule>(state, SCHEDULE).filter(|schedule| !schedule.paused);
    let has_failed =
        schedule.as_ref().is_none_or(|schedule| schedule.location == summary.location) && state.records.remove(FAILURE).is_some();
    if schedule.is_some_and(|schedule| schedule.point_in_time && schedule.location == summary.location) {
        state.backup_holds.kept = state.backup_holds.running.clone();
    }
    update_repository(state, &summary.location, at, |repository| {
        repository.has_garbage |= has_garbage || has_failed || repository.archived.is_some()
    })?;
    table_procedures::done(state, procedure, at);
    Ok(())
}

/// Cleans up after the procedures that an entry has ended, whether it finished, failed or cancelled them.
///
/// # Errors
/// `Internal` if a record cannot be encoded.
pub(crate) fn follow(before: &ClusterState, state: &mut ClusterState, at: Micros) -> Result<()> {
    if before.copies.ptr_eq(&state.copies) {
        return Ok(());
    }
    for (id, operation) in before.cluster_operations() {
        let Some(ended) = state.copies.get(&id).filter(|procedure| !procedure.is_under_way()) else { continue };
        let failure = ended.error.clone().map(|error| BackupFailure { at, error });
        match operation {
            ClusterOperation::Backup { location, cuts, snapshots: taken, .. } => {
                taken.iter().for_each(|id| snapshots::discard(state, *id));
                if *cuts > 0 {
                    state.backup_holds.running = None;
                }
                if let Some(failure) = failure.filter(|_| is_watched(state, location)) {
                    stored::put(state, FAILURE, &failure, at)?;
                }
            }
            ClusterOperation::Delete { location, .. } => update_repository(state, location, at, |repository| {
                (repository.has_garbage, repository.expiry_failure) = (failure.is_some(), failure);
            })?,
            ClusterOperation::Verify { .. } => {}
        }
    }
    Ok(())
}

/// Whether a failed backup to `location` is a problem of the cluster, and not only of the operator who asked for it.
fn is_watched(state: &ClusterState, location: &str) -> bool {
    match stored::get::<BackupSchedule>(state, SCHEDULE) {
        Some(schedule) => schedule.location == location,
        None => state.records.contains_key(&repository_key(location)),
    }
}
