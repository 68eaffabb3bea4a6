//! Read path of a tablet.
//!
//! - `point`: point lookups.
//! - `scan`: scans at a snapshot, and reads of changes.
//! - `scan_parts`: the key ranges of a parallel scan.
//! - `select`: the series of a metrics table.
//! - `preload`: loads indexes and filters before reads need them.
//! - `change_log`: pages of the change log.
//! - `changed_times`: the event-time ranges that changed.
//! - `history`: the version at an earlier time.
//! - `key_samples`: the distribution of bytes over keys.

pub(super) mod change_log;
pub(super) mod changed_times;
mod history;
pub(super) mod key_samples;
pub(super) mod point;
pub(super) mod preload;
pub(super) mod scan;
mod scan_parts;
mod select;
