//! TODO-DOC

pub(super) mod applied;
pub(super) mod deployed;
pub(super) mod git;
pub(super) mod markdown;
pub(super) mod offline;
pub(super) mod old_windows;
pub(super) mod plan_output;
pub(super) mod upload;
