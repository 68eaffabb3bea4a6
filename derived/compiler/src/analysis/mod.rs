//! Static analysis of DataFusion logical plans and of the table dependency graph.
//!
//! - [`bounds`]: infers the time range of each input that a window reads.
//! - [`affected_rows`]: generates a query from changed input rows to the output rows that they can affect.
//! - [`lineage`]: column-level lineage.
//! - `partitioning`: the output columns to which a row policy can move.
//! - `graph`: topological order, reachability and cycles.

pub mod affected_rows;
pub mod bounds;
pub(crate) mod graph;
pub mod lineage;
pub mod partitioning;
