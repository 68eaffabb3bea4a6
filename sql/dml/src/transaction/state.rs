//! The writes of a transaction, and the rules of its rollback.

use super::pending::PendingWrites;
use super::unique_values::UniqueValues;
use crate::progress::Progress;
use cluster_client::Coordinator;
use common::ids::TableId;
use common::schema::Table;
use common::{Error, Reason, Result};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

/// A sequence between its restart and the commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Restarted {
    pub next: i64,
    /// Whether `setval` has moved it. Otherwise it goes on after the highest committed value.
    pub is_set: bool,
}

/// Whether a transaction block may write a metrics table together with other rows. Samples are stored one by one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Atomicity {
    /// It may not.
    Transaction,
    /// It may.
    Row,
}

/// The writes of a transaction. Dropping it rolls back those that are not committed.
#[derive(Default)]
pub struct Transaction {
    pub(crate) pending: PendingWrites,
    pub(super) sent: Sent,
    pub(crate) unique: UniqueValues,
    /// The tables that were truncated with `RESTART IDENTITY`, with the serial columns that were used since.
    pub(super) restarts: Vec<(Arc<Table>, HashMap<String, Restarted>)>,
    /// The tables from whose sequences it has drawn, each with its restart version before the first draw.
    pub(crate) drawn: BTreeMap<TableId, u64>,
    /// The changes that were applied.
    pub progress: Progress,
    /// Messages for the client, which the caller takes after each statement.
    pub warnings: BTreeSet<String>,
    /// How often the buffer was emptied.
    pub(super) flushes: usize,
    /// How often that was a commit.
    pub(super) commits: usize,
}

/// What the tablets hold for a transaction.
#[derive(Default)]
pub(super) struct Sent {
    pub coordinator: Option<Coordinator>,
    /// The tables with staged rows, which no query can read.
    pub tables: BTreeMap<TableId, Arc<Table>>,
    pub rows: usize,
}

/// A state to which a transaction can return.
#[derive(Clone, Copy, Debug)]
pub struct Savepoint {
    position: usize,
    flushes: usize,
    restarts: usize,
    has_writes: bool,
    /// The commits and DDL statements so far.
    irreversible: usize,
}

impl Transaction {
    /// Whether rows wait for the commit.
    pub fn has_writes(&self) -> bool {
        self.pending.position() > 0 || !self.sent.tables.is_empty()
    }

    /// Their tables.
    pub(super) fn written_tables(&self) -> BTreeMap<TableId, &Arc<Table>> {
        self.pending.tables().chain(self.sent.tables.values()).map(|table| (table.id, table)).collect()
    }

    /// Whether tablets hold rows or locks for it.
    pub fn has_sent(&self) -> bool {
        self.sent.coordinator.is_some() || !self.sent.tables.is_empty()
    }

    /// Discards the buffered writes of a table that is gone.
    pub fn forget(&mut self, table: TableId) {
        self.pending.forget(table);
    }

    /// Deletes all rows of a table at the commit.
    pub fn truncate(&mut self, table: &Arc<Table>, restarts_identity: bool) {
        self.pending.empty_table(table);
        self.restarts.extend(restarts_identity.then(|| (table.clone(), HashMap::new())));
    }

    /// The next numbers of a serial column that the transaction has restarted. Others see the restart after the commit.
    pub(crate) fn restarted_serials(&mut self, table: TableId, column: &str, count: usize) -> Option<Range<i64>> {
        let Restarted { next, .. } = self.restarted(table, column)?;
        let first = std::mem::replace(next, next.saturating_add(count as i64));
        Some(first..*next)
    }

    /// `None` unless the transaction has restarted this sequence.
    pub(crate) fn restarted(&mut self, table: TableId, column: &str) -> Option<&mut Restarted> {
        let (table, columns) = self.restarts.iter_mut().rfind(|(restarted, _)| restarted.id == table)?;
        let start = table.spec.constraints.get(column).and_then(|rule| rule.start).unwrap_or(1);
        Some(columns.entry(column.to_owned()).or_insert(Restarted { next: start, is_set: false }))
    }

    /// The present state.
    pub fn savepoint(&self) -> Savepoint {
        Savepoint {
            position: self.pending.position(),
            flushes: self.flushes,
            restarts: self.restarts.len(),
            has_writes: self.has_writes(),
            irreversible: self.commits + self.progress.definitions + self.progress.open_definitions,
        }
    }

    /// The position in the buffer of the first write after a savepoint. `None` if the buffer was sent since.
    pub(crate) fn position_of(&self, savepoint: Savepoint) -> Option<usize> {
        (savepoint.flushes == self.flushes).then_some(savepoint.position)
    }

    /// Discards the writes after a savepoint. It fails if any change was applied since.
    pub fn roll_back_to(&mut self, savepoint: Savepoint) -> Result<()> {
        if savepoint.irreversible != self.savepoint().irreversible {
            return Err(irreversible());
        }
        if !savepoint.has_writes {
            self.sent = Sent::default();
        } else if savepoint.flushes != self.flushes {
            let message = "the transaction has staged rows from before and after this savepoint together: ROLLBACK all of it";
            return Err(Reason::FeatureNotSupported.error(message));
        }
        self.pending.truncate(savepoint.position);
        self.restarts.truncate(savepoint.restarts);
        Ok(())
    }

    /// Drops the uncommitted rows and frees the locks of a transaction that can only roll back.
    pub fn discard(&mut self) {
        (self.pending, self.sent, self.unique, self.drawn) = Default::default();
    }

    /// Fails if a rollback would leave changes behind.
    pub fn check_reversible(&self) -> Result<()> {
        self.progress.report().map_or(Ok(()), |_| Err(irreversible()))
    }

    /// Fails if a block has written rows that cannot commit together.
    pub fn check_atomic(&self, atomicity: Atomicity) -> Result<()> {
        if atomicity == Atomicity::Transaction
            && self.pending.tables().any(|table| table.is_metrics())
            && self.pending.rows() + self.sent.rows > 1
        {
            return Err(Reason::FeatureNotSupported.error(
                "a transaction that writes a metrics table cannot write more than one row, because samples are stored one by one: use \
                 autocommit, or SET stele.atomicity = 'row' to accept that a failed COMMIT may keep some rows",
            ));
        }
        Ok(())
    }
}

fn irreversible() -> Error {
    Reason::FeatureNotSupported
        .error("earlier changes of this transaction were applied, and cannot be rolled back: only row writes and TRUNCATE wait for COMMIT")
}
