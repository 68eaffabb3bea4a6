//! TODO-DOC

pub(crate) mod change_filter;
pub(crate) mod change_scan;
pub(crate) mod confirm_ranges;
pub(crate) mod cursors;
pub(crate) mod definition_cache;
pub(crate) mod input_tracker;
pub(crate) mod input_versions;
pub(crate) mod lookup_windows;
pub(crate) mod min_event_time;
pub mod probe;
