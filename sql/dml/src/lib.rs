//! SQL DML: `INSERT`, `UPDATE`, `DELETE` and `MERGE` go in, and queries and row writes come out.
//!
//! This crate runs in the gateway, so it has no expression engine. A query finds the rows and their new values at one version. The commit
//! writes all of them, on the condition that they are unchanged. `docs/design/dml.md` has the design.
//!
//! - [`syntax`] parses statements, and [`values`] converts their values.
//! - `rows` encodes and decodes the rows of a table.
//! - `host` is the interface to the gateway, which checks all rights.
//! - `transaction` buffers and commits writes, and `progress` counts those that were applied.
//! - `execute` describes and runs statements.
//! - [`limits`] has the limits, and [`metrics`] the metrics.

mod execute;
mod host;
pub mod limits;
pub mod metrics;
mod progress;
mod rows;
pub mod syntax;
mod transaction;
pub mod values;

pub use execute::{Context, Executor, Outcome, TEXT_PARAMETER};
pub use host::{Batches, Host, Inputs, Query, Writes};
pub use progress::Progress;
pub use rows::Target;
pub use transaction::{Atomicity, Savepoint, Transaction, unreadable};
