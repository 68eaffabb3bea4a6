//! TODO-DOC

pub(crate) mod affected_rows;
pub(crate) mod affected_windows;
pub(crate) mod append_delta;
pub(crate) mod dirty_keys;
pub(crate) mod semi_join;
pub(crate) mod window_plan;
