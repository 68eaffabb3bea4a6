//! TODO-DOC

pub(crate) mod cron;
pub(crate) mod cutover;
pub(crate) mod next_run;
pub(crate) mod pin_inputs;
pub(crate) mod promotion;
pub(crate) mod scheduler;
pub(crate) mod size_estimate;
