//! Run computation: evaluates a definition's SQL and stages the resulting delta.
//!
//! - `pipeline` runs the stages of one run: compute, compare, stage.
//! - `evaluate` runs the queries and encodes their output.
//! - [`parallel`] executes a large run on the stage workers.
//! - `rebuild` computes and stages the state that deltas need.
//! - `lookback` finds result rows that are dated before a table's first window.
//! - `opt_out` fails the runs of a definition that lacks the opt-out of a source.
//! - `stage_stats` measures the cost of each stage.
//! - [`worker`] runs the pipeline in child processes with a memory limit.
//! - [`in_memory`] computes a definition over fixture rows, without a cluster.

pub(crate) mod evaluate;
pub mod in_memory;
pub(crate) mod lookback;
mod opt_out;
pub mod parallel;
pub(crate) mod pipeline;
pub(crate) mod rebuild;
pub(crate) mod stage_stats;
pub mod worker;
