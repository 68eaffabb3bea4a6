//! Statement execution.
//!
//! - `state` defines the [`Executor`], which runs the queries of one statement and buffers its writes.
//! - `statement` runs a statement, and `describe` finds its types.
//! - `insert` runs `INSERT` and `COPY`. `modify` runs `UPDATE`, `DELETE` and `MERGE`, except for those of `key_delete`.
//! - `branch` writes the queries that select rows and values, with the names of `relation`.
//! - `operands` evaluates the values that depend on no row, and `returning` the result.
//! - `constraints` checks `CHECK` and `UNIQUE`, and `arbiters` finds the rows of `ON CONFLICT` by unique values.
//! - `selects` runs the queries with side effects.
//! - `lineage` finds the columns that a statement copies, and `deviations` its differences from PostgreSQL.
//! - `row_locks` runs `SELECT … FOR UPDATE`, and `single_row` the changes of one row that need no query.

mod arbiters;
mod branch;
mod constraints;
mod describe;
mod deviations;
mod insert;
mod key_delete;
mod lineage;
mod modify;
mod operands;
mod relation;
mod returning;
mod row_locks;
mod selects;
mod single_row;
mod state;
mod statement;

pub use deviations::TEXT_PARAMETER;
pub use state::{Context, Executor};
pub use statement::Outcome;
