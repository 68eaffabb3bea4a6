//! A PromQL engine without I/O: a query and pages of series go in, and the JSON of Prometheus's HTTP API comes out.
//!
//! - `syntax` parses the query text, and checks its types and limits.
//! - `plan` turns the syntax tree into a [`Plan`]: operations in postfix order, each with its evaluation times.
//! - `machine` runs them on a stack, and `evaluation` divides a long range into pieces that fit in memory.
//! - `scan` reduces each series as it arrives, with the window functions of `range`, so that samples are not retained.
//! - `operators` work on the sparse vectors of `vector`. `histograms` has the mathematics of histograms.
//! - `budget` bounds memory and stops cancelled queries. `context` adds the annotations.
//!
//! Times and durations are in microseconds. Results follow Prometheus 3; `docs/reference/promql.md` has the details.

mod budget;
mod context;
mod error;
mod evaluation;
mod histograms;
mod json;
mod labels;
mod machine;
mod operators;
mod plan;
mod range;
mod scan;
mod statistics;
mod syntax;
#[cfg(test)]
mod tests;
mod time;
mod vector;

pub use budget::{Budget, CancelOnDrop, MemoryPool};
pub use error::{Error, Result};
pub use evaluation::Evaluation;
pub use json::Document;
pub use labels::Labels;
pub use plan::{Plan, Selection};
pub use scan::StoredSeries;
pub use syntax::{format_query, parse_selector};
pub use time::{DEFAULT_LOOKBACK, parse_duration, parse_time};
