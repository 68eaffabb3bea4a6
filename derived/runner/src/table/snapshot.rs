//! Snapshot reads of a derived table at the base version of a run: rows by window or by key, and window records.

use super::merge_diff::qualifier_of;
use super::window_records::{self, WindowRecord};
use bytes::Bytes;
use cluster_client::Cluster;
use cluster_client::rows::merge::{Order, Rows, merged};
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::{ColumnRange, Columns, ReadSpec, Row};
use common::schema::Table;
use common::time::{Micros, TimeRange};
use common::version::{RangeSet, VersionMap};
use derived::artifact::OutputWindow;
use derived::definition::fold::Part;
use futures::TryStreamExt;
use futures::stream::{self, StreamExt};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Reads at once of windows that lie scattered.
const MAX_READS: usize = 8;
/// Rows of a merge that are read by their keys; of more all rows of the table are read.
pub const MAX_KEYS: usize = 10_000;

/// A derived table at one version.
pub struct TargetSnapshot<'a> {
    /// The cluster.
    pub cluster: &'a Arc<Cluster>,
    /// The table.
    pub table: &'a Arc<Table>,
    /// Its version; 0: it holds nothing.
    pub version: Seq,
}

impl TargetSnapshot<'_> {
    /// Its visible rows in key order; of a table with windows, at least those that lie in `windows`.
    pub fn rows(&self, windows: Option<(&OutputWindow, &RangeSet)>) -> Rows {
        self.rows_in(vec![self.table.key_schema().data_range()], windows)
    }

    /// As [`Self::rows`], within sorted key ranges.
    pub fn rows_in(&self, ranges: Vec<KeyRange>, windows: Option<(&OutputWindow, &RangeSet)>) -> Rows {
        if ranges.is_empty() {
            return stream::empty().boxed();
        }
        let all = ReadSpec { ranges, ..ReadSpec::default() };
        let Some(times) = windows.and_then(|(window, windows)| self.event_times(window, windows)) else { return self.read(all) };
        merged(times.into_iter().map(|times| self.read(ReadSpec { event_time: Some(times), ..all.clone() })).collect(), Order::default())
    }

    /// Whether the key of a row says in which window it lies.
    #[must_use]
    pub fn has_time_in_key(&self, window: &OutputWindow) -> bool {
        self.table.time_column.as_ref() == Some(&window.time_column) && self.table.key_part(&window.time_column).is_some()
    }

    /// Its visible rows of these keys, in key order.
    pub fn rows_of(&self, keys: &BTreeSet<Bytes>) -> Rows {
        if keys.is_empty() {
            return stream::empty().boxed();
        }
        self.read(ReadSpec { ranges: keys.iter().map(|key| KeyRange::single(key)).collect(), ..ReadSpec::default() })
    }

    /// Of a merge with windows: its visible rows in key order, at least those of `keys` and those with parts of some windows.
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn rows_with_parts(&self, windows: &RangeSet, mut keys: BTreeSet<Bytes>) -> Result<Rows> {
        let Some(family) = self.table.family(Part::FAMILY).map(|f| f.id) else { return Ok(self.rows(None)) };
        let parts = |&(start, end): &(Micros, Micros)| ColumnRange { family, start: qualifier_of(start), end: Some(qualifier_of(end)) };
        let columns = Columns::Ranges(windows.joined(MAX_READS).ranges().iter().map(parts).collect());
        let mut found = self.read(ReadSpec { columns, ..ReadSpec::range(self.table.key_schema().data_range()) });
        while keys.len() <= MAX_KEYS {
            match found.try_next().await? {
                Some(rows) => keys.extend(rows.into_iter().map(|row| row.key)),
                None => return Ok(self.rows_of(&keys)),
            }
        }
        Ok(self.rows(None))
    }

    /// The records of all runs that made some of these windows, and few others.
    ///
    /// # Errors
    /// `Unavailable` and the like; `Corrupt` for a record that does not decode.
    pub async fn records(&self, windows: &RangeSet) -> Result<Vec<WindowRecord>> {
        let rows: Vec<Vec<Row>> =
            self.read(ReadSpec { ranges: window_records::ranges(windows), ..ReadSpec::default() }).try_collect().await?;
        rows.iter().flatten().map(window_records::decode).collect()
    }

    fn read(&self, spec: ReadSpec) -> Rows {
        if self.version == Seq::ZERO {
            return stream::empty().boxed();
        }
        self.cluster.read(self.table, spec, Some(VersionMap::whole(self.version)))
    }

    /// What to read for some windows, without much of what lies between them. Only a time in the key is the same in every version
    /// of a row, and unknown for none.
    fn event_times(&self, window: &OutputWindow, windows: &RangeSet) -> Option<Vec<TimeRange>> {
        let times = |&(start, end): &(Micros, Micros)| TimeRange { start: window.time_value(start), end: window.time_value(end) };
        self.has_time_in_key(window).then(|| windows.joined(MAX_READS).ranges().iter().map(times).collect())
    }
}
