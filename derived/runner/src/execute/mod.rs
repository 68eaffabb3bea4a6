//! Execution: carries out the plan of a run, and stages the edits of its table. `pipeline` has the order.
//!
//! | Stage | Modules |
//! |---|---|
//! | Find a process | `admission`, `concurrency`, `backend`, [`worker`]; `attempts` repeats a run that lacked memory |
//! | Prepare | [`key_layout`], `facts`, `prepare` |
//! | Compute a delta | `step`; `handover` passes its changes to readers |
//! | Or recompute rows | `recompute` selects them, `evaluate` and `results` run the SQL, `rebuild` builds the state |
//! | Compare and stage | `staging`, `in_process` or [`parallel`], [`data_tests`] |
//! | Record | `ticks`, `stage_stats` |
//!
//! [`in_memory`] computes a definition over fixture rows, without a cluster.

pub(crate) mod admission;
pub(crate) mod attempts;
pub(crate) mod backend;
pub(crate) mod concurrency;
pub mod data_tests;
pub(crate) mod evaluate;
pub(crate) mod facts;
pub(crate) mod handover;
pub mod in_memory;
pub(crate) mod in_process;
pub mod key_layout;
pub mod parallel;
pub(crate) mod pipeline;
pub(crate) mod prepare;
pub(crate) mod rebuild;
pub(crate) mod recompute;
pub(crate) mod results;
pub(crate) mod stage_stats;
pub(crate) mod staging;
pub(crate) mod step;
pub(crate) mod ticks;
pub mod worker;
