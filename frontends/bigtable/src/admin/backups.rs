//! Backup methods. A backup refers to a table snapshot, and a restore clones that. Like snapshots, they need the `admin` right.

use super::backup_query::{self, Filter};
use super::context::Admin;
use super::operations::{self, Kind};
use super::stored_backup::{StoredBackup, check_name};
use super::tables;
use super::wire::longrunning::Operation;
use super::wire::pb::backup::BackupType;
use super::wire::{mask_paths, micros, page_size, pb, required};
use crate::names;
use common::time::Micros;
use common::{Error, Result};
use prost_types::Timestamp;
use protocol::rpc::master::{ManagedBackup, TableAdminCommand};
use std::time::Duration;

/// How far ahead a backup may expire. Bigtable's limit.
const MAX_RETENTION_DAYS: u64 = 90;
/// The cluster id that stands for all clusters in a listing.
const ALL_CLUSTERS: &str = "-";
const CLUSTER_NAME: [&str; 3] = ["projects", "instances", "clusters"];

pub async fn create(admin: Admin, request: pb::CreateBackupRequest) -> Result<Operation> {
    let name = new_name(&request.parent, &request.backup_id)?;
    admin.require_admin(&name)?;
    let wanted = required("backup", request.backup)?;
    if names::segments(&wanted.source_table, ["projects", "instances", "tables"])?[..2]
        != names::segments(&request.parent, CLUSTER_NAME)?[..2]
    {
        return Err(Error::invalid(format!("source_table '{}' is in another instance: create the backup there", wanted.source_table)));
    }
    let hot = wanted.backup_type() == BackupType::Hot;
    let (expires_at, hot_until) = (expiry(wanted.expire_time, admin.now())?, hot_until(hot, &wanted)?);
    let table = admin.visible_table(&wanted.source_table).await?.name.clone();
    let backup = ManagedBackup { name: name.clone(), source_table: wanted.source_table, source_backup: None, expires_at, hot, hot_until };
    let reply = admin.submit(TableAdminCommand::CreateBackup { table, backup }).await?;
    operations::begun(&admin, Kind::Backup, &name, reply).await
}

pub async fn copy(admin: Admin, request: pb::CopyBackupRequest) -> Result<Operation> {
    let name = new_name(&request.parent, &request.backup_id)?;
    admin.require_admin(&name)?;
    let expires_at = expiry(request.expire_time, admin.now())?;
    let source = StoredBackup::named(&admin, &request.source_backup).await?.settings;
    let copy =
        ManagedBackup { name: name.clone(), source_backup: Some(request.source_backup), expires_at, hot: false, hot_until: None, ..source };
    let reply = admin.submit(TableAdminCommand::CopyBackup(copy)).await?;
    operations::begun(&admin, Kind::Backup, &name, reply).await
}

pub async fn get(admin: Admin, request: pb::GetBackupRequest) -> Result<pb::Backup> {
    admin.require_admin(&request.name)?;
    Ok(StoredBackup::named(&admin, &request.name).await?.message)
}

pub async fn update(admin: Admin, request: pb::UpdateBackupRequest) -> Result<pb::Backup> {
    let wanted = required("backup", request.backup)?;
    admin.require_admin(&wanted.name)?;
    let mut backup = StoredBackup::named(&admin, &wanted.name).await?.settings;
    for path in mask_paths(request.update_mask)? {
        match path.as_str() {
            "expire_time" => backup.expires_at = expiry(wanted.expire_time, admin.now())?,
            "hot_to_standard_time" => backup.hot_until = hot_until(backup.hot, &wanted)?,
            _ => return Err(Error::invalid(format!("cannot update '{path}': use expire_time or hot_to_standard_time"))),
        }
    }
    admin.submit(TableAdminCommand::UpdateBackup(backup)).await?;
    Ok(StoredBackup::named(&admin, &wanted.name).await?.message)
}

pub async fn delete(admin: Admin, request: pb::DeleteBackupRequest) -> Result<()> {
    admin.require_admin(&request.name)?;
    check_name(&request.name)?;
    admin.submit(TableAdminCommand::DeleteBackup(request.name)).await.map(drop)
}

pub async fn list(admin: Admin, request: pb::ListBackupsRequest) -> Result<pb::ListBackupsResponse> {
    admin.require_admin(&request.parent)?;
    let prefix = match names::segments(&request.parent, CLUSTER_NAME)? {
        [project, instance, ALL_CLUSTERS] => format!("projects/{project}/instances/{instance}/"),
        _ => format!("{}/", request.parent),
    };
    let (filter, size) = (Filter::parse(&request.filter)?, page_size(request.page_size)?);
    let all = StoredBackup::all(&admin).await?.into_iter().map(|backup| backup.message);
    let found = all.filter(|backup| backup.name.starts_with(&prefix) && filter.matches(backup)).collect();
    backup_query::page(found, &request.order_by, &request.page_token, size)
}

pub async fn restore(admin: Admin, request: pb::RestoreTableRequest) -> Result<Operation> {
    let resource = tables::new_resource(&request.parent, &request.table_id)?;
    admin.require_admin(&resource)?;
    let pb::restore_table_request::Source::Backup(backup) = required("backup", request.source)?;
    check_name(&backup)?;
    let command = |name| TableAdminCommand::Restore { backup: backup.clone(), name, resource: resource.clone() };
    let reply = tables::submit_new(&admin, &resource, command).await?;
    operations::begun(&admin, Kind::Restore, &resource, reply).await
}

fn new_name(parent: &str, id: &str) -> Result<String> {
    if let [_, _, ALL_CLUSTERS] = names::segments(parent, CLUSTER_NAME)? {
        return Err(Error::invalid("the cluster '-' is valid only in a listing: use any other cluster id"));
    }
    names::check_id("backup_id", id)?;
    Ok(format!("{parent}/backups/{id}"))
}

fn expiry(time: Option<Timestamp>, now: Micros) -> Result<Micros> {
    let time = micros(required("expire_time", time)?);
    if time <= now || time > now.after(Duration::from_secs(MAX_RETENTION_DAYS * 86_400)) {
        return Err(Error::invalid(format!("expire_time {time} is out of range: use a time in the next {MAX_RETENTION_DAYS} days")));
    }
    Ok(time)
}

fn hot_until(hot: bool, wanted: &pb::Backup) -> Result<Option<Micros>> {
    if !hot && wanted.hot_to_standard_time.is_some() {
        return Err(Error::invalid("hot_to_standard_time is set for a standard backup: remove it"));
    }
    Ok(wanted.hot_to_standard_time.map(micros))
}
