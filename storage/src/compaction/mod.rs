//! Compaction: which SSTables to merge is a pure choice, what of each row stays is a pure rule, a worker does it.

mod aggregates;
mod outputs;
mod pool;
mod range_deletes;
mod rate_limiter;
mod retain;
mod snapshot_list;
mod space;
mod strategy;
mod worker;

pub(crate) use outputs::{Names, Output, Outputs, Target};
pub(crate) use pool::Pool;
pub(crate) use rate_limiter::Pace;
pub(crate) use retain::{AGE_SLACK, Below, Between, Retention};
pub(crate) use snapshot_list::Points;
pub(crate) use space::kept_bytes;
pub(crate) use strategy::{Choice, MAX_SLICES, Merging, Situation, Strategy, Trigger, keys_meet, months_until};
pub(crate) use worker::{flush, merge};
