//! Table samples for the query planner: fetches a few thousand rows of a table from its tablets, and caches them for a bounded time.
//!
//! A sample is fetched by a background task, so a caller that stops waiting still fills the cache. `summary` derives column
//! statistics from the rows.

mod summary;

pub use summary::ColumnSummary;

use crate::Cluster;
use crate::call::Client;
use crate::consistency::Need;
use crate::ipc::BatchReader;
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use common::ids::{TableId, TabletId};
use common::row::ReadSpec;
use common::schema::Table;
use common::time::Micros;
use common::value::is_json;
use common::{Error, Result};
use futures::future::try_join_all;
use parking_lot::Mutex;
use protocol::catalog::{Tablet, erasure};
use protocol::rpc::tablet::{ReadAt, ScanRequest, StatusResponse, Target};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// A sample has this many runs of consecutive rows. Each run comes from one tablet.
const RUNS: u64 = 64;
const RUN_ROWS: u64 = 64;
/// Only the first columns of a wide table are sampled.
const MAX_COLUMNS: usize = 128;
/// The least recently used sample is evicted beyond this.
const MAX_CACHED_TABLES: usize = 64;
const MAX_AGE: Duration = Duration::from_secs(600);
/// A sample is also replaced once the table's row count has changed by more than one part in this many.
const DRIFT_DIVISOR: u64 = 4;
const FETCH_TIMEOUT: Duration = Duration::from_secs(60);
/// The least time between the start of a failed fetch and the next one.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Sampled rows of a table, and the column statistics estimated from them.
#[derive(Debug)]
pub struct TableSample {
    /// Key parts and declared columns, except those of nested, JSON and interval types.
    pub rows: RecordBatch,
    /// One for each column of `rows`.
    pub columns: Vec<ColumnSummary>,
    /// When it was fetched.
    pub taken_at: Micros,
}

impl TableSample {
    /// Summarizes runs of consecutive rows that were drawn from a table of `table_rows` rows.
    ///
    /// # Errors
    /// `Internal` if the runs do not have this schema.
    pub fn new(schema: &SchemaRef, runs: &[RecordBatch], table_rows: u64, taken_at: Micros) -> Result<Self> {
        let failed = |e| Error::internal(format!("cannot summarize a sample: {e}"));
        let rows = concat_batches(schema, runs).map_err(failed)?;
        let lengths: Vec<_> = runs.iter().map(RecordBatch::num_rows).collect();
        let columns = rows.columns().iter().map(|column| ColumnSummary::of(column, &lengths, table_rows).map_err(failed));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        Ok(Self { rows, columns, taken_at })
    }

    /// The statistics of a column, if it was sampled.
    #[must_use]
    pub fn column(&self, name: &str) -> Option<&ColumnSummary> {
        self.rows.schema_ref().column_with_name(name).map(|(at, _)| &self.columns[at])
    }
}

/// The samples of one process.
#[derive(Debug, Default)]
pub(crate) struct SampleCache {
    /// Held only to find or replace an entry.
    entries: Mutex<HashMap<TableId, Entry>>,
    /// The [`erasure::progress`] at which the entries were fetched. Changed only under the lock.
    erasure_progress: AtomicU64,
}

#[derive(Clone, Debug)]
struct Entry {
    schema: SchemaRef,
    table_rows: u64,
    /// Monotonic times.
    started: Duration,
    used: Duration,
    /// The channel closes without a value if the fetch fails.
    sample: watch::Receiver<Option<Arc<TableSample>>>,
}

impl Entry {
    fn is_current(&self, schema: &SchemaRef, table_rows: u64, now: Duration) -> bool {
        let failed = self.sample.has_changed().is_err() && self.sample.borrow().is_none();
        now.saturating_sub(self.started) < (if failed { RETRY_AFTER } else { MAX_AGE })
            && self.table_rows.abs_diff(table_rows) <= self.table_rows / DRIFT_DIVISOR
            && self.schema == *schema
    }
}

impl Cluster {
    /// A sample of a table whose tablets have this [status](Self::status). It is at most 10 minutes old, and newer than the last
    /// step of any erasure.
    ///
    /// `None` if the fetch has failed, or has not ended `wait` after it began.
    pub async fn sample(
        self: &Arc<Self>,
        table: &Arc<Table>,
        tablets: &[(Tablet, StatusResponse)],
        wait: Duration,
    ) -> Option<Arc<TableSample>> {
        let sizes: Vec<_> = tablets.iter().map(|(tablet, status)| (tablet.id, status.row_estimate)).collect();
        let mut entry = self.sample_entry(table, sizes);
        let left = (entry.started + wait).saturating_sub(self.clock.monotonic());
        let sample = tokio::time::timeout(left, entry.sample.wait_for(Option::is_some)).await.ok()?.ok()?;
        Option::clone(&sample)
    }

    /// The cached entry of a table, or a new one whose fetch has been started.
    fn sample_entry(self: &Arc<Self>, table: &Arc<Table>, sizes: Vec<(TabletId, u64)>) -> Entry {
        let (schema, now) = (sampled_schema(table), self.clock.monotonic());
        let table_rows: u64 = sizes.iter().map(|(_, rows)| rows).sum();
        let mut entries = self.samples.entries.lock();
        let progress = erasure::progress(&self.catalog());
        if self.samples.erasure_progress.swap(progress, Ordering::Relaxed) != progress {
            entries.clear();
        }
        if let Some(entry) = entries.get_mut(&table.id).filter(|entry| entry.is_current(&schema, table_rows, now)) {
            entry.used = now;
            return entry.clone();
        }
        let (sender, sample) = watch::channel(None);
        let entry = Entry { schema: schema.clone(), table_rows, started: now, used: now, sample };
        entries.insert(table.id, entry.clone());
        if entries.len() > MAX_CACHED_TABLES {
            let oldest = entries.iter().min_by_key(|(id, entry)| (entry.used, id.0)).map(|(id, _)| *id);
            entries.retain(|id, _| Some(*id) != oldest);
        }
        let (cluster, table) = (self.clone(), table.clone());
        tokio::spawn(async move {
            match tokio::time::timeout(FETCH_TIMEOUT, fetch(&cluster, &table, &schema, &sizes)).await {
                Ok(Ok(sample)) => drop(sender.send_replace(Some(Arc::new(sample)))),
                Ok(Err(error)) => tracing::debug!(table = %table.name, %error, "cannot sample a table"),
                Err(_) => tracing::debug!(table = %table.name, "sampling a table timed out"),
            }
        });
        entry
    }
}

fn sampled_schema(table: &Table) -> SchemaRef {
    let all = table.arrow_schema();
    let scalar = all.fields().iter().filter(|f| !f.data_type().is_nested() && !matches!(f.data_type(), DataType::Interval(_)));
    Arc::new(Schema::new(scalar.filter(|field| !is_json(field)).take(MAX_COLUMNS).cloned().collect::<Vec<_>>()))
}

async fn fetch(cluster: &Cluster, table: &Table, schema: &SchemaRef, sizes: &[(TabletId, u64)]) -> Result<TableSample> {
    let requests: Vec<_> = allocate(sizes).into_iter().map(|(at, rows)| fetch_from(cluster, table, schema, sizes[at].0, rows)).collect();
    let runs = try_join_all(requests).await?.concat();
    TableSample::new(schema, &runs, sizes.iter().map(|(_, rows)| rows).sum(), cluster.clock.now())
}

/// Systematic sampling: the rows to ask of each tablet, by its position, in proportion to its row count.
fn allocate(sizes: &[(TabletId, u64)]) -> BTreeMap<usize, u64> {
    let (mut ends, mut total) = (Vec::<u64>::with_capacity(sizes.len()), 0_u64);
    for (_, rows) in sizes {
        total += rows;
        ends.push(total);
    }
    let mut allocated: BTreeMap<usize, u64> = BTreeMap::new();
    for run in (0..RUNS).filter(|_| total > 0) {
        let row = total * (2 * run + 1) / (2 * RUNS);
        *allocated.entry(ends.partition_point(|end| *end <= row)).or_default() += RUN_ROWS;
    }
    allocated
}

async fn fetch_from(cluster: &Cluster, table: &Table, schema: &SchemaRef, tablet: TabletId, rows: u64) -> Result<Vec<RecordBatch>> {
    let spec = ReadSpec { ranges: vec![table.key_schema().data_range()], row_limit: rows, keep_empty_rows: true, ..ReadSpec::default() };
    let request = ScanRequest {
        spec: Some(spec.into()),
        at: Some(ReadAt::newest()),
        columns: schema.fields().iter().map(|field| field.name().clone()).collect(),
        any_order: true,
        sample: true,
        ..ScanRequest::default()
    };
    let send = |mut client: Client, target: Target| {
        let request = ScanRequest { target: Some(target), ..request.clone() };
        async move { client.scan(request).await }
    };
    let (chunks, route) = cluster.call_any(Target::new(table.id, tablet), Need::Recent, send).await?;
    let (mut reader, mut runs) = (BatchReader::new(route, chunks), Vec::new());
    while let Some(batch) = reader.next(cluster).await? {
        runs.push(batch.rows);
    }
    Ok(runs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tablets_are_sampled_in_proportion_to_their_rows() {
        let allocated = |rows: &[u64]| allocate(&rows.iter().map(|rows| (TabletId(1), *rows)).collect::<Vec<_>>());
        assert_eq!(allocated(&[0, 3000, 0, 1000]), BTreeMap::from([(1, 3072), (3, 1024)]));
        assert_eq!(allocated(&[1]), BTreeMap::from([(0, 4096)]));
        assert_eq!(allocated(&[10; 1000]).len(), 64);
        assert!(allocated(&[0, 0]).is_empty());
    }

    #[test]
    fn a_sample_is_replaced_when_it_is_old_or_its_table_has_changed() {
        let (sender, sample) = watch::channel(None);
        let schema = Arc::new(Schema::empty());
        let entry = Entry { schema: schema.clone(), table_rows: 100, started: Duration::ZERO, used: Duration::ZERO, sample };
        assert!(entry.is_current(&schema, 125, RETRY_AFTER));
        assert!(!entry.is_current(&schema, 126, Duration::ZERO) && !entry.is_current(&schema, 100, MAX_AGE));
        let altered = Arc::new(Schema::new(vec![arrow::datatypes::Field::new("n", DataType::Int64, true)]));
        assert!(!entry.is_current(&altered, 100, Duration::ZERO));
        drop(sender);
        assert!(entry.is_current(&schema, 100, Duration::ZERO) && !entry.is_current(&schema, 100, RETRY_AFTER));
    }
}
