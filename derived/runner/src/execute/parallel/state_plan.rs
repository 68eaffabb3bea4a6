//! The plan that replaces a large hidden state on the stage workers.
//!
//! ```text
//! large state queries ── encode ──┐
//! entries of the small ones ──────┼─► shuffle by key ─► sort, compare, stage ─► one summary per partition
//! stored state ───────────────────┘
//! ```

use super::coordinator::{Staged, run_to_end, shuffle};
use super::entry;
use super::job::Job;
use super::operator::{RunOperatorExec, Step, codec};
use super::state::StateQuery;
use cluster_client::Cluster;
use common::ids::Seq;
use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use protocol::catalog::RunRecord;
use query::distributed::Coordinator;
use query::from_datafusion;
use std::sync::Arc;

/// Replaces the state in the ranges of `job` by the entries of `queries` and by `entries`, which are shuffle entries.
///
/// # Errors
/// `InvalidArgument` only if nothing is staged, and the other errors of a distributed run.
pub async fn stage_state(
    cluster: &Arc<Cluster>,
    session: &SessionState,
    job: Job,
    queries: Vec<(StateQuery, LogicalPlan)>,
    entries: Vec<RecordBatch>,
    record: &mut RunRecord,
) -> Result<Staged> {
    let (queries, plans): (Vec<_>, Vec<_>) = queries.into_iter().unzip();
    let coordinator = Coordinator::for_plans(cluster, session, &plans, codec).await?;
    let coordinator = coordinator.map_err(|reason| Error::unavailable(format!("the state can no longer be distributed: {reason}")))?;
    let (job, partitions) = (Arc::new(job), coordinator.partitions());
    let mut inputs: Vec<Arc<dyn ExecutionPlan>> = Vec::new();
    for (query, plan) in queries.into_iter().zip(&plans) {
        let rows = coordinator.plan(plan).await?;
        inputs.push(RunOperatorExec::plan(cluster, &job, Step::EncodeState(query), vec![rows]));
    }
    if !entries.is_empty() {
        inputs.push(MemorySourceConfig::try_new_exec(&[entries], entry::schema(), None).map_err(|e| from_datafusion(&e))?);
    }
    if job.base != Seq::ZERO {
        inputs.push(RunOperatorExec::plan(cluster, &job, Step::ReadState { partitions }, Vec::new()));
    }
    let inputs = inputs.into_iter().map(|input| shuffle(input, partitions)).collect::<Result<Vec<_>>>()?;
    run_to_end(&coordinator, RunOperatorExec::plan(cluster, &job, Step::StateDelta, inputs), record).await
}
