//! Affected-row query: holds changed input rows in memory and finds the result rows that they can add, remove or alter.

use super::semi_join::narrow;
use super::window_plan;
use crate::run_spec::RunSpec;
use cluster_client::Cluster;
use common::schema::Table;
use common::version::VersionMap;
use common::{Error, ErrorKind, Result};
use datafusion::arrow::array::{AsArray, BooleanArray, RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::{Int8Type, Schema};
use datafusion::datasource::{MemTable, provider_as_source};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, TableSource};
use derived::analysis::affected_rows::{Changes, touched};
use derived::definition::OnChange;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use protocol::rpc::tablet::{IMAGE_COLUMN, OLD_IMAGE};
use std::collections::HashMap;
use std::sync::Arc;

/// The changed rows of some inputs.
#[derive(Default)]
pub struct ChangedRows {
    by_table: HashMap<String, Images>,
}

struct Images {
    both: Arc<dyn TableSource>,
    old: Arc<dyn TableSource>,
}

impl Changes for ChangedRows {
    fn changed(&self, table: &str) -> Option<Arc<dyn TableSource>> {
        self.by_table.get(table).map(|i| i.both.clone())
    }

    fn old(&self, table: &str) -> Option<Arc<dyn TableSource>> {
        self.by_table.get(table).map(|i| i.old.clone())
    }
}

impl ChangedRows {
    /// The rows that were written or have expired since the cursors of a run, up to `most` of each input. Otherwise why they are unknown.
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn of_run(cluster: &Arc<Cluster>, work: &RunSpec, most: usize) -> Result<Result<Self, String>> {
        let mut changes = Self::default();
        for input in &work.inputs {
            if !work.has_moved(input) || work.artifact.input(&input.table.name).is_some_and(|input| input.on_change == OnChange::Ignore) {
                continue;
            }
            let Some(since) = &input.since else { return Ok(Err(work.reason.clone())) };
            let rows = cluster.aged_changes(&input.table, input.columns.clone(), work.ages(input), since, &input.version);
            match collect(rows, &input.table, most).await? {
                Ok(batches) => changes.add(&input.table, &input.columns, batches)?,
                Err(why) => return Ok(Err(why)),
            }
        }
        Ok(Ok(changes))
    }

    /// Adds the changed rows of a table; `batches` have these columns and their image.
    ///
    /// # Errors
    /// `Internal` if they have others.
    pub fn add(&mut self, table: &Table, columns: &[String], batches: Vec<RecordBatch>) -> Result<()> {
        if batches.iter().all(|b| b.num_rows() == 0) {
            return Ok(());
        }
        let wrong = |e| Error::internal(format!("changed rows of '{}' cannot be read: {e}", table.name));
        let whole = table.arrow_schema();
        let fields = columns.iter().map(|c| whole.field_with_name(c).cloned()).collect::<std::result::Result<Vec<_>, _>>();
        let schema = Arc::new(Schema::new(fields.map_err(wrong)?));
        let (mut both, mut old) = (Vec::with_capacity(batches.len()), Vec::with_capacity(batches.len()));
        for batch in batches {
            let named = columns.iter().map(|c| batch.column_by_name(c).cloned());
            let named = named.collect::<Option<Vec<_>>>().ok_or_else(|| Error::internal("a changed row lacks a requested column"))?;
            let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            // What crossed the wire may differ in field metadata.
            let rows = RecordBatch::try_new_with_options(schema.clone(), named, &options).map_err(wrong)?;
            let image = batch.column_by_name(IMAGE_COLUMN).ok_or_else(|| Error::internal("a changed row lacks its image column"))?;
            let is_old: BooleanArray = image.as_primitive::<Int8Type>().iter().map(|i| Some(i == Some(OLD_IMAGE))).collect();
            old.push(filter_record_batch(&rows, &is_old).map_err(wrong)?);
            both.push(rows);
        }
        let source = |rows: Vec<RecordBatch>| -> Result<Arc<dyn TableSource>> {
            let table = MemTable::try_new(schema.clone(), vec![rows]).map_err(|e| query::from_datafusion(&e))?;
            Ok(provider_as_source(Arc::new(table)))
        };
        self.by_table.insert(table.name.clone(), Images { both: source(both)?, old: source(old)? });
        Ok(())
    }
}

/// The changed rows of a table in `(from, to]`; `None`, with why, if they are lost or more than `most`.
///
/// # Errors
/// `Unavailable` and the like.
pub async fn changed_rows(
    cluster: &Arc<Cluster>,
    table: &Arc<Table>,
    columns: &[String],
    from: &VersionMap,
    to: &VersionMap,
    most: usize,
) -> Result<std::result::Result<Vec<RecordBatch>, String>> {
    collect(cluster.changes(table, columns.to_vec(), from, to), table, most).await
}

async fn collect(mut stream: BoxStream<'_, Result<RecordBatch>>, table: &Table, most: usize) -> Result<Result<Vec<RecordBatch>, String>> {
    let (mut batches, mut rows) = (Vec::new(), 0);
    loop {
        match stream.try_next().await {
            Ok(None) => return Ok(Ok(batches)),
            Ok(Some(batch)) => {
                rows += batch.num_rows();
                batches.push(batch);
            }
            Err(e) if e.kind == ErrorKind::ChangesLost => return Ok(Err(format!("changes of {} are lost", table.name))),
            Err(e) => return Err(e),
        }
        if rows > most {
            return Ok(Err(format!("more than {most} rows of {} changed", table.name)));
        }
    }
}

/// The result rows that changed input rows can affect.
pub enum AffectedRows {
    /// At least the rows with these values in the asked columns, which are called by their number.
    Rows(Vec<RecordBatch>),
    /// It cannot be told, for this reason.
    Unknown(String),
}

/// The values that the columns at `positions` of a plan's result have in every row that `changes` may add, remove or
/// alter, `most` of them at most. The session reads the inputs at the versions up to which the changes go.
///
/// # Errors
/// As [`window_plan::run`].
pub async fn values(
    session: &SessionState,
    plan: &LogicalPlan,
    positions: &[usize],
    changes: &ChangedRows,
    most: usize,
) -> Result<AffectedRows> {
    let optimized = session.optimize(plan).map_err(|e| query::from_datafusion(&e))?;
    match touched(&optimized, positions, changes) {
        Err(why) => Ok(AffectedRows::Unknown(why.0)),
        Ok(None) => Ok(AffectedRows::Rows(Vec::new())),
        Ok(Some(found)) => match first_rows(session, found, most + 1).await {
            Ok(batches) if batches.iter().map(RecordBatch::num_rows).sum::<usize>() > most => {
                Ok(AffectedRows::Unknown(format!("the changed rows touch more than {most} keys")))
            }
            Ok(batches) => Ok(AffectedRows::Rows(batches)),
            // It computes keys also of rows that the definition's own joins would leave out, and may fail on those.
            Err(e) if e.kind == ErrorKind::InvalidArgument => Ok(AffectedRows::Unknown(format!("the changed rows give no keys: {e}"))),
            Err(e) => Err(e),
        },
    }
}

async fn first_rows(session: &SessionState, plan: LogicalPlan, rows: usize) -> Result<Vec<RecordBatch>> {
    let limited = LogicalPlanBuilder::from(narrow(session, plan).await?).limit(0, Some(rows)).and_then(LogicalPlanBuilder::build);
    Ok(window_plan::run(session, limited.map_err(|e| query::from_datafusion(&e))?).await?.batches)
}
