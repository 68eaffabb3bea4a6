//! TODO-DOC

pub(crate) mod alerts;
pub(crate) mod backfill_progress;
pub(crate) mod failure_bisect;
pub(crate) mod report;
pub(crate) mod shared_state;
pub(crate) mod wait_reasons;
