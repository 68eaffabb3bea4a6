//! Table admin commands: the atomic changes behind the Bigtable admin API, which need log format 4, and [`UndoCommand`].

use super::arguments::PutDefinition;
use common::ids::{SchemaVersion, TableId};
use common::schema::{Lineage, TableSpec};
use common::time::Micros;
use serde::{Deserialize, Serialize};

/// A change of a raw table or of a managed backup. Only [`Self::RebuildIndexes`] and [`Self::SetLineage`] are idempotent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableAdminCommand {
    /// Creates a raw table. Fails with `AlreadyExists` even if the existing table has the same spec.
    Create {
        /// The table.
        spec: Box<TableSpec>,
        /// Whether it is protected from being dropped.
        protected: bool,
    },
    /// Changes a raw table.
    Alter(Box<TableAlteration>),
    /// Begins a snapshot that holds a new backup.
    CreateBackup {
        /// `dataset.name`.
        table: String,
        /// The new backup.
        backup: ManagedBackup,
    },
    /// Adds a backup to the snapshot of its `source_backup`.
    CopyBackup(ManagedBackup),
    /// Replaces the settings of the backup with this name.
    UpdateBackup(ManagedBackup),
    /// Removes the backup with this name. A snapshot is dropped with its last backup.
    DeleteBackup(String),
    /// Begins a clone of a backup's snapshot.
    Restore {
        /// The name of the backup.
        backup: String,
        /// `dataset.name` of the new table.
        name: String,
        /// The resource name of the new table.
        resource: String,
    },
    /// Brings a dropped table back, purges it, or replaces a table by its copy.
    Undo(UndoCommand),
    /// Replaces indexes by new ones, which are then built. Those that are gone or being replaced are skipped.
    RebuildIndexes {
        /// The tables that store them.
        indexes: Vec<TableId>,
        /// Whether each serves until its successor is built. Otherwise it is dropped at once.
        keep_serving: bool,
    },
    /// Applies the changes of a DDL statement.
    Ddl(Box<DdlChange>),
    /// Replaces the lineage of a raw table.
    SetLineage {
        /// The copy.
        table: TableId,
        /// With another lineage, it fails with the reason `SerializationFailure`.
        expected: Box<Lineage>,
        /// The new lineage.
        lineage: Box<Lineage>,
    },
}

/// The effect of one DDL statement on production. Its parts apply atomically, in the order of the fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DdlChange {
    /// The version of the definitions that it was planned on. With another one, it fails with the reason `SerializationFailure`.
    pub base: u64,
    /// The command and its objects, for `system.changes`.
    pub summary: String,
    /// A raw table that is dropped, and whose readers follow its name to the table of `rename`.
    pub replace: Option<TableId>,
    /// A raw table and its new name. It may come from a loading environment.
    pub rename: Option<(TableId, String)>,
    /// Raw tables without readers, and their new names, in order. A table can come twice.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub swap: Vec<(TableId, String)>,
    /// Raw tables to create.
    pub create: Vec<TableSpec>,
    /// The new specs of raw tables.
    pub change: Vec<TableSpec>,
    /// Definitions to remove.
    pub remove: Vec<String>,
    /// Definitions to create or replace.
    pub put: Vec<PutDefinition>,
    /// Raw tables to drop.
    pub drop: Vec<String>,
}

/// A command that takes a drop or a bad load back, or makes a drop final.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UndoCommand {
    /// Drops the raw table with this name for good.
    DropForGood(String),
    /// Deletes these dropped tables for good.
    Purge(Vec<TableId>),
    /// Brings a dropped table back.
    Undrop {
        /// The table.
        table: TableId,
        /// Its name from now on.
        name: String,
    },
    /// Drops a raw table, and gives its name, spec and readers to one of its copies.
    Replace {
        /// The table's name.
        table: String,
        /// The copy's name.
        with: String,
        /// Whether a metrics table keeps its roll-ups of expired hours. Otherwise it takes those of the copy.
        #[serde(default)]
        keep_rollups: bool,
    },
}

/// A compare-and-swap of a table's schema.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableAlteration {
    /// The id and schema version that the table must have.
    pub base: (TableId, SchemaVersion),
    /// The families to drop first. `spec` may declare them again.
    pub dropped_families: Vec<String>,
    /// The whole new spec.
    pub spec: TableSpec,
    /// The new drop protection, if it changes.
    pub protected: Option<bool>,
}

/// A backup of the Bigtable API: a named, expiring reference to a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagedBackup {
    /// Its resource name, unique in the cluster.
    pub name: String,
    /// The resource name of its table.
    pub source_table: String,
    /// The name of the original, if it is a copy.
    pub source_backup: Option<String>,
    /// From this time on, it does not exist.
    pub expires_at: Micros,
    /// Whether the client asked for a hot backup. Both kinds are stored alike.
    pub hot: bool,
    /// When a hot backup becomes a standard one.
    pub hot_until: Option<Micros>,
}
