//! Keyed reads: values of some columns go in, and the rows that have them at one version of a table come out.
//!
//! A read seeks by a prefix of the row key or through a secondary index. Without either, it scans the table with a filter.
//!
//! - `path` chooses the access path, and turns keys into key ranges.
//! - `index_filter` narrows the scan of a SQL query through an index on its filters.
//! - `join_lookup` narrows it to the keys of a join's build side, and `inferred` to those of an inferred key.
//! - `spans` reads ranges of a column.

mod index_filter;
mod inferred;
mod join_lookup;
mod path;
mod spans;

pub(crate) use index_filter::{IndexFilter, IndexOutcome};
pub(crate) use inferred::inferred_ranges;
pub(crate) use join_lookup::JoinLookup;
pub use path::Path;
pub use spans::Spans;

use crate::filter_pushdown::PushedFilters;
use crate::row_predicates::{MAX_IN_LIST_VALUES, type_of};
use cluster_client::rows::ranges::intersection;
use cluster_client::{Cluster, TableSample, TabletScan, with_rows_examined};
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::predicate::{KeySet, Predicate, Test};
use common::row::ReadSpec;
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::value::value_at;
use common::version::VersionMap;
use datafusion::arrow::array::{Array, ArrayRef, RecordBatch};
use datafusion::logical_expr::Expr;
use futures::{StreamExt, TryStreamExt, stream};
use path::{Paths, seek_limit};
use protocol::catalog::Tablet;
use protocol::rpc::tablet::{KeyFilter, StatusResponse};
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The tablets that one lookup reads at once.
const CONCURRENT_TABLETS: usize = 8;
/// A lookup scans the table if an index lists more than one row of this many.
const ROWS_PER_CANDIDATE: u64 = 8;
/// A lookup of single rows sends no predicates if it reads less than one row of this many.
const ROWS_PER_UNFILTERED_KEY: u64 = 64;
/// How long [`KeyedReader::with_sample`] waits for a sample.
const SAMPLE_WAIT: Duration = Duration::from_secs(5);
/// Without a sample, a key is assumed to select the number of rows raised to this power.
const UNKNOWN_FAN_OUT_EXPONENT: f64 = 0.25;

/// The best access path for some columns, with estimates.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Access {
    /// The kind of path.
    pub path: Path,
    /// The estimated number of rows that one key selects.
    pub rows_per_key: f64,
    /// The estimated number of rows in the table.
    pub table_rows: u64,
}

/// Reads rows by key from one version of a table. It applies no access policy, so it is only for runs.
#[derive(Debug)]
pub struct KeyedReader {
    paths: Paths,
    tablets: Vec<(Tablet, StatusResponse)>,
    sample: Option<Arc<TableSample>>,
    base_rows_read: AtomicU64,
    max_bytes: usize,
    /// The time at which the ages of the rows in each key range are judged.
    ages: Vec<(KeyRange, Option<Micros>)>,
}

impl KeyedReader {
    /// A reader with the indexes that are ready now. `tablets` is the table's [`Cluster::status`].
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, table: Arc<Table>, version: VersionMap, tablets: Vec<(Tablet, StatusResponse)>) -> Self {
        Self {
            paths: Paths::new(cluster, table, version, None),
            ages: vec![(KeyRange::ALL, None)],
            tablets,
            sample: None,
            base_rows_read: AtomicU64::new(0),
            max_bytes: usize::MAX,
        }
    }

    /// Makes a lookup give up, as for too many rows, once its result exceeds this size.
    pub fn limit_bytes(&mut self, bytes: usize) {
        self.max_bytes = bytes;
    }

    /// Reads another version from now on. `ages` covers all keys, and has the [`TabletScan::aged_at`] of each range.
    pub fn move_to(&mut self, version: VersionMap, ages: Vec<(KeyRange, Option<Micros>)>) {
        self.count(self.paths.index_rows_read());
        let earliest = ages.iter().filter_map(|(_, time)| *time).min();
        (self.paths, self.ages) = (Paths::new(self.paths.cluster.clone(), self.paths.table.clone(), version, earliest), ages);
    }

    /// Whether the table's event time is a key part, so that its files are cut into time slices.
    #[must_use]
    pub fn is_sliced(&self) -> bool {
        self.paths.table.time_column.as_deref().is_some_and(|name| self.paths.table.key_part(name).is_some())
    }

    /// Bases the estimates of [`Self::access`] on a sample. A process reads a few thousand rows for it, and caches them for some minutes.
    #[must_use]
    pub async fn with_sample(self) -> Self {
        let sample = self.paths.cluster.sample(&self.paths.table, &self.tablets, SAMPLE_WAIT).await;
        Self { sample, ..self }
    }

    /// The estimated number of rows in the table.
    #[must_use]
    pub fn table_rows(&self) -> u64 {
        self.tablets.iter().map(|(_, status)| status.row_estimate).sum()
    }

    /// The rows that tablets have examined so far: base rows, also those that failed a filter, index entries, and an index's lag.
    #[must_use]
    pub fn rows_read(&self) -> u64 {
        self.base_rows_read.load(Ordering::Relaxed) + self.paths.index_rows_read()
    }

    /// The path that [`Self::lookup`] takes for keys of these columns. It does no I/O.
    #[must_use]
    pub fn access(&self, columns: &[String]) -> Access {
        let (route, table_rows) = (self.paths.route(columns), self.table_rows());
        let used = if route.positions.is_empty() { columns.iter().collect() } else { route.columns(columns) };
        let rows = table_rows.max(1) as f64;
        let distinct = |name: &&String| self.sample.as_ref().and_then(|sample| sample.column(name)).map(|column| column.distinct.max(1.0));
        let sampled = used.iter().map(distinct).product::<Option<f64>>().map(|keys| (rows / keys).max(1.0));
        let rows_per_key = if route.is_unique { 1.0 } else { sampled.unwrap_or_else(|| rows.powf(UNKNOWN_FAN_OUT_EXPONENT)) };
        Access { path: route.path(), rows_per_key, table_rows }
    }

    /// The `output` columns of the rows whose `columns` equal one of `keys`, each row once. Other rows may be among them.
    ///
    /// `keys` has one array for each column, of that column's type, and a null matches a null. Without columns, all rows match.
    /// Rows that fail one of `filters` may be left out. The result is `None` if more than `max_rows` rows would have to be read.
    ///
    /// # Errors
    /// Those of a tablet scan, and `Internal` for keys of another type.
    pub async fn lookup(
        &self,
        columns: &[String],
        keys: &[ArrayRef],
        output: &[String],
        filters: &[Expr],
        max_rows: u64,
    ) -> Result<Option<Vec<RecordBatch>>> {
        let table = &self.paths.table;
        if keys.first().is_some_and(|keys| keys.is_empty()) {
            return Ok(Some(Vec::new()));
        }
        let stop_at = self.rows_read().saturating_add(max_rows);
        let pushed = PushedFilters::of(table, &filters.iter().collect::<Vec<_>>());
        let mut scan = self.scan(&pushed, output)?;
        let limit = seek_limit(self.table_rows(), ROWS_PER_CANDIDATE).min(max_rows);
        match self.paths.ranges(columns, keys, limit).await? {
            Some(ranges) => {
                // A tablet evaluates a predicate on whole blocks, which costs more than it saves on single rows.
                if ranges.iter().all(KeyRange::is_single) && (ranges.len() as u64) < self.table_rows() / ROWS_PER_UNFILTERED_KEY {
                    scan.predicates.clear();
                }
                scan.spec.ranges = intersection(ranges, scan.spec.ranges);
            }
            // The estimate counts a row once in each SSTable, so it is trusted only with a margin.
            None if !pushed.narrows_scan() && self.table_rows() / 2 > max_rows => return Ok(None),
            None => filter_by_keys(&mut scan, table, columns, keys),
        }
        self.read(scan, stop_at).await
    }

    /// A few of the rows of each key, if an index finds them. Any row may be missing, and other rows may be among them.
    ///
    /// # Errors
    /// As [`Self::lookup`].
    pub async fn some_matches(&self, columns: &[String], keys: &[ArrayRef], output: &[String], max_rows: u64) -> Result<Vec<RecordBatch>> {
        let ranges = self.paths.some_ranges(columns, keys).await?;
        if ranges.is_empty() {
            return Ok(Vec::new());
        }
        Ok(self.seek(ranges, output, &[], max_rows).await?.unwrap_or_default())
    }

    /// As [`Self::lookup`], for the rows in some sorted key ranges of a table that has a version.
    ///
    /// # Errors
    /// Those of a tablet scan.
    pub async fn seek(
        &self,
        ranges: Vec<KeyRange>,
        output: &[String],
        filters: &[Expr],
        max_rows: u64,
    ) -> Result<Option<Vec<RecordBatch>>> {
        let mut scan = self.scan(&PushedFilters::of(&self.paths.table, &filters.iter().collect::<Vec<_>>()), output)?;
        scan.spec.ranges = intersection(ranges, scan.spec.ranges);
        self.read(scan, self.rows_read().saturating_add(max_rows)).await
    }

    fn scan(&self, pushed: &PushedFilters, output: &[String]) -> Result<TabletScan> {
        let spec = ReadSpec { ranges: pushed.ranges(&self.paths.table)?, event_time: pushed.event_time(), ..ReadSpec::default() };
        // An ordered scan would decode all keys of each block that it touches.
        Ok(TabletScan { columns: output.to_vec(), spec, predicates: pushed.predicates(), any_order: true, ..TabletScan::default() })
    }

    async fn read(&self, mut scan: TabletScan, stop_at: u64) -> Result<Option<Vec<RecordBatch>>> {
        let (Paths { cluster, table, version, .. }, ranges) = (&self.paths, std::mem::take(&mut scan.spec.ranges));
        if table.kind == TableKind::Derived && version.single() == Some(Seq::ZERO) {
            return Ok(Some(Vec::new()));
        }
        let mut parts = Vec::new();
        for (keys, aged_at) in &self.ages {
            let ranges: Vec<_> = ranges.iter().filter_map(|range| range.intersect(keys)).collect();
            for tablet in cluster.tablets_in(table, &ranges)? {
                let ranges = ranges.iter().filter(|range| range.intersect(&tablet.range).is_some()).cloned().collect();
                let wanted = TabletScan { spec: ReadSpec { ranges, ..scan.spec.clone() }, aged_at: *aged_at, ..scan.clone() };
                let batches = cluster.scan_tablet(table, &tablet, wanted, Some(version.clone()));
                parts.push(with_rows_examined(batches, |rows| self.count(rows)).boxed());
            }
        }
        let (mut batches, mut found) = (stream::iter(parts).flatten_unordered(CONCURRENT_TABLETS).boxed(), Vec::new());
        let mut bytes = 0;
        while self.rows_read() <= stop_at && bytes <= self.max_bytes {
            match batches.try_next().await? {
                Some(batch) => {
                    // The columns of a batch may share one buffer.
                    bytes += batch.columns().iter().filter_map(|column| column.to_data().get_slice_memory_size().ok()).sum::<usize>();
                    found.extend((batch.num_rows() > 0).then_some(batch));
                }
                None => return Ok((self.rows_read() <= stop_at).then_some(found)),
            }
        }
        Ok(None)
    }

    fn count(&self, rows: u64) {
        self.base_rows_read.fetch_add(rows, Ordering::Relaxed);
    }
}

/// Makes tablets drop most rows of other keys. A short list of values also lets them skip blocks by their statistics.
fn filter_by_keys(scan: &mut TabletScan, table: &Table, columns: &[String], keys: &[ArrayRef]) {
    for (column, keys) in columns.iter().zip(keys) {
        if let Some(values) = type_of(table, column)
            .filter(|ty| ty.is_comparable() && keys.len() <= MAX_IN_LIST_VALUES)
            .and_then(|ty| (0..keys.len()).map(|row| value_at(ty, keys.as_ref(), row).ok().flatten()).collect::<Option<Vec<_>>>())
        {
            scan.predicates.push(Predicate { column: column.clone(), test: Test::In(values) });
        } else if let Some((set, _)) = KeySet::encode(slice::from_ref(keys), keys.null_count() > 0) {
            scan.key_filters.push(KeyFilter { column: column.clone(), keys: set });
        }
    }
}
