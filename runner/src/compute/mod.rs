//! TODO-DOC

pub(crate) mod evaluate;
pub mod in_memory;
pub(crate) mod lookback;
pub(crate) mod pipeline;
pub(crate) mod stage_stats;
pub mod worker;
