//! Messages about snapshots, clones and backups of whole tables.

use super::table_admin::ManagedBackup;
use crate::catalog::ExpiredInput;
use common::ids::{ProcedureId, Seq, TabletId};
use common::key::KeyRange;
use common::schema::Table;
use common::time::Micros;
use common::version::RangeSet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// A state of the cluster in a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreTarget {
    /// The newest backup.
    #[default]
    Newest,
    /// The backup with this id.
    Backup(String),
    /// One of the restorable times.
    Time(Micros),
}

/// One table of a cluster backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSelection {
    /// Its name at the target.
    pub table: String,
    /// The backup or time.
    pub target: RestoreTarget,
}

/// What a clone or a backup is made of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "from", rename_all = "snake_case")]
pub enum TableSource {
    /// A raw table as it is now.
    Table {
        /// `dataset.name`.
        table: String,
    },
    /// A snapshot, whether its table is still there or not.
    Snapshot {
        /// `dataset.name` of the table that it is of.
        table: String,
        /// Its name.
        snapshot: String,
    },
    /// The newest snapshot that shows nothing written after a time.
    At {
        /// `dataset.name` of the table that it is of.
        table: String,
        /// The time.
        at: Micros,
    },
}

impl fmt::Display for TableSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Table { table } => write!(f, "table '{table}'"),
            Self::Snapshot { table, snapshot } => write!(f, "snapshot '{table}@{snapshot}'"),
            Self::At { table, at } => write!(f, "table '{table}' as of {at}"),
        }
    }
}

/// Snapshots that the leader takes by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// Seconds from one to the next, from 1.
    pub every: u64,
    /// How many are kept, from 1; the oldest is dropped when there is one more.
    pub keep: u64,
}

/// Where a snapshot is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotStage {
    /// Tablets are being flushed and noted.
    Taking,
    /// It can be used.
    Ready,
    /// Its objects are being deleted.
    Dropping,
}

/// A snapshot as an operator sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotView {
    /// The number of the procedure that takes it.
    pub id: ProcedureId,
    /// `dataset.name` of its table, which may be gone.
    pub table: String,
    /// Its name.
    pub name: String,
    /// `operator` or `schedule`.
    pub why: String,
    /// Whether it can be used.
    pub stage: SnapshotStage,
    /// All that was acknowledged before is in it.
    pub begun_at: Micros,
    /// Nothing written after is in it; `None` while it is being taken.
    pub taken_at: Option<Micros>,
    /// When it is dropped by itself.
    pub expires_at: Option<Micros>,
    /// Its parts in key order.
    pub parts: Vec<SnapshotPartView>,
    /// The backups of the Bigtable API that refer to it. Some may have expired.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<ManagedBackup>,
}

/// A part of a snapshot: a tablet at one seq.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotPartView {
    /// The tablet, which may have ended.
    pub tablet: TabletId,
    /// The rows that are taken from it.
    pub range: KeyRange,
    /// The newest row mutation in it.
    pub seq: Seq,
    /// Bytes of its SSTables.
    pub bytes: u64,
}

/// What the state machine must know of a backup to restore it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BackupContents {
    /// The cluster and procedure that made it, so that one backup is known from another at the same place.
    pub backup: String,
    /// The table as it was.
    pub table: Table,
    /// Its watermark.
    pub watermark: Option<Micros>,
    /// Its parts in key order; they cover all keys.
    pub parts: Vec<BackupPart>,
    /// Of a derived table other than a roll-up. Needs log format 6, as do the following.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub definition: Option<Box<BackedUpDefinition>>,
    /// Where the table is, if the location is a repository of cluster backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selection: Option<TableSelection>,
    /// What the table lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The definition and the refresh state in the backup of a derived table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BackedUpDefinition {
    /// As the compiler wrote it.
    pub document: String,
    /// Of its resolved plan.
    pub fingerprint: String,
    /// The names of the tables that it reads.
    pub inputs: Vec<String>,
    /// The published version that the backup has.
    pub version: Seq,
    /// When that was published.
    pub published_at: Micros,
    /// Output times computed at least once.
    pub windows: RangeSet,
    /// Output times computed from complete inputs.
    pub complete: RangeSet,
    /// Output times due by force.
    pub forced: RangeSet,
    /// The windows that stay frozen although the retention of an input has become longer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expired: Vec<ExpiredInput>,
    /// The maximum age of rows, for each input that has one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub retentions: BTreeMap<String, Duration>,
}

/// A part of a backup: a tablet at one seq.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPart {
    /// The tablet that it was.
    pub tablet: TabletId,
    /// The rows that are taken from it.
    pub range: KeyRange,
    /// The newest row mutation in it.
    pub seq: Seq,
}
