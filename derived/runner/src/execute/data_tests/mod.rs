//! Data tests on the rows that readers see, whatever the strategy: a definition and rows go in, and the failing rows come out.
//!
//! - `evaluation` runs tests on a relation. The other two share it, so a run and an audit agree.
//! - `written_rows` tests the rows that a run is about to publish.
//! - `stored_rows` tests a published version.
//! - `self_references` encodes the values of references within one table, so that a run need not hold all its rows.

pub(crate) mod evaluation;
pub(crate) mod self_references;
pub mod stored_rows;
pub(crate) mod written_rows;
