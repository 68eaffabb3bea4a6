//! Run execution: claims the windows of a run, has them computed, and publishes the result.
//!
//! - `executor` implements the claim, stage and publish protocol.
//! - `attempts` repeats a run that has run out of memory or lost a stage worker.
//! - `claims` renews and releases claims.
//! - `admission` decides whether a run may start, and which long run makes room for it.
//! - `concurrency` enforces that, and batches publishes.
//! - `auditor` runs data tests on stored rows.
//! - `backend` executes a run in this process or in a worker.

pub(crate) mod admission;
pub(crate) mod attempts;
pub(crate) mod auditor;
pub(crate) mod backend;
pub(crate) mod claims;
pub(crate) mod concurrency;
pub(crate) mod executor;
