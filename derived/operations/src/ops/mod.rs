//! Operator commands and maintenance of derived tables.
//!
//! - `commands` handles backfill, invalidate, pause and cancel.
//! - `describe` returns the explanation, SQL and lineage of a definition.
//! - `audit` runs a definition's tests against the published rows.
//! - `table_diff` compares a table between two environments.
//! - `content_match` pairs the rows of a diff whose tables are stored by different inferred keys.
//! - `comparable` finds versions of two tables that can be compared.
//! - `verify` checks a table against its checksums and repairs it.
//! - `recompute` compares a table with its SQL, for `verify`.
//! - `scrubber` verifies tables in the background.

pub(crate) mod audit;
pub(crate) mod commands;
pub(crate) mod comparable;
mod content_match;
pub(crate) mod describe;
mod recompute;
pub(crate) mod scrubber;
pub(crate) mod table_diff;
pub(crate) mod verify;
