//! Transactions.
//!
//! - `pending` is the write buffer, and `state` has the savepoints.
//! - `reads` shows a transaction its own writes.
//! - `unique_values` holds the new values of unique columns, and `unique` searches for their duplicates.
//! - `commit` locks, stages and commits the buffered rows.

mod commit;
mod pending;
mod reads;
mod state;
mod unique;
mod unique_values;

pub(crate) use commit::{conflict, duplicate_key};
pub(crate) use pending::{Base, Change};
pub(crate) use reads::RowState;
pub use reads::unreadable;
pub use state::{Atomicity, Savepoint, Transaction};
pub(crate) use unique_values::{UniqueValue, value_of};
