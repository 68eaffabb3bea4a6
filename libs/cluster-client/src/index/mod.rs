//! Secondary index reads: ranges of index entries go in, and the key ranges of candidate rows in the base table come out.
//!
//! An index reflects its base table at a cursor, which can be before or after the version of a read. The candidates are the rows that
//! the index lists, and the matching rows that changed between the two versions. They include every matching row at the read's
//! version. The caller reads them from the base table and tests them again, so masks, row policies and expiry apply as in a scan.
//!
//! - `probe` chooses an index for the predicates of a read.
//! - `status` reports the state, size and lag of indexes.

mod probe;
mod status;

pub use probe::IndexProbe;
pub use status::{IndexState, IndexStatus};

use crate::rows::ranges::merged;
use crate::scan::scan;
use crate::{Cluster, TabletScan, with_rows_examined};
use arrow::array::{AsArray, BinaryArray, RecordBatch};
use arrow::compute::partition;
use common::key::KeyRange;
use common::row::ReadSpec;
use common::schema::{IndexLayout, Table};
use common::time::Micros;
use common::value::{Value, value_at};
use common::version::{RangeSet, VersionMap};
use common::{Error, Result};
use futures::TryStreamExt;
use protocol::catalog::indexes::ReadyIndex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::OnceCell;

/// The most changed rows between an index and a read. Their entries are held in memory.
const MAX_LAG_ROWS: u64 = 1 << 17;
/// The candidates of one value that [`IndexReader::first_candidates`] returns. One may be the row that the caller knows already.
const FIRST_CANDIDATES: usize = 2;
/// The entries that it reads in one request, for each value that is left and in all.
const FIRST_ENTRIES_PER_VALUE: u64 = 32;
const MAX_FIRST_ENTRIES: u64 = 1 << 17;
/// Its requests. Each skips the rest of the value in which the previous one has ended.
const MAX_FIRST_REQUESTS: usize = 64;

/// Why a read scans the base table instead of using an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexSkipped {
    /// More entries match than the limit allows.
    TooManyRows,
    /// Too many rows changed between the index and the read.
    Lagging,
    /// The index, or the changes since its cursor, cannot be read.
    Unavailable,
}

impl fmt::Display for IndexSkipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooManyRows => "too many rows match",
            Self::Lagging => "too many rows changed since its last update",
            Self::Unavailable => "it cannot be read",
        })
    }
}

/// Reads one index for one version of its base table.
#[derive(Debug)]
pub struct IndexReader {
    cluster: Arc<Cluster>,
    base: Arc<Table>,
    index: ReadyIndex,
    at: VersionMap,
    /// See [`TabletScan::aged_at`].
    aged_at: Option<Micros>,
    /// The entries of the rows that changed between the cursor and `at`, in both images.
    lag: OnceCell<Result<Vec<Vec<u8>>, IndexSkipped>>,
    rows_read: AtomicU64,
}

impl Cluster {
    /// The indexes of `base` that can be read. The caller's schema may be older than the catalog, so columns are matched by id.
    #[must_use]
    pub fn indexes(&self, base: &Table) -> Vec<ReadyIndex> {
        let fits = |index: &ReadyIndex| {
            let ids = index.columns.iter().filter_map(|name| base.column(name)).map(|column| &column.id);
            index.table.index.as_ref().is_some_and(|of| ids.eq(&of.column_ids)) && index.cursor.covers(&KeyRange::ALL)
        };
        self.catalog().indexes_of(base.id).filter(fits).collect()
    }
}

impl IndexReader {
    /// A reader for `base` at version `at`.
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, base: Arc<Table>, index: ReadyIndex, at: VersionMap) -> Self {
        Self { cluster, base, index, at, aged_at: None, lag: OnceCell::new(), rows_read: AtomicU64::new(0) }
    }

    /// The reader for a scan that judges ages at `time`. `None` if the index may lack rows that were visible then.
    #[must_use]
    pub fn aged_at(self, time: Option<Micros>) -> Option<Self> {
        let aged_at = time.filter(|_| self.base.max_age().is_some());
        aged_at.is_none_or(|time| self.index.aged_at.is_some_and(|own| own <= time)).then_some(Self { aged_at, ..self })
    }

    /// The index.
    #[must_use]
    pub fn index(&self) -> &ReadyIndex {
        &self.index
    }

    /// The entries and changed rows that tablets have examined for it.
    #[must_use]
    pub fn rows_read(&self) -> u64 {
        self.rows_read.load(Ordering::Relaxed)
    }

    /// Sorted, disjoint key ranges of the base table, which hold all rows whose entry is in `entries`, and possibly others.
    ///
    /// `limit` bounds the matching entries. The limit of the first call also bounds the changed rows.
    ///
    /// # Errors
    /// The reason for which the caller must scan the base table.
    pub async fn candidates(&self, entries: Vec<KeyRange>, limit: u64) -> Result<Vec<KeyRange>, IndexSkipped> {
        let entries = merged(entries);
        if entries.is_empty() {
            return Ok(Vec::new());
        }
        self.check_open(&entries)?;
        let lag = self.lag.get_or_init(|| async { self.or_skipped(self.read_lag(limit.min(MAX_LAG_ROWS)).await, IndexSkipped::Lagging) });
        let lag = lag.await.as_ref().map_err(|reason| *reason)?;
        let matching = lag.iter().filter(|entry| contains(&entries, entry)).map(|entry| self.base_range(entry));
        let changed = matching.collect::<Result<Vec<_>>>();
        let changed = self.or_skipped(changed.map(Some), IndexSkipped::Unavailable)?;
        let mut listed = self.or_skipped(self.read_entries(entries, limit).await, IndexSkipped::TooManyRows)?;
        listed.extend(changed);
        Ok(merged(listed))
    }

    /// As [`Self::candidates`], for rows whose keys have one of these event times. Changes at other times are not read.
    ///
    /// # Errors
    /// As there.
    pub async fn candidates_at(&self, times: &RangeSet, entries: Vec<KeyRange>, limit: u64) -> Result<Vec<KeyRange>, IndexSkipped> {
        let cursor = &self.index.cursor;
        match self.cluster.changed_times(&self.base, &cursor.min(&self.at), &cursor.max(&self.at)).await {
            Ok(Some(changed)) if changed.intersect(times).is_empty() && !entries.is_empty() => {
                self.check_open(&entries)?;
                self.or_skipped(self.read_entries(merged(entries), limit).await, IndexSkipped::TooManyRows).map(merged)
            }
            _ => self.candidates(entries, limit).await,
        }
    }

    /// The key ranges of a few base rows for each of `entries`, which are prefixes of `width` values. The index's lag is ignored.
    ///
    /// # Errors
    /// If the index cannot be read.
    pub async fn first_candidates(&self, entries: Vec<KeyRange>, width: usize) -> Result<Vec<KeyRange>, IndexSkipped> {
        self.check_open(&entries)?;
        self.or_skipped(self.read_first_entries(entries, width).await.map(Some), IndexSkipped::Unavailable)
    }

    /// A read would wait for the failover of an index tablet, although the base table can answer.
    fn check_open(&self, entries: &[KeyRange]) -> Result<(), IndexSkipped> {
        let is_open = self.cluster.tablets_in(&self.index.table, entries).is_ok_and(|tablets| tablets.iter().all(|tablet| tablet.open));
        if is_open { Ok(()) } else { Err(IndexSkipped::Unavailable) }
    }

    fn or_skipped<T>(&self, read: Result<Option<T>>, over_limit: IndexSkipped) -> Result<T, IndexSkipped> {
        let found = read.map_err(|error| {
            tracing::debug!(table = %self.base.name, index = %self.index.name, %error, "cannot read an index");
            IndexSkipped::Unavailable
        });
        found?.ok_or(over_limit)
    }

    fn count(&self, rows: u64) {
        self.rows_read.fetch_add(rows, Ordering::Relaxed);
    }

    /// At most `row_limit` entries: their first `width` values, and their base key. They are in order if they have values.
    async fn scan_entries(&self, ranges: Vec<KeyRange>, width: usize, row_limit: u64) -> Result<Vec<RecordBatch>> {
        let (table, spec) = (self.index.table.clone(), ReadSpec { ranges, row_limit, ..ReadSpec::default() });
        let columns = table.key.iter().take(width).map(|part| part.name.clone()).chain([IndexLayout::BASE_KEY.to_owned()]).collect();
        let wanted = TabletScan { columns, spec, any_order: width == 0, ..TabletScan::default() };
        let batches = scan(self.cluster.clone(), table, &KeyRange::ALL, wanted, Some(VersionMap::whole(self.index.version)));
        with_rows_examined(batches, |rows| self.count(rows)).try_collect().await
    }

    async fn read_entries(&self, ranges: Vec<KeyRange>, limit: u64) -> Result<Option<Vec<KeyRange>>> {
        let mut found = Vec::new();
        for batch in self.scan_entries(ranges, 0, limit.saturating_add(1)).await? {
            found.extend(base_keys(&batch)?.iter().flatten().map(IndexLayout::base_range));
        }
        Ok((found.len() as u64 <= limit).then_some(found))
    }

    async fn read_first_entries(&self, mut ranges: Vec<KeyRange>, width: usize) -> Result<Vec<KeyRange>> {
        let (mut found, mut requests) = (Vec::new(), 0);
        while !ranges.is_empty() && requests < MAX_FIRST_REQUESTS {
            requests += 1;
            let limit = (ranges.len() as u64 * FIRST_ENTRIES_PER_VALUE).min(MAX_FIRST_ENTRIES);
            let batches = self.scan_entries(ranges.clone(), width, limit).await?;
            for batch in &batches {
                let values =
                    partition(&batch.columns()[..width]).map_err(|e| Error::internal(format!("cannot group index entries: {e}")))?;
                let (keys, rows) = (base_keys(batch)?, values.ranges().into_iter().flat_map(|rows| rows.take(FIRST_CANDIDATES)));
                found.extend(rows.map(|row| IndexLayout::base_range(keys.value(row))));
            }
            let is_cut = batches.iter().map(RecordBatch::num_rows).sum::<usize>() as u64 == limit;
            let Some(last) = batches.iter().rfind(|batch| is_cut && batch.num_rows() > 0) else { break };
            let reached = self.last_prefix(last, width)?;
            ranges.retain(|range| range.start > reached.start);
        }
        Ok(found)
    }

    /// The entries that have the values of a batch's last row.
    fn last_prefix(&self, batch: &RecordBatch, width: usize) -> Result<KeyRange> {
        let parts = self.index.table.key.iter().zip(&batch.columns()[..width]);
        let values = parts.map(|(part, values)| value_at(part.codec.ty, values.as_ref(), batch.num_rows() - 1));
        IndexLayout::of(&self.index.table)?.prefix(&values.collect::<Result<Vec<_>>>()?)
    }

    async fn read_lag(&self, limit: u64) -> Result<Option<Vec<Vec<u8>>>> {
        let (layout, cursor) = (IndexLayout::of(&self.index.table)?, &self.index.cursor);
        let ages = self.aged_at.map(|time| (time, time));
        let changes =
            self.cluster.aged_changes(&self.base, layout.base_columns(&self.base), ages, &cursor.min(&self.at), &cursor.max(&self.at));
        let (mut batches, mut entries) = (with_rows_examined(changes, |rows| self.count(rows)), Vec::new());
        while let Some(batch) = batches.try_next().await? {
            layout.for_each_entry(&self.base, &batch, |_, entry| entries.push(entry.to_vec()))?;
            // A changed row has up to two images.
            if entries.len() as u64 > 2 * limit {
                return Ok(None);
            }
        }
        Ok(Some(entries))
    }

    fn base_range(&self, entry: &[u8]) -> Result<KeyRange> {
        match self.index.table.key_schema().decode(entry)?.pop() {
            Some(Some(Value::Bytes(key))) => Ok(IndexLayout::base_range(&key)),
            _ => Err(no_base_key()),
        }
    }
}

fn base_keys(entries: &RecordBatch) -> Result<&BinaryArray> {
    entries.columns().last().and_then(|keys| keys.as_binary_opt::<i32>()).ok_or_else(no_base_key)
}

fn no_base_key() -> Error {
    Error::internal("an index entry lacks the key of its row")
}

/// Whether one of the sorted, disjoint ranges holds the key.
fn contains(ranges: &[KeyRange], key: &[u8]) -> bool {
    let after = ranges.partition_point(|range| range.start.as_ref() <= key);
    ranges[..after].last().is_some_and(|range| range.contains(key))
}
