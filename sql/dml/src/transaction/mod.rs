//! Transactions. Their writes wait in the gateway until the commit, which is atomic for each row.
//!
//! - `pending` is the write buffer, and `state` the [`Transaction`] around it.
//! - `reads` shows a transaction its own writes.
//! - `commit` sends the writes, and `latches` orders the commits of one gateway.

mod commit;
mod latches;
mod pending;
mod reads;
mod state;

pub(crate) use commit::{conflict, duplicate_key};
pub(crate) use pending::{Base, Change};
pub(crate) use reads::{RowState, read_stored};
pub use state::{Atomicity, Savepoint, Transaction};
