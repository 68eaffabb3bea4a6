//! TODO-DOC

pub(super) mod arrow;
pub(super) mod cache_admission;
pub(super) mod merge_free;
pub(super) mod partial_aggregates;
