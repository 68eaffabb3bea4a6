//! Scheduling: decides which runs start, and when rebuilt tables go into production.
//!
//! - `scheduler` is the tick loop. `scheduler::health` keeps the states, lags and alerts of tables.
//! - `next_run` selects a table's next run and its windows.
//! - `delta_windows` finds the due windows that one delta can take.
//! - `size_estimate` classifies a run as small or large.
//! - `pin_inputs` builds the run spec with pinned input versions.
//! - `retries` records failed runs, and decides when they are tried again.
//! - `cron` tracks the progress of tables that have a schedule.
//! - `proposals` finds what the masters need to know of cuts.
//! - `pacing` spaces the cuts.
//! - `shares` measures the load of tables, by which the gateways share them.
//! - `peers` follows the tables that other processes run.
//! - `promotion` decides when rebuilt tables are ready.
//! - `cutover` swaps them in and moves their readers' cursors.
//! - `auditor` runs data tests on stored rows.

pub(crate) mod auditor;
pub(crate) mod cron;
pub(crate) mod cutover;
pub(crate) mod delta_windows;
pub(crate) mod next_run;
pub(crate) mod pacing;
pub(crate) mod peers;
pub(crate) mod pin_inputs;
pub(crate) mod promotion;
pub(crate) mod proposals;
pub(crate) mod retries;
pub(crate) mod scheduler;
pub(crate) mod shares;
pub(crate) mod size_estimate;
