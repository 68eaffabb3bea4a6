//! Query restart: reruns a query whose scan was interrupted by a failover and cannot resume.
//!
//! Such scans (unordered rows, partial aggregates) feed aggregates, which produce no output before their input ends. A query that
//! has returned no batch can therefore run again. Its session keeps the table versions.

use crate::error::from_datafusion;
use cluster_client::is_interrupted_scan;
use datafusion::dataframe::DataFrame;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{SendableRecordBatchStream, execute_stream};
use futures::{StreamExt, TryStreamExt, stream};

/// Enough for a query that outlives the rolling restart of a few servers.
const MAX_RESTARTS: usize = 5;

/// As [`DataFrame::execute_stream`], but survives the failover of a tablet before the first result batch.
///
/// # Errors
/// Those of physical planning.
pub async fn execute_with_restart(frame: DataFrame) -> Result<SendableRecordBatchStream> {
    let (session, plan) = frame.into_parts();
    let mut batches = execute(&session, &plan).await?;
    let schema = batches.schema();
    let started = async move {
        let mut first = batches.next().await;
        for _ in 0..MAX_RESTARTS {
            if !matches!(&first, Some(Err(error)) if is_interrupted_scan(&from_datafusion(error))) {
                break;
            }
            // The failed attempt returns its memory before the next one starts.
            drop(batches);
            batches = execute(&session, &plan).await?;
            first = batches.next().await;
        }
        let rest = first.is_some().then_some(batches);
        Ok::<_, DataFusionError>(stream::iter(first).chain(stream::iter(rest).flatten()))
    };
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::once(started).try_flatten())))
}

async fn execute(session: &SessionState, plan: &LogicalPlan) -> Result<SendableRecordBatchStream> {
    execute_stream(session.create_physical_plan(plan).await?, session.task_ctx())
}
