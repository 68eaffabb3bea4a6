//! Statement execution.
//!
//! - `state` defines the [`Executor`], which runs the queries of one statement and buffers its writes.
//! - `statement` runs a statement, and `describe` finds its types.
//! - `insert` runs `INSERT` and `COPY`. `modify` runs `UPDATE`, `DELETE` and `MERGE`, except for those of `key_delete`.
//! - `branch` writes the queries that select rows and values, with the names of `relation`.
//! - `operands` evaluates the values that depend on no row, and `returning` the result.
//! - `row_locks` runs `SELECT … FOR UPDATE`, and `single_row` the changes of one row that need no query.

mod branch;
mod describe;
mod insert;
mod key_delete;
mod modify;
mod operands;
mod relation;
mod returning;
mod row_locks;
mod single_row;
mod state;
mod statement;

pub use state::{Context, Executor};
pub use statement::Outcome;
