//! Settings of cluster backups.

use crate::catalog::backups::{BackupSchedule, DEFAULT_BYTES_PER_SECOND};
use common::time::parse_duration;
use common::{Error, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The backup schedule of the masters, and the key of their repositories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BackupConfig {
    /// The repository of scheduled cluster backups: `s3://bucket/folder`, `gs://bucket/folder`, `az://container/folder` or
    /// `file:///folder`. It replaces a schedule that `stele admin backup schedule` has set. Default: the settings make no schedule.
    #[schemars(example = "s3://backups/stele")]
    pub backup_location: Option<String>,
    /// The interval between the backups to `backup_location`. The loss of the object store loses the writes since the last backup.
    pub backup_every: String,
    /// The age at which the backups in `backup_location` expire. The newest good backup never expires.
    pub backup_keep: String,
    /// The limit on the copy rate of the backups to `backup_location`, or 0 for none. A lower rate leaves more bandwidth to reads.
    pub backup_bytes_per_second: u64,
    /// Whether the times between two backups to `backup_location` can be restored. Tablets then keep overwritten and deleted cells
    /// until the next backup.
    pub backup_point_in_time: bool,
    /// Whether all writes are also archived to `backup_location` every 4 s. The loss of the object store then loses only seconds.
    pub backup_continuous: bool,
    /// A file with a secret of at least 32 bytes, which encrypts the metadata, tokens and erasure ledger in all backup repositories.
    /// A restore needs the same file. Default: no encryption.
    #[schemars(example = "/run/secrets/stele/backup-key")]
    pub backup_key_file: Option<PathBuf>,
}

impl Default for BackupConfig {
    fn default() -> Self {
        Self {
            backup_location: None,
            backup_every: "1h".into(),
            backup_keep: "30d".into(),
            backup_bytes_per_second: DEFAULT_BYTES_PER_SECOND,
            backup_point_in_time: true,
            backup_continuous: false,
            backup_key_file: None,
        }
    }
}

impl BackupConfig {
    /// The schedule that the settings ask for.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the setting.
    pub fn schedule(&self) -> Result<Option<BackupSchedule>> {
        let Some(location) = self.backup_location.clone().filter(|location| !location.is_empty()) else { return Ok(None) };
        let seconds =
            |name: &str, text: &str| parse_duration(text).map(|time| time.as_secs()).map_err(|e| Error::invalid(format!("{name}: {e}")));
        let schedule = BackupSchedule {
            location,
            every: seconds("backup_every", &self.backup_every)?,
            keep: seconds("backup_keep", &self.backup_keep)?,
            bytes_per_second: self.backup_bytes_per_second,
            point_in_time: self.backup_point_in_time,
            continuous: self.backup_continuous,
            from_settings: true,
            paused: false,
        };
        schedule.check().map_err(|e| e.context("the backup settings"))?;
        Ok(Some(schedule))
    }
}
