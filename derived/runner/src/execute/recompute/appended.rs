//! Refresh of an `append` table without windows: computes only the rows that its driving input gained since the last run.
//!
//! The plan scans those rows instead of the whole input. It reads few of them from memory, and many from a second change scan.

use super::method::{Refresh, Size};
use super::whole::Whole;
use crate::queries::window_plan::name_of;
use crate::run_spec::{PinnedInput, RunSpec};
use crate::table::encode::{Encoder, Output, key_text};
use crate::table::snapshot::TargetSnapshot;
use cluster_client::Cluster;
use cluster_client::rows::merge::Rows;
use common::ids::RunId;
use common::schema::{Table, TableKind};
use common::version::VersionMap;
use common::{Error, ErrorKind, Result};
use datafusion::arrow::array::{AsArray, BooleanArray, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::{Int8Type, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::catalog::streaming::StreamingTable;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::Transformed;
use datafusion::datasource::{MemTable, provider_as_source};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::logical_plan::TableScan;
use datafusion::logical_expr::{LogicalPlan, TableSource};
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use futures::stream::{BoxStream, StreamExt, TryStreamExt};
use protocol::catalog::RunMethod;
use protocol::rpc::tablet::{IMAGE_COLUMN, OLD_IMAGE};
use sql_dialect::plan_traversal::PlanNode;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

/// The most bytes of changed rows that are kept in memory.
const MAX_BUFFERED_BYTES: usize = 16 << 20;

/// Rows that came since the last run.
pub struct NewRows {
    /// Of this table.
    driver: String,
    source: Arc<dyn TableSource>,
    /// How many. It is 0 only if there are none.
    count: usize,
}

impl NewRows {
    /// Reads the rows that `driver` got since the last run. A row that was there before, in whatever form, is none. A derived input
    /// that was computed anew needs a full refresh, because its rows may have other keys now.
    ///
    /// # Errors
    /// `Unavailable` and the like; `FailedPrecondition` if it cannot be told any more which rows are new.
    pub async fn find(cluster: &Arc<Cluster>, work: &RunSpec, driver: &PinnedInput) -> Result<Result<Self, Whole>> {
        let Some(since) = &driver.since else { return Ok(Err(Whole(work.reason.clone()))) };
        let (table, schema, versions) = (&driver.table, driver.table.arrow_schema(), (since.clone(), driver.version.clone()));
        let changes =
            Changes { cluster: cluster.clone(), table: table.clone(), schema: schema.clone(), versions, old_keys: Arc::default() };
        let (mut batches, mut buffered, mut old_keys, mut images, mut bytes) =
            (changes.read(), Some(Vec::new()), HashSet::new(), 0_usize, 0);
        while let Some(batch) = batches.try_next().await.map_err(|e| changes_lost(work, table, e))? {
            add_old_keys(table, &batch, &mut old_keys)?;
            if table.kind == TableKind::Derived && !old_keys.is_empty() {
                return Ok(Err(Whole(format!("{} was computed anew", table.name))));
            }
            (images, bytes) = (images + batch.num_rows(), bytes + query::batch_bytes(&batch));
            buffered = buffered.filter(|_| bytes <= MAX_BUFFERED_BYTES);
            if let Some(buffered) = &mut buffered {
                buffered.push(batch);
            }
        }
        // A row that was there before has one or two images.
        let estimate = images.saturating_sub(2 * old_keys.len()).max(1);
        let changes = Changes { old_keys: Arc::new(old_keys), ..changes };
        let (count, rows): (usize, Arc<dyn TableProvider>) = match buffered {
            Some(batches) => {
                let new = batches.iter().map(|batch| changes.new_rows(batch)).collect::<Result<Vec<_>>>()?;
                let count = new.iter().map(RecordBatch::num_rows).sum();
                (count, Arc::new(MemTable::try_new(schema, vec![new]).map_err(|e| query::from_datafusion(&e))?))
            }
            None => (estimate, Arc::new(StreamingTable::try_new(schema, vec![Arc::new(changes)]).map_err(|e| query::from_datafusion(&e))?)),
        };
        Ok(Ok(Self { driver: table.name.clone(), source: provider_as_source(rows), count }))
    }
}

impl Refresh for NewRows {
    fn label(&self) -> String {
        format!("new rows: {}", self.count)
    }

    fn method(&self) -> RunMethod {
        RunMethod::NewRows
    }

    fn is_partial(&self) -> bool {
        true
    }

    fn is_empty(&self) -> bool {
        self.count == 0
    }

    fn size(&self, _: &RunSpec) -> Size {
        Size::InMemory
    }

    fn appends(&self) -> bool {
        true
    }

    fn prepare(&self, encoder: &mut Encoder<'_>, run: RunId) {
        encoder.tell_apart(run);
    }

    fn stored_rows(&self, base: &TargetSnapshot<'_>, work: &RunSpec, output: &Output) -> Rows {
        let (table, stored) = (work.table.clone(), base.rows_of(&output.rows().map(|row| row.key.to_vec().into()).collect()));
        stored.map(move |rows| rows?.first().map_or(Ok(Vec::new()), |row| Err(appended_before(&table, &row.key)))).boxed()
    }

    /// Reads the new rows in place of their table.
    fn restrict(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let of_driver = |scan: &TableScan| name_of(&scan.table_name) == self.driver;
        let replace = |node: LogicalPlan| match node {
            LogicalPlan::TableScan(scan) if of_driver(&scan) => {
                Ok(Transformed::yes(LogicalPlan::TableScan(TableScan { source: self.source.clone(), ..scan })))
            }
            node => Ok(Transformed::no(node)),
        };
        plan.transform_plans_up(replace).map(|t| t.data).map_err(|e| query::from_datafusion(&e))
    }
}

/// The error for a new row whose key is stored already.
#[must_use]
pub fn appended_before(table: &Table, key: &[u8]) -> Error {
    let key = key_text(table, key);
    Error::invalid(format!(
        "table '{}': a row with the key ({key}) was appended before: change the query to return a different key",
        table.name
    ))
}

/// The changes of the driving input since the last run.
#[derive(Clone)]
struct Changes {
    cluster: Arc<Cluster>,
    table: Arc<Table>,
    schema: SchemaRef,
    versions: (VersionMap, VersionMap),
    /// The visible keys of the rows that were there before.
    old_keys: Arc<HashSet<Vec<ScalarValue>>>,
}

impl Changes {
    fn read(&self) -> BoxStream<'static, Result<RecordBatch>> {
        let columns = self.schema.fields().iter().map(|field| field.name().clone()).collect();
        self.cluster.changes(&self.table, columns, &self.versions.0, &self.versions.1)
    }

    /// The new rows among some changes.
    fn new_rows(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let image = image(batch)?.as_primitive::<Int8Type>();
        let keep = (0..batch.num_rows()).map(|row| {
            let is_new = image.value(row) != OLD_IMAGE;
            Ok(Some(is_new && (self.old_keys.is_empty() || !self.old_keys.contains(&key(&self.table, batch, row)?))))
        });
        let kept = filter_record_batch(batch, &keep.collect::<Result<BooleanArray>>()?).map_err(internal)?;
        let named = self.schema.fields().iter().map(|field| kept.column_by_name(field.name()).cloned()).collect::<Option<Vec<_>>>();
        let named = named.ok_or_else(|| Error::internal("a changed row lacks a requested column"))?;
        RecordBatch::try_new(self.schema.clone(), named).map_err(internal)
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "new rows of {}", self.table.name)
    }
}

impl PartitionStream for Changes {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let changes = self.clone();
        let rows = self.read().map(move |batch| changes.new_rows(&batch?)).map_err(sql_dialect::into_datafusion);
        Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), rows))
    }
}

fn add_old_keys(table: &Table, batch: &RecordBatch, keys: &mut HashSet<Vec<ScalarValue>>) -> Result<()> {
    let image = image(batch)?.as_primitive::<Int8Type>();
    for row in (0..batch.num_rows()).filter(|row| image.value(*row) == OLD_IMAGE) {
        keys.insert(key(table, batch, row)?);
    }
    Ok(())
}

fn changes_lost(work: &RunSpec, input: &Table, error: Error) -> Error {
    if error.kind != ErrorKind::ChangesLost {
        return error;
    }
    Error::invalid(format!(
        "table '{}': changes of {} are lost, so its new rows cannot be identified: recompute the whole table (stele derived backfill)",
        work.table.name, input.name
    ))
}

fn key(table: &Table, batch: &RecordBatch, row: usize) -> Result<Vec<ScalarValue>> {
    let parts = table.key.iter().filter(|p| !p.hidden).map(|p| p.name.as_str());
    let raw = table.key.is_empty().then_some(Table::ROW_KEY);
    let columns = parts.chain(raw).map(|name| {
        let array = batch.column_by_name(name).ok_or_else(|| Error::internal(format!("a change without key part '{name}'")))?;
        ScalarValue::try_from_array(array, row).map_err(|e| query::from_datafusion(&e))
    });
    columns.collect()
}

fn image(batch: &RecordBatch) -> Result<&datafusion::arrow::array::ArrayRef> {
    batch.column_by_name(IMAGE_COLUMN).ok_or_else(|| Error::internal("a changed row lacks its image column"))
}

fn internal(error: datafusion::arrow::error::ArrowError) -> Error {
    Error::internal(format!("changed rows cannot be read: {error}"))
}
