//! The status of secondary indexes: their state from the catalog, and their size and lag from the tablets.

use crate::Cluster;
use common::Result;
use common::ids::TableId;
use common::schema::Table;
use common::time::Micros;
use futures::future::join_all;
use protocol::catalog::Catalog;
use protocol::catalog::indexes::error_key;
use protocol::rpc::master::{Command, TableAdminCommand};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a status waits for tablets. It lacks their figures afterwards.
const TABLET_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexState {
    /// Reads cannot use it yet.
    Building,
    /// Reads use it.
    Ready,
    /// Its build or its updates keep failing. They are retried.
    Failed,
}

impl IndexState {
    /// Its name in APIs.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Building => "building",
            Self::Ready => "ready",
            Self::Failed => "failed",
        }
    }
}

/// One index of a table.
#[derive(Clone, Debug)]
pub struct IndexStatus {
    /// The table that stores it. During a rebuild, that is the one that serves.
    pub stored: Arc<Table>,
    /// The declared name, or one that is made of the columns.
    pub name: String,
    /// The indexed columns.
    pub columns: Vec<String>,
    /// Whether no spec declares it.
    pub is_automatic: bool,
    /// Its state.
    pub state: IndexState,
    /// Whether a successor is being built.
    pub is_rebuilding: bool,
    /// The names of the derived tables whose runs need it.
    pub used_by: Vec<String>,
    /// When its build began.
    pub built_at: Option<Micros>,
    /// The error of a failed one.
    pub error: Option<String>,
    /// An upper bound of its entries.
    pub rows: Option<u64>,
    /// Its size in SSTables and memtables.
    pub bytes: Option<u64>,
    /// Whether it has all changes of its table.
    pub is_current: Option<bool>,
}

impl IndexStatus {
    /// The indexes of a table by name, without the figures that only tablets have.
    #[must_use]
    pub fn of(catalog: &Catalog, base: TableId) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for (stored, of) in catalog.tables.indexes_of(base).filter_map(|stored| Some((stored, stored.index.as_deref()?))) {
            let error = catalog.record(&error_key(stored.id)).and_then(|record| record.parse::<String>().ok());
            if let Some(serving) = all.iter_mut().find(|serving| serving.columns == of.columns) {
                serving.is_rebuilding = true;
                serving.error = serving.error.take().or(error);
                continue;
            }
            all.push(Self {
                stored: stored.clone(),
                name: catalog.index_name(of),
                columns: of.columns.clone(),
                is_automatic: catalog.index_declaration(of).is_none(),
                state: if catalog.ready_index(stored).is_some() { IndexState::Ready } else { IndexState::Building },
                is_rebuilding: false,
                used_by: catalog.index_users(of).into_iter().map(|table| table.name.clone()).collect(),
                built_at: catalog.index_built_at(stored.id),
                error,
                rows: None,
                bytes: None,
                is_current: None,
            });
        }
        all.iter_mut().filter(|index| index.error.is_some()).for_each(|index| index.state = IndexState::Failed);
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }
}

impl Cluster {
    /// [`IndexStatus::of`] with the figures of those tablets that answer in time.
    pub async fn index_statuses(&self, base: &Table) -> Vec<IndexStatus> {
        let catalog = self.catalog();
        let mut all = IndexStatus::of(&catalog, base.id);
        if all.is_empty() {
            return all;
        }
        let version = timeout(TABLET_TIMEOUT, self.snapshot(base)).await.ok().and_then(Result::ok);
        let calls: Vec<_> = all.iter().map(|index| timeout(TABLET_TIMEOUT, self.status(&index.stored))).collect();
        let answers = join_all(calls).await;
        for (index, answer) in all.iter_mut().zip(answers) {
            if let Ok(Ok(tablets)) = answer {
                index.rows = Some(tablets.iter().map(|(_, status)| status.row_estimate).sum());
                index.bytes = Some(tablets.iter().map(|(_, status)| status.stored_bytes + status.memtable_bytes).sum());
            }
            let cursor = catalog.ready_index(&index.stored).map(|ready| ready.cursor);
            index.is_current = version.as_ref().map(|version| cursor.is_some_and(|cursor| !cursor.is_behind(version)));
        }
        all
    }

    /// Has the tables that store these indexes replaced by new ones; see [`TableAdminCommand::RebuildIndexes`].
    ///
    /// # Errors
    /// As [`Self::submit`].
    pub async fn rebuild_indexes(&self, indexes: Vec<TableId>, keep_serving: bool) -> Result<()> {
        if indexes.is_empty() {
            return Ok(());
        }
        self.submit(Command::TableAdmin { action: TableAdminCommand::RebuildIndexes { indexes, keep_serving } }).await.map(drop)
    }
}
