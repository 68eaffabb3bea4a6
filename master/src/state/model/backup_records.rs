//! What the state keeps about cluster backups: their records, and their holds on old versions.

use crate::entry::Holds;
use crate::state::ClusterState;
use common::ids::{Seq, TableId};
use common::key::KeyRange;
use common::schema::TableKind;
use protocol::catalog::Record;
use protocol::catalog::backups::{Backups, PREFIX, RESTORED, Restored};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The versions that tablets keep for cluster backups. A table that a set of holds lacks is newer than it, and keeps all its versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHolds {
    /// Those of the running backup's cut.
    pub running: Option<Arc<Holds>>,
    /// Those of the last scheduled backup. The next backup then has the versions of all restore points in between.
    pub kept: Option<Arc<Holds>>,
}

impl BackupHolds {
    /// Whether nothing is held.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.running.is_none() && self.kept.is_none()
    }
}

impl ClusterState {
    /// The records whose keys begin with `prefix`.
    pub(crate) fn records_under<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Record> {
        self.records.range(prefix.to_owned()..).map(|(_, record)| record).take_while(move |record| record.key.starts_with(prefix))
    }

    /// The schedule, repositories and finished backups.
    #[must_use]
    pub fn backups(&self) -> Backups {
        Backups::from_records(self.records_under(PREFIX))
    }

    /// Whether the cluster was restored from a backup, and its schedules and webhooks wait for an operator.
    #[must_use]
    pub fn is_paused_after_restore(&self) -> bool {
        Restored::is_paused(self.records.get(RESTORED))
    }

    /// The oldest seq that backups need of a range. System tables and indexes are never restored to an earlier version.
    pub(crate) fn backup_pin(&self, table: TableId, range: &KeyRange) -> Option<Seq> {
        let BackupHolds { running, kept } = &self.backup_holds;
        let lowest = running.iter().chain(kept).map(|holds| holds.get(&table).map_or(Seq::ZERO, |held| held.lowest(range))).min()?;
        self.tables.get(&table).filter(|table| table.kind != TableKind::System && table.index.is_none()).map(|_| lowest)
    }
}
