//! Managed backups: the backups of the Bigtable API, each a named reference to a table snapshot.
//!
//! A backup and its copies share one snapshot, which expires with the last of them. Dropping the snapshot removes them all.

use super::table_procedures::{self, OPERATOR};
use crate::state::{ClusterState, TableOperation, TableSnapshot};
use common::ids::ProcedureId;
use common::schema::{RestoreOrigin, TableSpec};
use common::time::Micros;
use common::{Error, Result};
use protocol::rpc::master::{ManagedBackup, SnapshotStage, TableSource};
use std::sync::Arc;

/// The copies that one backup may have.
const MAX_COPIES: usize = 100;

/// A backup with its snapshot.
struct Found {
    id: ProcedureId,
    snapshot: Arc<TableSnapshot>,
    backup: ManagedBackup,
}

/// Begins the snapshot of a new backup.
pub(crate) fn create(state: &mut ClusterState, table: &str, backup: &ManagedBackup, at: Micros) -> Result<ProcedureId> {
    check_free(state, &backup.name, at)?;
    // The version makes the name unique: a snapshot can outlive the backup that it is named after.
    let name = format!("{}-{}", backup.name.rsplit('/').next().unwrap_or_default(), state.version);
    let id = table_procedures::take_snapshot(state, table, &name, None, OPERATOR, at)?;
    replace(state, id, &backup.name, Some(backup), at);
    Ok(id)
}

/// Adds a copy to the snapshot of its original, and returns the snapshot's id.
pub(crate) fn copy(state: &mut ClusterState, copy: &ManagedBackup, at: Micros) -> Result<ProcedureId> {
    let Found { id, snapshot, backup } = find(state, copy.source_backup.as_deref().unwrap_or_default(), at)?;
    check_free(state, &copy.name, at)?;
    if snapshot.stage != SnapshotStage::Ready {
        return Err(Error::refused(format!("backup '{}' is still being created: wait for its operation", backup.name)));
    }
    if live_backups(&snapshot, at).count() > MAX_COPIES {
        return Err(Error::refused(format!("backup '{}' has {MAX_COPIES} copies, which is the limit: delete one", backup.name)));
    }
    replace(state, id, &copy.name, Some(copy), at);
    Ok(id)
}

/// Replaces the times of a backup.
pub(crate) fn update(state: &mut ClusterState, wanted: &ManagedBackup, at: Micros) -> Result<()> {
    let Found { id, backup, .. } = find(state, &wanted.name, at)?;
    replace(state, id, &wanted.name, Some(&ManagedBackup { expires_at: wanted.expires_at, hot_until: wanted.hot_until, ..backup }), at);
    Ok(())
}

/// Removes a backup, and drops its snapshot unless another backup refers to it.
pub(crate) fn delete(state: &mut ClusterState, name: &str, at: Micros) -> Result<()> {
    let Found { id, snapshot, .. } = find(state, name, at)?;
    if live_backups(&snapshot, at).count() == 1 {
        return table_procedures::drop_snapshot(state, &snapshot.table.name, snapshot.name.as_deref().unwrap_or_default(), at);
    }
    replace(state, id, name, None, at);
    Ok(())
}

/// Begins a clone of a backup's snapshot, as the table `name` with the Bigtable name `resource`.
pub(crate) fn restore(state: &mut ClusterState, backup: &str, name: &str, resource: &str, at: Micros) -> Result<ProcedureId> {
    let Found { snapshot, backup, .. } = find(state, backup, at)?;
    table_procedures::check_new(state, name)?;
    let source = TableSource::Snapshot { table: snapshot.table.name.clone(), snapshot: snapshot.name.clone().unwrap_or_default() };
    let id = table_procedures::clone_table(state, &source, name, false, at)?;
    if let Some(TableOperation::Clone { table, .. }) = state.copies.get_mut(&id).map(|procedure| &mut Arc::make_mut(procedure).what) {
        let table = Arc::make_mut(table);
        set_resource(&mut table.spec, resource);
        table.restored_from = Some(Box::new(RestoreOrigin {
            backup: backup.name,
            source_table: backup.source_table,
            source_backup: backup.source_backup,
            begun_at: snapshot.begun_at,
            taken_at: snapshot.taken_at,
        }));
    }
    Ok(id)
}

/// A table with a resource name has no implicit families, so those of the source are declared first.
fn set_resource(spec: &mut TableSpec, resource: &str) {
    for family in spec.family_names() {
        spec.families.entry(family).or_default();
    }
    spec.undeclared = spec.undeclared_family().map(str::to_owned);
    spec.bigtable = Some(resource.to_owned());
}

fn live_backups(snapshot: &TableSnapshot, at: Micros) -> impl Iterator<Item = &ManagedBackup> {
    snapshot.backups.iter().filter(move |backup| snapshot.stage != SnapshotStage::Dropping && backup.expires_at > at)
}

fn find(state: &ClusterState, name: &str, at: Micros) -> Result<Found> {
    let found = state.snapshots.iter().find_map(|(id, snapshot)| {
        let backup = live_backups(snapshot, at).find(|backup| backup.name == name)?;
        Some(Found { id: *id, snapshot: snapshot.clone(), backup: backup.clone() })
    });
    found.ok_or_else(|| Error::not_found(format!("backup '{name}' does not exist: it may have expired")))
}

fn check_free(state: &ClusterState, name: &str, at: Micros) -> Result<()> {
    find(state, name, at).map_or(Ok(()), |_| Err(Error::already_exists(format!("backup '{name}' exists already: choose another id"))))
}

/// Sets or removes one backup of a snapshot, and forgets the expired ones.
fn replace(state: &mut ClusterState, id: ProcedureId, name: &str, new: Option<&ManagedBackup>, at: Micros) {
    let Some(snapshot) = state.snapshots.get_mut(&id).map(Arc::make_mut) else { return };
    snapshot.backups.retain(|backup| backup.name != name && backup.expires_at > at);
    snapshot.backups.extend(new.cloned());
    snapshot.expires_at = snapshot.backups.iter().map(|backup| backup.expires_at).max();
}
