//! Requests about cluster backups.

use super::copies::{TableSelection, TableSource};
use crate::catalog::backups::BackupSchedule;
use serde::{Deserialize, Serialize};

/// The argument of [`Command::Backups`](super::Command::Backups).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum BackupCommand {
    /// Begins a backup of the cluster. What is not given comes from the schedule, if that has the same repository.
    Start {
        /// The repository's URL.
        location: Option<String>,
        /// Seconds after which the backup expires.
        keep: Option<u64>,
        /// The limit on the copy rate. 0 is no limit.
        bytes_per_second: Option<u64>,
    },
    /// Begins to read back all objects of one backup, or of all.
    Verify {
        /// The backup's id.
        backup: Option<String>,
    },
    /// Begins to delete a backup.
    Delete {
        /// The backup's id.
        backup: String,
    },
    /// Sets or removes the schedule.
    Schedule {
        /// The schedule.
        schedule: Option<BackupSchedule>,
    },
    /// Stops writing to a repository. Its objects stay.
    Forget {
        /// The repository's URL.
        location: String,
    },
    /// Begins the restore of one table. The leader commits it as [`Command::RestoreTable`](super::Command::RestoreTable).
    RestoreTable {
        /// The URL of a repository of any cluster.
        location: String,
        /// `dataset.name` of the new table.
        name: String,
        /// The table in the repository.
        selection: TableSelection,
        /// Whether to restore even if erasures or a row policy cannot be applied. Only the leader reads it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        allow_unprotected: bool,
    },
    /// Fails unless a restore or clone could replace a table. The leader answers it, and changes nothing.
    CheckReplace {
        /// `dataset.name` of the table to replace.
        table: String,
        /// `dataset.name` of the copy.
        name: String,
        /// The rows of the copy.
        source: CopySource,
    },
    /// Resumes the webhooks and schedules of a restored cluster.
    Resume {
        /// Whether it becomes the owner of the repository that it was restored from.
        take_over: bool,
    },
}

/// The source of a clone or a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopySource {
    /// A table or snapshot of this cluster.
    Table(TableSource),
    /// The URL of a table backup.
    TableBackup(String),
    /// The URL of a repository, and one of its tables.
    ClusterBackup(String, TableSelection),
}
