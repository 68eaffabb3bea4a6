//! A PromQL engine without I/O: a query and pages of series go in, and the JSON of Prometheus's HTTP API comes out.
//!
//! - `parse` checks the limits of the query text, and calls `promql-parser`.
//! - `plan` turns the syntax tree into a [`Plan`]: operations in postfix order, each with its evaluation times.
//! - `evaluation` runs them on a stack, and pauses at each selector until the caller has supplied its series.
//! - `scan` reduces each series as it arrives, with the window functions of `range`, so that samples are not retained.
//! - `operators` work on whole vectors, one series at a time.
//! - `budget` bounds memory and stops cancelled queries.
//!
//! Times and durations are in microseconds. Results follow Prometheus 2.42; `docs/reference/promql.md` has the details.

mod budget;
mod error;
mod evaluation;
mod json;
mod labels;
mod operators;
mod parse;
mod plan;
mod range;
mod scan;
mod statistics;
#[cfg(test)]
mod tests;
mod time;
mod vector;

pub use budget::{Budget, CancelOnDrop, MemoryPool};
pub use error::{Error, Result};
pub use evaluation::Evaluation;
pub use json::Document;
pub use labels::Labels;
pub use parse::{format_query, parse_selector};
pub use plan::{Plan, Selection};
pub use scan::StoredSeries;
pub use time::{DEFAULT_LOOKBACK, parse_duration, parse_time};
