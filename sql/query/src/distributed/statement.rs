//! Statement execution: a planned statement goes in, and a stream of its rows comes out.
//!
//! A query that has returned no row is started again after a failure that `attempts` knows. After its first row, any failure ends the
//! stream with an error, so a partial result never looks complete.

use super::attempts::{Attempts, Prepared, Route};
use super::explain;
use datafusion::arrow::array::RecordBatch;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;

/// Runs a plan, and distributes it if it is large. It survives failovers before the first row. A query may come with its `optimized` form.
///
/// # Errors
/// Those of physical planning.
pub(crate) async fn execute(
    session: SessionState,
    plan: LogicalPlan,
    optimized: Option<Box<dyn Prepared>>,
) -> Result<SendableRecordBatchStream> {
    let (inner, analyzes) = match &plan {
        LogicalPlan::Explain(explain) => (explain.plan.as_ref().clone(), false),
        LogicalPlan::Analyze(analyze) => (analyze.input.as_ref().clone(), true),
        _ => return with_retries(Attempts::new(session, plan, optimized)).await,
    };
    let (schema, attempts) = (plan.schema().inner().clone(), Attempts::new(session.clone(), inner, None));
    // A query that cannot be planned is left to DataFusion, which shows or reports the error.
    let route = attempts.route().await.ok();
    let added = match route {
        Some(route @ Route::Staged(..)) if analyzes => {
            let rows = stream::once(explain::analyze(attempts, route, schema.clone()));
            return Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows)));
        }
        Some(route) => explain::describe(&route, Arc::clone(&schema))?,
        None => None,
    };
    let rows = with_retries(Attempts::new(session, plan, None)).await?.chain(stream::iter(added.map(Ok)));
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows)))
}

async fn with_retries(mut attempts: Attempts) -> Result<SendableRecordBatchStream> {
    let route = attempts.route().await?;
    let (mut batches, _) = attempts.start(route)?;
    let schema = batches.schema();
    let started = async move {
        let first = loop {
            match first_rows(&mut batches).await {
                Err(error) if attempts.retries(&error) => {}
                first => break first?,
            }
            // The failed attempt returns its memory before the next one starts.
            drop(batches);
            let route = attempts.route().await?;
            batches = attempts.start(route)?.0;
        };
        let rest = first.is_some().then_some(batches);
        Ok::<_, DataFusionError>(stream::iter(first.map(Ok::<_, DataFusionError>)).chain(stream::iter(rest).flatten()))
    };
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::once(started).try_flatten())))
}

async fn first_rows(batches: &mut SendableRecordBatchStream) -> Result<Option<RecordBatch>> {
    while let Some(batch) = batches.try_next().await? {
        if batch.num_rows() > 0 {
            return Ok(Some(batch));
        }
    }
    Ok(None)
}
