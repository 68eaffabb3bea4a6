//! Compaction: merges SSTables and drops obsolete versions. Picking and retention are pure functions, and a worker does the I/O.
//!
//! - `strategy`: picks the SSTables to merge, drop or move.
//! - `snapshot_list`: the seqs that must stay readable.
//! - `retain`, `aggregates`, `range_deletes`: decide which cells and tombstones to keep.
//! - `worker`, `chunk`, `column_chunk`: run one merge, and pass its rows from the reading task to the writing one.
//! - `outputs`: writes one series of SSTables per time slice.
//! - `series`: flushes and merges the samples of metrics tables.
//! - `pool`: the background threads for flushes and compactions.
//! - `rate_limiter`: bounds compaction throughput.
//! - `space`: estimates space amplification.

mod aggregates;
mod chunk;
mod column_chunk;
mod outputs;
mod pool;
mod range_deletes;
mod rate_limiter;
mod retain;
pub(crate) mod series;
mod snapshot_list;
mod space;
mod strategy;
mod worker;

pub(crate) use outputs::{Names, Output, Outputs, Target};
pub(crate) use pool::Pool;
pub(crate) use rate_limiter::RateLimiter;
pub(crate) use retain::{AGE_SLACK, Below, Between, Retention};
pub(crate) use snapshot_list::SnapshotList;
pub(crate) use space::{kept_bytes, sorted_runs};
pub(crate) use strategy::{
    Choice, MAX_SLICES, MergePlan, PickerInput, Strategy, Trigger, beside_base, keys_meet, months_until, next_base, purge_step,
};
pub(crate) use worker::{flush, merge};
