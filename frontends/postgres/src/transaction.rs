//! The state of a transaction.
//!
//! Outside a block, the statements up to a `Sync`, or those of one `Query` message, form an implicit transaction.

use crate::settings::Settings;
use crate::settings::Values;
use common::ids::TableId;
use gateway::frontend::ddl::TemporarySchema;
use query::client::Pins;
use sql_dialect::ddl::OnCommit;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The warning for a transaction that has asked for a higher isolation level.
pub(crate) const RUNS_AS_READ_COMMITTED: &str = "a transaction that writes or locks rows runs as READ COMMITTED";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Status {
    #[default]
    Implicit,
    /// After `BEGIN`.
    Block,
    /// After an error in a block.
    Failed,
}

#[derive(Default)]
pub(crate) struct Transaction {
    pub status: Status,
    /// The value of `now()` in microseconds, from `BEGIN` or the first query.
    pub start: Option<i64>,
    pub writes: sql_dml::Transaction,
    /// Present from the first query of a block that reads one version of each table.
    pub pins: Option<Pins>,
    /// The pinned tables that are not at the cut of the others.
    pub missed: Vec<TableId>,
    /// The writable tables that the snapshot lacks because they did not answer. A later version could have a part of a commit.
    pub unanswered: Vec<TableId>,
    pub savepoints: Vec<Savepoint>,
    /// The `REFRESH` statements that run again after the commit, with their settings.
    pub refreshes: BTreeMap<String, Arc<Values>>,
    /// The last statements, if they are renames that have yet to take effect.
    pub renames: Vec<Rename>,
}

#[derive(Clone)]
pub(crate) struct Rename {
    pub sql: String,
    /// The table that it named when it was accepted.
    pub table: TableId,
}

pub(crate) struct Savepoint {
    pub name: String,
    pub writes: sql_dml::Savepoint,
    pub settings: Settings,
}

/// The temporary tables of a session.
pub(crate) struct Temporary {
    pub schema: TemporarySchema,
    pub tables: BTreeMap<TableId, TemporaryTable>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct TemporaryTable {
    pub on_commit: OnCommit,
    /// The savepoints before its creation, if that is in the present transaction.
    pub savepoints: Option<usize>,
    /// What must happen to it before the next statement.
    pub due: Option<OnCommit>,
}

impl TemporaryTable {
    pub(crate) fn end_transaction(&mut self, commits: bool) {
        if self.savepoints.take().is_some() && !commits {
            self.due = Some(OnCommit::Drop);
        } else if self.on_commit != OnCommit::PreserveRows {
            self.due.get_or_insert(self.on_commit);
        }
    }
}
