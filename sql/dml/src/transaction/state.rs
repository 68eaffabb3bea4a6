//! The writes of a transaction, and the rules of its rollback.

use super::pending::PendingWrites;
use crate::progress::Progress;
use crate::rows::is_relational;
use common::{Error, Reason, Result};

/// The tables of which a transaction block may write several rows, although a failed commit can keep some.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Atomicity {
    /// None.
    Transaction,
    /// Those created in SQL.
    ByTable,
    /// All.
    Row,
}

/// The writes of a transaction. Dropping it rolls back those that were not sent.
#[derive(Default)]
pub struct Transaction {
    pub(crate) pending: PendingWrites,
    /// The changes that were applied.
    pub progress: Progress,
    /// How often the buffer was emptied.
    pub(super) flushes: usize,
}

/// A state to which a transaction can return.
#[derive(Clone, Copy, Debug)]
pub struct Savepoint {
    position: usize,
    flushes: usize,
    definitions: usize,
}

impl Transaction {
    /// Whether rows wait for the commit.
    pub fn has_writes(&self) -> bool {
        self.pending.position() > 0
    }

    /// The present state.
    pub fn savepoint(&self) -> Savepoint {
        Savepoint {
            position: self.pending.position(),
            flushes: self.flushes,
            definitions: self.progress.definitions + self.progress.open_definitions,
        }
    }

    /// The position in the buffer of the first write after a savepoint. `None` if the buffer was sent since.
    pub(crate) fn position_of(&self, savepoint: Savepoint) -> Option<usize> {
        (savepoint.flushes == self.flushes).then_some(savepoint.position)
    }

    /// Discards the writes after a savepoint. It fails if any change was applied since.
    pub fn roll_back_to(&mut self, savepoint: Savepoint) -> Result<()> {
        if (savepoint.flushes, savepoint.definitions) != (self.flushes, self.savepoint().definitions) {
            return Err(irreversible());
        }
        self.pending.truncate(savepoint.position);
        Ok(())
    }

    /// Fails if a rollback would leave changes behind.
    pub fn check_reversible(&self) -> Result<()> {
        self.progress.report().map_or(Ok(()), |_| Err(irreversible()))
    }

    /// Fails if a block has written more rows than it may.
    pub fn check_atomic(&self, atomicity: Atomicity) -> Result<()> {
        let takes_several = match atomicity {
            Atomicity::Transaction => false,
            Atomicity::ByTable => self.pending.tables().all(|table| is_relational(table)),
            Atomicity::Row => true,
        };
        if !takes_several && self.pending.rows() > 1 {
            return Err(Reason::FeatureNotSupported.error(
                "a transaction cannot write more than one row, because writes are not atomic across rows: use autocommit, or SET \
                 stele.atomicity = 'row' to accept that a failed COMMIT may keep some rows",
            ));
        }
        Ok(())
    }
}

fn irreversible() -> Error {
    Reason::FeatureNotSupported.error(
        "earlier changes of this transaction were applied, and cannot be rolled back: only row writes after BEGIN and after the last DDL \
         statement wait for COMMIT",
    )
}
