//! Run computation: evaluates a definition's SQL and stages the resulting delta.
//!
//! - `pipeline` runs the stages of one run: compute, compare, stage.
//! - `results` runs the queries, and `evaluate` plans them and encodes their output.
//! - `in_process` compares a result that fits in memory with the stored rows.
//! - [`parallel`] compares a larger one by an external sort, in this process or on the stage workers.
//! - `rebuild` computes and stages the state that deltas need.
//! - `lookback` finds result rows that are dated before a table's first window.
//! - `opt_out` fails the runs of a definition that lacks the opt-out of a source.
//! - `stage_stats` measures the cost of each stage.
//! - [`worker`] runs the pipeline in child processes with a memory limit.
//! - [`in_memory`] computes a definition over fixture rows, without a cluster.

pub(crate) mod evaluate;
pub mod in_memory;
mod in_process;
pub(crate) mod lookback;
mod opt_out;
pub mod parallel;
pub(crate) mod pipeline;
pub(crate) mod rebuild;
mod results;
pub(crate) mod stage_stats;
mod staging;
pub mod worker;
