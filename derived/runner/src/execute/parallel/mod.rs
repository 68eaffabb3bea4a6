//! Distributed runs: the stage workers evaluate the SQL, compute the delta and stage it, each for its partitions of the row keys.
//!
//! ```text
//! SQL ── encode ──┐ shuffle by row key
//!                 ├─► sort, compare, stage ─► shuffle by unique value ─► sort, check ─► one summary per partition
//! stored rows ────┘
//! ```
//!
//! The process of the run receives only the summaries. It stages the window records from them, and the run is published as any other.
//! No task is repeated once rows may be staged, because a tablet keeps the first part of each number. A lost worker fails the attempt,
//! its staged rows are dropped, and the executor starts another one.
//!
//! - `coordinator` builds the plan and sums the summaries.
//! - `local` executes the same steps in one partition, for a result that exceeds the memory of its process.
//! - `state` has the steps for the hidden state of a rebuild, and `state_plan` builds their plan.
//! - `job` is the part of the run that every task needs.
//! - `operator` is the plan node of all steps, with its codec.
//! - `entry` is the row format of the shuffles, and `sorted` groups entries with an external sort.
//! - `route` maps a row key to its shuffle key.
//! - `output_rows` and `stored_rows` produce the two inputs of the comparison.
//! - `compare` computes the delta of some keys, and `partition` stages the deltas of one partition.
//! - `unique` checks the uniqueness constraints, and with `references` also the references within the table.

mod compare;
mod coordinator;
mod entry;
mod job;
mod local;
mod operator;
mod output_rows;
mod partition;
mod references;
mod route;
mod sorted;
mod state;
mod state_plan;
mod stored_rows;
mod unique;

pub(super) use coordinator::{ParallelRun, Staged, run_stage};
pub(super) use entry::{Entry, Kind};
pub(super) use job::Job;
pub(super) use local::stage_here;
pub use operator::codec;
pub(super) use sorted::SortedEntries;
pub(super) use state::{StateQuery, state_batch};
pub(super) use state_plan::stage_state;
