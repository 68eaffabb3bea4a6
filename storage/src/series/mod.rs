//! Read path of metrics tables and their roll-ups: merges the series of heads and files in key order.
//!
//! - `file_cursor`: the selected chunks of one file, with readahead.
//! - `row_cursor`: the roll-ups that are still stored as rows.
//! - `merge`: the merging iterator, which returns all versions. Compaction uses it too.
//! - `visibility`, `samples`: the samples that are visible at a seq.
//! - `select`, `rows`, `changes`: return those samples as series, as rows and as changed rows.

mod changes;
mod file_cursor;
mod merge;
mod row_cursor;
mod rows;
mod samples;
mod select;
mod visibility;

pub(crate) use changes::changes;
pub(crate) use merge::{MergeOptions, SeriesMerge};
pub(crate) use rows::{SampleRows, hidden_rows};
pub(crate) use samples::SampleCursor;
pub(crate) use select::select;
pub use select::{SeriesBatches, SeriesSpec};

use crate::sstable::Reader;
use common::key::KeyRange;
use common::schema::Table;
use common::time::Micros;
use series_model::{InclusiveTimeRange, KeyBounds};
use std::fmt::Debug;
use std::ops::Deref;

/// An open file that a stream can own.
pub(crate) trait File: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static {}

impl<R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static> File for R {}

pub(crate) fn key_bounds(range: &KeyRange) -> KeyBounds {
    KeyBounds::new(&range.start, range.end.as_deref())
}

/// The times in all of `ranges` at which the table's samples or roll-ups have not expired.
pub(crate) fn live_times(table: &Table, now: Micros, ranges: impl IntoIterator<Item = common::time::TimeRange>) -> InclusiveTimeRange {
    let inclusive = |range: common::time::TimeRange| match range.end {
        Micros::MAX => InclusiveTimeRange::new(range.start.0, i64::MAX),
        end => end.0.checked_sub(1).map_or(InclusiveTimeRange::EMPTY, |max| InclusiveTimeRange::new(range.start.0, max)),
    };
    let oldest = if table.is_metrics() { table.expired_before() } else { table.max_age().map_or(Micros::MIN, |age| now.before(age)) };
    ranges.into_iter().map(inclusive).fold(InclusiveTimeRange::new(oldest.0, i64::MAX), InclusiveTimeRange::intersect)
}
