//! Stored backups: reads the managed backups from the master's list of snapshots.

use super::context::{Admin, unexpected_reply};
use super::wire::pb::backup::{BackupType, State};
use super::wire::{pb, timestamp};
use crate::names;
use common::ids::ProcedureId;
use common::time::Micros;
use common::{Error, Result};
use protocol::rpc::master::{Command, ManagedBackup, Reply, SnapshotStage, SnapshotView};

/// A backup that has not expired.
pub struct StoredBackup {
    /// The procedure that takes its snapshot.
    pub procedure: ProcedureId,
    pub settings: ManagedBackup,
    pub message: pb::Backup,
}

impl StoredBackup {
    pub async fn all(admin: &Admin) -> Result<Vec<Self>> {
        let Reply::Snapshots { snapshots, .. } = admin.cluster().submit(Command::ListSnapshots).await? else {
            return Err(unexpected_reply());
        };
        let now = admin.now();
        let backups = snapshots.iter().flat_map(|snapshot| snapshot.backups.iter().map(move |backup| (snapshot, backup)));
        Ok(backups.filter(|(_, backup)| backup.expires_at > now).map(|(snapshot, backup)| Self::new(snapshot, backup, now)).collect())
    }

    pub async fn named(admin: &Admin, name: &str) -> Result<Self> {
        check_name(name)?;
        let found = Self::all(admin).await?.into_iter().find(|backup| backup.settings.name == name);
        found.ok_or_else(|| Error::not_found(format!("backup '{name}' does not exist: it may have expired")))
    }

    fn new(snapshot: &SnapshotView, backup: &ManagedBackup, now: Micros) -> Self {
        let is_hot = backup.hot && backup.hot_until.is_none_or(|until| until > now);
        let message = pb::Backup {
            name: backup.name.clone(),
            source_table: backup.source_table.clone(),
            source_backup: backup.source_backup.clone().unwrap_or_default(),
            expire_time: Some(timestamp(backup.expires_at)),
            start_time: Some(timestamp(snapshot.begun_at)),
            end_time: snapshot.taken_at.map(timestamp),
            size_bytes: snapshot.parts.iter().map(|part| part.bytes.cast_signed()).sum(),
            state: if snapshot.stage == SnapshotStage::Ready { State::Ready } else { State::Creating }.into(),
            // The Go client panics without it.
            encryption_info: Some(pb::EncryptionInfo::default()),
            backup_type: if is_hot { BackupType::Hot } else { BackupType::Standard }.into(),
            hot_to_standard_time: backup.hot_until.map(timestamp),
        };
        Self { procedure: snapshot.id, settings: backup.clone(), message }
    }
}

pub fn check_name(name: &str) -> Result<()> {
    names::segments(name, ["projects", "instances", "clusters", "backups"]).map(drop)
}
