//! Records of table procedures: the stored form of a running or finished snapshot, clone, backup or restore.

use super::records::DerivedState;
use crate::entry::ClusterOperation;
use common::ids::{ProcedureId, TableId, TabletId};
use common::key::KeyRange;
use common::schema::Table;
use common::time::Micros;
use protocol::rpc::master::{BackedUpDefinition, TableSelection, TableSource};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A procedure on a whole table, under way or ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableProcedure {
    /// What it does.
    pub what: TableOperation,
    /// Who or what began it.
    pub why: String,
    /// Where it is, or was when it ended.
    pub step: TableStep,
    /// When it began.
    pub begun_at: Micros,
    /// When it ended.
    pub ended_at: Option<Micros>,
    /// Why it failed.
    pub error: Option<String>,
    /// What its new table may lack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The step of a table procedure that is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableStep {
    /// A snapshot is being taken.
    Flushing,
    /// The leader works.
    Copying,
}

/// The operation that a table procedure performs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableOperation {
    /// Takes a snapshot of the procedure's own number.
    Snapshot {
        /// `dataset.name`.
        table: String,
        /// The snapshot's.
        name: String,
    },
    /// Makes a table over the SSTables of a snapshot.
    Clone {
        /// As it was asked for.
        source: TableSource,
        /// The snapshot.
        snapshot: ProcedureId,
        /// The new table.
        table: Arc<Table>,
        /// Its tablets in key order; none until the snapshot is taken.
        makes: Vec<PlannedTablet>,
        /// The table is there already, and begins with this; `None`: it is a raw one, which appears at the end.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        begins: Option<Box<CloneOrigin>>,
    },
    /// Copies a snapshot to another place.
    Backup {
        /// As it was asked for.
        source: TableSource,
        /// The snapshot.
        snapshot: ProcedureId,
        /// URL of the folder.
        location: String,
        /// Of a derived table other than a roll-up, as of the start.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        definition: Option<Box<BackedUpDefinition>>,
    },
    /// Makes a table of a backup.
    Restore {
        /// URL of the folder.
        location: String,
        /// Which backup it was.
        backup: String,
        /// The backed-up table's watermark.
        watermark: Option<Micros>,
        /// The published version, if the table is a roll-up.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        version: Option<common::ids::Seq>,
        /// The new table.
        table: Arc<Table>,
        /// Its tablets in key order.
        makes: Vec<PlannedTablet>,
        /// Of a derived table other than a roll-up.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        definition: Option<Box<BackedUpDefinition>>,
        /// Where the table is in a repository of cluster backups.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        selection: Option<TableSelection>,
    },
    /// Works on the backups of the whole cluster.
    Cluster(ClusterOperation),
}

/// The production table that a derived table is cloned from, as of the start of the clone.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CloneOrigin {
    /// The table that is cloned.
    pub of: TableId,
    /// Of that one's definition.
    pub fingerprint: String,
    /// That table's refresh state when the clone started. Windows that it has published since are marked due.
    pub books: DerivedState,
    /// What it has more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub added: Option<AddedColumns>,
}

/// Columns that a definition adds to the table that it is cloned from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AddedColumns {
    /// Of the definition; one that takes its place meanwhile may give other rows.
    pub fingerprint: String,
    /// Their names.
    pub columns: Vec<String>,
}

/// A tablet that a clone or restore will create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedTablet {
    /// Its id.
    pub tablet: TabletId,
    /// Its rows.
    pub range: KeyRange,
    /// The tablet in the snapshot or backup that it begins as.
    pub from: TabletId,
}

impl TableProcedure {
    /// Whether it has not ended.
    #[must_use]
    pub fn is_under_way(&self) -> bool {
        self.ended_at.is_none()
    }

    /// What it does, in words, followed by its warning.
    #[must_use]
    pub fn describe(&self) -> String {
        let action = match &self.what {
            TableOperation::Snapshot { table, name } => format!("snapshot '{table}@{name}'"),
            TableOperation::Clone { source, table, .. } => format!("clone {source} as '{}'", table.name),
            TableOperation::Backup { source, location, .. } => format!("back up {source} to '{location}'"),
            TableOperation::Restore { location, table, .. } => format!("restore '{}' from '{location}'", table.name),
            TableOperation::Cluster(operation) => operation.describe(),
        };
        self.warning.as_ref().map(|warning| format!("{action}; warning: {warning}")).unwrap_or(action)
    }

    /// The tablets that it makes.
    #[must_use]
    pub fn makes(&self) -> &[PlannedTablet] {
        match &self.what {
            TableOperation::Clone { makes, .. } | TableOperation::Restore { makes, .. } => makes,
            TableOperation::Snapshot { .. } | TableOperation::Backup { .. } | TableOperation::Cluster(_) => &[],
        }
    }

    /// The table that it makes.
    #[must_use]
    pub fn new_table(&self) -> Option<&Arc<Table>> {
        match &self.what {
            TableOperation::Clone { table, .. } | TableOperation::Restore { table, .. } => Some(table),
            TableOperation::Snapshot { .. } | TableOperation::Backup { .. } | TableOperation::Cluster(_) => None,
        }
    }

    /// What the table that it makes begins with, if that is there already.
    #[must_use]
    pub fn begins(&self) -> Option<&CloneOrigin> {
        match &self.what {
            TableOperation::Clone { begins, .. } => begins.as_deref(),
            TableOperation::Snapshot { .. }
            | TableOperation::Backup { .. }
            | TableOperation::Restore { .. }
            | TableOperation::Cluster(_) => None,
        }
    }

    /// The snapshot that it takes or reads.
    #[must_use]
    pub fn snapshot(&self, id: ProcedureId) -> Option<ProcedureId> {
        match &self.what {
            TableOperation::Snapshot { .. } => Some(id),
            TableOperation::Clone { snapshot, .. } | TableOperation::Backup { snapshot, .. } => Some(*snapshot),
            TableOperation::Restore { .. } | TableOperation::Cluster(_) => None,
        }
    }
}
