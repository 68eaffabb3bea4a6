//! The target table of a run: reads its stored rows, computes the edits to stage, and checks constraints.
//!
//! - `snapshot` reads the table at one version.
//! - `stored_row` decodes a stored row and computes its checksum.
//! - `diff` compares a run's output with the stored rows.
//! - `weighted_delta` adds and removes the rows that a delta plan returns.
//! - `merge_parts` and `merge_diff` encode, fold and compare the parts of the `merge` strategy.
//! - `scd2_diff` closes and adds the versions of the `scd2` strategy.
//! - `added_columns` computes the edits for newly added columns.
//! - `window_records` stores which run produced which windows.
//! - `tally` sums the rows that a run removes and adds, for those records. `row_digests` gives the share of one stored row.
//! - `row_checks` and `unique_check` enforce the definition's tests and unique key.
//! - `test_failures` summarizes the rows that fail a test.
//! - `encode` turns query output into stored rows.
//! - `state` keeps the state of delta plans in hidden rows.

pub(crate) mod added_columns;
pub(crate) mod diff;
pub mod encode;
pub(crate) mod merge_diff;
pub(crate) mod merge_parts;
pub(crate) mod row_checks;
pub mod row_digests;
pub(crate) mod scd2_diff;
pub mod snapshot;
pub mod state;
pub mod stored_row;
pub mod tally;
pub(crate) mod test_failures;
pub(crate) mod unique_check;
pub(crate) mod weighted_delta;
pub mod window_records;
