//! Writes of the replicated records of cluster backups, and the start of their procedures.

use crate::entry::ClusterOperation;
use crate::state::tables::table_procedures;
use crate::state::{ClusterState, TableOperation, TableStep, records};
use common::ids::ProcedureId;
use common::time::Micros;
use common::{Error, Result};
use protocol::catalog::RecordWrite;
use protocol::catalog::backups::{BackupSchedule, REPOSITORIES, RESTORED, RepositoryStatus, Restored, SCHEDULE};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The procedures on cluster backups that may run or wait at once.
const MAX_QUEUED: usize = 16;

pub(super) fn get<T: DeserializeOwned>(state: &ClusterState, key: &str) -> Option<T> {
    state.records.get(key)?.parse().ok()
}

pub(super) fn put(state: &mut ClusterState, key: &str, value: &impl Serialize, at: Micros) -> Result<()> {
    records::write(state, &[RecordWrite::put(key, value)?], at)
}

/// Changes a record, if it exists.
pub(super) fn update<T: Serialize + DeserializeOwned>(
    state: &mut ClusterState,
    key: &str,
    at: Micros,
    change: impl FnOnce(&mut T),
) -> Result<()> {
    let Some(mut value) = get::<T>(state, key) else { return Ok(()) };
    change(&mut value);
    put(state, key, &value, at)
}

pub(super) fn repository_key(location: &str) -> String {
    format!("{REPOSITORIES}{location}")
}

pub(super) fn update_repository(
    state: &mut ClusterState,
    location: &str,
    at: Micros,
    change: impl FnOnce(&mut RepositoryStatus),
) -> Result<()> {
    update(state, &repository_key(location), at, change)
}

/// Sets or removes the schedule. It stays paused while it names the repository of the cluster that this one was restored from.
pub(super) fn set_schedule(state: &mut ClusterState, schedule: Option<&BackupSchedule>, at: Micros) -> Result<()> {
    let old = get::<BackupSchedule>(state, SCHEDULE);
    if schedule.is_none_or(|new| !new.point_in_time || old.as_ref().is_none_or(|old| old.location != new.location)) {
        state.backup_holds.kept = None;
    }
    let Some(schedule) = schedule else {
        state.records.remove(SCHEDULE);
        return Ok(());
    };
    let was_paused = old.is_some_and(|old| old.paused && old.location == schedule.location);
    let is_origin = get::<Restored>(state, RESTORED).is_some_and(|origin| origin.paused && origin.location == schedule.location);
    put(state, SCHEDULE, &BackupSchedule { paused: was_paused || is_origin, ..schedule.clone() }, at)
}

/// Queues an operation. The same one again is the one that is waiting.
pub(super) fn begin(state: &mut ClusterState, operation: ClusterOperation, why: &str, at: Micros) -> Result<ProcedureId> {
    // A backup that has made its cut differs from a new one, and would lack the latest writes.
    if let Some((id, _)) = state.cluster_operations().find(|(_, running)| **running == operation) {
        return Ok(id);
    }
    if state.cluster_operations().count() >= MAX_QUEUED {
        return Err(Error::refused(format!("{MAX_QUEUED} procedures on backups are waiting: see `stele admin procedures`")));
    }
    let id = state.ids.procedure();
    table_procedures::insert(state, id, TableOperation::Cluster(operation), why, TableStep::Copying, at);
    Ok(id)
}

impl ClusterState {
    /// The running and waiting procedures on cluster backups, oldest first.
    pub fn cluster_operations(&self) -> impl Iterator<Item = (ProcedureId, &ClusterOperation)> {
        self.copies.iter().filter_map(|(id, procedure)| match &procedure.what {
            TableOperation::Cluster(operation) if procedure.is_under_way() => Some((*id, operation)),
            _ => None,
        })
    }
}
