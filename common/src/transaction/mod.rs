//! The requests of a SQL transaction to a tablet, and its replies. `docs/design/dml.md` has the protocol.

use crate::ids::{RunId, Seq};
use crate::row::{Cell, Row, RowMutation};
use crate::schema::{StoredQualifier, Table};
use crate::{Error, Reason};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A tablet aborts a transaction that another writer waits for, if its coordinator has been silent for this long.
pub const LEASE: Duration = crate::time::Timing::DEFAULT.transaction_lease;

/// The position of a staged set of rows in its transaction. Sets apply in this order.
pub type Step = u16;

/// A random number of 47 bits. With a [`Step`], it makes a key of the staging area.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TransactionId(pub u64);

impl TransactionId {
    /// No run of a derived table has this bit.
    const MARK: u64 = 1 << 63;

    /// The id for 64 random bits.
    #[must_use]
    pub fn from_random(bits: u64) -> Self {
        Self(bits >> (Step::BITS + 1))
    }

    /// The key of one of its steps in the staging area.
    #[must_use]
    pub fn run(self, step: Step) -> RunId {
        RunId(Self::MARK | self.0 << Step::BITS | u64::from(step))
    }

    /// The inverse of [`Self::run`].
    #[must_use]
    pub fn of_run(run: RunId) -> Option<Self> {
        run.0.checked_sub(Self::MARK).map(|bits| Self(bits >> Step::BITS))
    }
}

/// What a write requires of its row, as the transaction sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// Nothing.
    Always,
    /// There is no row.
    Absent,
    /// The columns that SQL sees have these values.
    Unchanged(Row),
}

impl Condition {
    /// Whether the newest cells of a row meet it.
    #[must_use]
    pub fn holds(&self, table: &Table, row: Option<&Row>) -> bool {
        let is_seen = |cell: &&Cell| match StoredQualifier::decode(&cell.qualifier) {
            Ok(StoredQualifier::Declared(id)) => table.column_by_id(id).is_some(),
            _ => {
                table.key.is_empty()
                    || table.undeclared == Some(cell.family)
                    || table.columns.iter().any(|column| column.family == cell.family && column.stored() == cell.qualifier)
            }
        };
        let seen = |row: &Row| Row { key: Bytes::new(), cells: row.cells.iter().filter(is_seen).cloned().collect() };
        match (self, row) {
            (Self::Always, _) | (Self::Absent, None) => true,
            (Self::Unchanged(old), Some(new)) => old.has_same_values(new) || seen(old).has_same_values(&seen(new)),
            (Self::Absent, Some(_)) | (Self::Unchanged(_), None) => false,
        }
    }
}

/// One row of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowWrite {
    /// Without mutations, the row is only locked and checked.
    pub row: RowMutation,
    /// It is checked once the row is locked.
    pub condition: Condition,
}

impl RowWrite {
    /// A row that is not changed.
    #[must_use]
    pub fn check(key: Bytes, condition: Condition) -> Self {
        Self { row: RowMutation { key, mutations: Vec::new() }, condition }
    }

    /// An upper bound of its size in a request.
    #[must_use]
    pub fn weight(&self) -> usize {
        self.row.weight() + if let Condition::Unchanged(row) = &self.condition { row.bytes() + size_of_val(&row.cells[..]) } else { 0 }
    }
}

/// The kinds of request. Each can be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Returns the rows, with the steps that the transaction has staged.
    Read,
    /// Locks and checks the rows. The locks stay after a conflict, but are not durable.
    Lock,
    /// Locks, checks and writes all rows of the transaction, in one WAL record.
    Commit,
    /// Locks, checks and stages the rows. They stay locked until the transaction's outcome is known, whoever owns the tablet.
    Stage(Step),
    /// Locks the whole tablet, and stages the delete of all its rows.
    Truncate(Step),
    /// Extends the [`LEASE`].
    Renew {
        /// Whether the transaction waits for a lock.
        is_blocked: bool,
    },
    /// Shows all staged steps at once. The transaction is recorded as committed.
    Apply,
    /// Drops the locks and the staged steps. The transaction can no longer commit.
    Abort,
}

/// A request to one tablet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// Its transaction.
    pub id: TransactionId,
    /// What to do.
    pub action: Action,
    /// Their keys are distinct and ascending.
    pub rows: Vec<RowWrite>,
    /// A catalog version whose erasure ledger allows the rows.
    pub checked_version: u64,
}

impl Request {
    /// A request without rows.
    #[must_use]
    pub fn of(id: TransactionId, action: Action) -> Self {
        Self { id, action, rows: Vec::new(), checked_version: 0 }
    }
}

/// The transaction that holds a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// Its id.
    pub id: TransactionId,
    /// Whether it waits for another lock.
    pub is_blocked: bool,
}

/// The reply of a tablet. Only `Done` has written or staged anything.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// It has a seq at which the rows are visible, if they are.
    Done(Option<Seq>),
    /// The rows that exist.
    Rows(Vec<Row>),
    /// The keys whose conditions do not hold.
    Conflicts(Vec<Bytes>),
    /// Another transaction still holds a lock, after a short wait.
    Blocked(Holder),
    /// Some rows lie outside the tablet.
    Misrouted,
}

/// The error of a transaction that has changed nothing, and may succeed if it runs again.
#[must_use]
pub fn rolled_back(why: &str) -> Error {
    Error::refused(format!("could not serialize access, because {why}: run the transaction again"))
        .with_reason(Reason::SerializationFailure)
}

/// The error of a transaction that a tablet has aborted.
#[must_use]
pub fn aborted_by_tablet() -> Error {
    rolled_back("a tablet has ended the transaction, after a lost contact, an erasure or a change of its table")
}
