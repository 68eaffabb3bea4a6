//! Prepared statements of SQL drivers: describes their parameters and columns, and runs them with a session's settings.
//!
//! - `options` holds the settings and the arguments. `types` maps Arrow types to PostgreSQL's.
//! - `binding` replaces parameters by literals before planning, so a statement gets the plan that it would get with literals.
//! - `driver_syntax` adapts what drivers generate to the planner.
//! - `inference` finds the types of parameters.
//! - `inputs` adds the rows that a gateway sends with a statement.
//! - `explain` translates PostgreSQL's options of `EXPLAIN`.
//! - `columns` gives result columns the names and types that PostgreSQL gives them.
//! - `sources` finds the stored columns behind the result of a query that is copied into a table.
//! - `statement` has the entry points. They plan user SQL, so they belong in a query worker.

mod binding;
mod columns;
mod driver_syntax;
mod explain;
mod inference;
mod inputs;
mod options;
mod sources;
mod statement;
mod types;

pub use crate::table::overlay::{EXISTS_COLUMN, key_columns, keyed_schema};
pub use inputs::{Input, TARGET_CATALOG};
pub use options::{Argument, Constant, Pins, PostgresOptions, StatementOptions, notices_of, pins_of, warnings_of};
pub use statement::Description;
pub use types::{PgType, Scalar};
