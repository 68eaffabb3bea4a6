//! Change detection: turns changes of input tables into dirty windows of the derived tables that read them.
//!
//! - `input_tracker` combines the other parts and keeps their results between ticks.
//! - `definition_cache` holds the compiled definitions.
//! - `input_versions` polls the versions of inputs without windows.
//! - `polls` keeps the polls by the cuts that include them.
//! - `targets` finds the cut at which each table reads its inputs.
//! - `min_event_time` finds the earliest row of an input.
//! - `change_scan` finds the event times that changed between two versions.
//! - `confirm_ranges` decides which reported changes must be confirmed by reading rows.
//! - `change_filter` drops changed rows that a definition's predicates exclude.
//! - `lookup_windows` maps changed lookup rows to windows.
//! - [`probe`] evaluates a definition's SQL for those two in a query worker.
//! - `referenced_tables` watches the tables that data tests read.
//! - `cursors` persists input cursors when no run does.

pub(crate) mod change_filter;
pub mod change_scan;
pub(crate) mod confirm_ranges;
pub mod cursors;
pub(crate) mod definition_cache;
pub(crate) mod followed;
pub mod input_tracker;
pub(crate) mod input_versions;
pub(crate) mod lookup_windows;
pub(crate) mod min_event_time;
pub(crate) mod polls;
pub mod probe;
pub(crate) mod referenced_tables;
pub(crate) mod targets;
