//! `EXPLAIN` and `EXPLAIN ANALYZE` of distributed queries: one row for the coordinator's part, and one for each stage.

use super::attempts::{Attempts, Route};
use super::report::StageStats;
use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::error::Result;
use datafusion::physical_plan::SendableRecordBatchStream;
use futures::TryStreamExt;
use std::sync::Arc;

/// The `plan_type` of the row that tells why a query is not distributed.
const LOCAL: &str = "Not distributed";

/// The rows to add to DataFusion's own, if distribution was considered.
pub(super) fn describe(route: &Route, schema: SchemaRef) -> Result<Option<RecordBatch>> {
    let rows = match route {
        Route::Local(_, None) => return Ok(None),
        Route::Local(_, Some(reason)) => vec![(LOCAL.to_owned(), reason.clone())],
        Route::Staged(coordinator, plan) => coordinator.describe(plan).iter().rev().map(|stage| row(stage, false)).collect(),
    };
    batch(rows, schema).map(Some)
}

/// Runs a query, discards its rows, and describes its last attempt.
pub(super) async fn analyze(mut attempts: Attempts, mut route: Route, schema: SchemaRef) -> Result<RecordBatch> {
    loop {
        let (batches, execution) = attempts.start(route)?;
        let counted = count_rows(batches).await;
        match (counted, execution) {
            (Ok(rows), Some(execution)) => {
                return batch(execution.stats(rows).iter().rev().map(|stage| row(stage, true)).collect(), schema);
            }
            (Ok(rows), None) => return batch(vec![(LOCAL.to_owned(), format!("a retry ran in one process: rows={rows}"))], schema),
            (Err(error), _) if attempts.retries(&error) => {}
            (Err(error), _) => return Err(error),
        }
        route = attempts.route().await?;
    }
}

async fn count_rows(mut batches: SendableRecordBatchStream) -> Result<usize> {
    let mut rows = 0;
    while let Some(batch) = batches.try_next().await? {
        rows += batch.num_rows();
    }
    Ok(rows)
}

fn row(stage: &StageStats, has_run: bool) -> (String, String) {
    let StageStats { number, exchange, servers, tasks, rows, bytes, rows_scanned, cpu_us, operators, .. } = stage;
    if *number == 0 {
        let summary = if has_run { format!("rows={rows}, rows_scanned={rows_scanned}\n") } else { String::new() };
        return ("Coordinator".to_owned(), format!("{summary}{operators}"));
    }
    let counters =
        if has_run { format!(", rows={rows}, bytes={bytes}, rows_scanned={rows_scanned}, cpu_us={cpu_us}") } else { String::new() };
    (format!("Stage {number}"), format!("{exchange}: tasks={tasks}, servers=[{}]{counters}\n{operators}", servers.join(", ")))
}

fn batch(rows: Vec<(String, String)>, schema: SchemaRef) -> Result<RecordBatch> {
    let (kinds, texts): (Vec<String>, Vec<String>) = rows.into_iter().unzip();
    let columns: Vec<ArrayRef> = vec![Arc::new(StringArray::from(kinds)), Arc::new(StringArray::from(texts))];
    Ok(RecordBatch::try_new(schema, columns)?)
}
