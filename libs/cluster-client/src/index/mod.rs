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
use crate::{Cluster, with_rows_examined};
use arrow::array::AsArray;
use common::key::KeyRange;
use common::row::ReadSpec;
use common::schema::{IndexLayout, Table};
use common::value::Value;
use common::version::VersionMap;
use common::{Error, Result};
use futures::TryStreamExt;
use protocol::catalog::indexes::ReadyIndex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::OnceCell;

/// The most changed rows between an index and a read. Their entries are held in memory.
const MAX_LAG_ROWS: u64 = 1 << 17;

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
        Self { cluster, base, index, at, lag: OnceCell::new(), rows_read: AtomicU64::new(0) }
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
        // A read would wait for the failover of an index tablet, although the base table can answer.
        if !self.cluster.tablets_in(&self.index.table, &entries).is_ok_and(|tablets| tablets.iter().all(|tablet| tablet.open)) {
            return Err(IndexSkipped::Unavailable);
        }
        let lag = self.lag.get_or_init(|| async { self.or_skipped(self.read_lag(limit.min(MAX_LAG_ROWS)).await, IndexSkipped::Lagging) });
        let lag = lag.await.as_ref().map_err(|reason| *reason)?;
        let matching = lag.iter().filter(|entry| contains(&entries, entry)).map(|entry| self.base_range(entry));
        let changed = matching.collect::<Result<Vec<_>>>();
        let changed = self.or_skipped(changed.map(Some), IndexSkipped::Unavailable)?;
        let mut listed = self.or_skipped(self.read_entries(entries, limit).await, IndexSkipped::TooManyRows)?;
        listed.extend(changed);
        Ok(merged(listed))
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

    async fn read_entries(&self, ranges: Vec<KeyRange>, limit: u64) -> Result<Option<Vec<KeyRange>>> {
        let spec = ReadSpec { ranges, row_limit: limit.saturating_add(1), ..ReadSpec::default() };
        let (columns, version) = (vec![IndexLayout::BASE_KEY.to_owned()], VersionMap::whole(self.index.version));
        let mut batches = with_rows_examined(self.cluster.scan(&self.index.table, columns, spec, Some(version)), |rows| self.count(rows));
        let mut found = Vec::new();
        while let Some(batch) = batches.try_next().await? {
            let keys = batch.columns().first().and_then(|keys| keys.as_binary_opt::<i32>()).ok_or_else(no_base_key)?;
            found.extend(keys.iter().flatten().map(IndexLayout::base_range));
        }
        Ok((found.len() as u64 <= limit).then_some(found))
    }

    async fn read_lag(&self, limit: u64) -> Result<Option<Vec<Vec<u8>>>> {
        let (layout, cursor) = (IndexLayout::of(&self.index.table)?, &self.index.cursor);
        let changes = self.cluster.changes(&self.base, layout.base_columns(&self.base), &cursor.min(&self.at), &cursor.max(&self.at));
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

fn no_base_key() -> Error {
    Error::internal("an index entry lacks the key of its row")
}

/// Whether one of the sorted, disjoint ranges holds the key.
fn contains(ranges: &[KeyRange], key: &[u8]) -> bool {
    let after = ranges.partition_point(|range| range.start.as_ref() <= key);
    ranges[..after].last().is_some_and(|range| range.contains(key))
}
