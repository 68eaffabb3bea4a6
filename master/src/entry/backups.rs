//! The leader's entries about cluster backups. They need log format 6.

use common::ids::{ProcedureId, TableId};
use common::time::Micros;
use common::version::VersionMap;
use protocol::catalog::backups::{BackupSchedule, BackupSummary};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// For each table, the version from which on its tablets keep every later one.
pub type Holds = BTreeMap<TableId, VersionMap>;

/// The operation of a procedure on cluster backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterOperation {
    /// Backs up the cluster.
    Backup {
        /// The repository's URL.
        location: String,
        /// Seconds after which the backup expires.
        keep: Option<u64>,
        /// The limit on the copy rate. 0 is no limit.
        bytes_per_second: u64,
        /// The number of its cuts so far.
        cuts: u32,
        /// The snapshots of its newest cut, one for each table.
        snapshots: Vec<ProcedureId>,
    },
    /// Reads back all objects of these backups.
    Verify {
        /// The backup's id; `None`: all.
        backup: Option<String>,
    },
    /// Deletes backups, and then the objects that no backup names.
    Delete {
        /// The repository's URL.
        location: String,
        /// Their ids.
        backups: Vec<String>,
    },
}

impl ClusterOperation {
    /// A backup that has not begun.
    #[must_use]
    pub fn backup(location: String, keep: Option<u64>, bytes_per_second: u64) -> Self {
        Self::Backup { location, keep, bytes_per_second, cuts: 0, snapshots: Vec::new() }
    }

    /// The repository, if it is a backup.
    #[must_use]
    pub fn backup_location(&self) -> Option<&str> {
        if let Self::Backup { location, .. } = self { Some(location) } else { None }
    }

    /// What it does, in words.
    #[must_use]
    pub fn describe(&self) -> String {
        match self {
            Self::Backup { location, .. } => format!("back up the cluster to '{location}'"),
            Self::Verify { backup: Some(id) } => format!("verify backup {id}"),
            Self::Verify { backup: None } => "verify all backups".to_owned(),
            Self::Delete { location, backups } => match backups.as_slice() {
                [] => format!("delete unused objects from '{location}'"),
                [id] => format!("delete backup {id} from '{location}'"),
                all => format!("delete {} backups from '{location}'", all.len()),
            },
        }
    }
}

/// A step of the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupStep {
    /// The leader's settings ask for this schedule, or no longer for any.
    Configured(Option<BackupSchedule>),
    /// Begins what the schedule or an expiry asks for.
    Begin(ClusterOperation),
    /// The cluster owns a repository, whose backups differ from the records in these.
    Listed {
        /// The repository's URL.
        location: String,
        /// The backups without a record.
        added: Vec<BackupSummary>,
        /// The ids of the records without a backup.
        removed: Vec<String>,
    },
    /// Holds the versions of a state, and takes snapshots of its tables. It replaces the procedure's earlier cut.
    Cut {
        /// The backup.
        procedure: ProcedureId,
        /// The tables of that state.
        tables: Vec<TableId>,
        /// Its versions, and its readers' cursors.
        holds: Holds,
    },
    /// A backup is whole in its repository.
    Finished {
        /// The backup.
        procedure: ProcedureId,
        /// Its record.
        summary: BackupSummary,
        /// Whether it has left objects that it does not name.
        has_garbage: bool,
    },
    /// A backup was read back.
    Verified {
        /// Its id.
        backup: String,
        /// What is missing or damaged.
        damage: Option<String>,
    },
    /// The leader has tried to bring the ledger of a repository up to date.
    Ledger {
        /// The repository's URL.
        location: String,
        /// The catalog version that it has now, or the error.
        outcome: Result<u64, String>,
    },
    /// The leader has tried to archive a cut. It needs log format 7.
    Archived {
        /// The repository's URL.
        location: String,
        /// The time up to which the archive is now complete, or the error.
        outcome: Result<Micros, String>,
    },
}
