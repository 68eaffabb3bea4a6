//! The coordinator of a distributed run: decides whether a run is distributed, builds its plan, and sums the partitions' summaries.

use super::entry::{self, Entry};
use super::job::{Job, Slot, Summary};
use super::operator::{RunOperatorExec, Step, codec};
use super::stored_rows::StoredScan;
use crate::execute::data_tests::self_references::SelfReferences;
use crate::execute::data_tests::written_rows::has_failing_rows;
use crate::execute::evaluate::{self, Queried};
use crate::execute::recompute::{Refresh, Size};
use crate::run_spec::{MAX_SMALL_RUN_ROWS, RunSpec};
use crate::table::snapshot::TargetSnapshot;
use cluster_client::Cluster;
use common::version::RangeSet;
use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{ExecutionPlan, Partitioning};
use derived::artifact::Distribution;
use futures::TryStreamExt;
use futures::future::try_join_all;
use protocol::catalog::{Cost, RunRecord, RunStage};
use query::distributed::{Coordinator, StageStats, Tasks};
use query::from_datafusion;
use std::sync::Arc;

/// The maximum number of queries of a distributed run. They all execute at once, and share the memory of the workers.
const MAX_QUERIES: usize = 16;
/// The maximum number of servers that a run record names for one stage.
const MAX_LISTED_SERVERS: usize = 128;

/// A run that is planned for the stage workers.
pub struct ParallelRun {
    coordinator: Coordinator,
    /// The plan of each query.
    plans: Vec<LogicalPlan>,
    /// The windows that each query covers.
    queried: Vec<Queried>,
}

/// The result of a run whose rows are all staged.
pub struct Staged {
    /// The sum over all partitions.
    pub summary: Summary,
    /// Rows that the scans of its inputs read.
    pub rows_read: u64,
    /// The stages of its plan, without times.
    pub stages: Vec<RunStage>,
}

impl ParallelRun {
    /// Plans a run for the stage workers, or returns the reason why it executes in this process.
    ///
    /// # Errors
    /// `InvalidArgument` if the SQL cannot be planned, and the errors of cluster reads.
    pub async fn plan(
        cluster: &Arc<Cluster>,
        session: &SessionState,
        work: &RunSpec,
        refresh: &dyn Refresh,
        lookback: &RangeSet,
    ) -> Result<Result<Self, String>> {
        if let Some(reason) = ruled_out(cluster, session, work, refresh) {
            return Ok(Err(reason.to_owned()));
        }
        if Tasks::of(session) == Tasks::Auto && reads_few_rows(cluster, work, refresh).await? {
            return Ok(Err("it reads few rows".to_owned()));
        }
        let queries = evaluate::queries(work, refresh, lookback);
        if queries.is_empty() || queries.len() > MAX_QUERIES {
            return Ok(Err(format!("it has {} queries, and a distributed run has 1 to {MAX_QUERIES}", queries.len())));
        }
        let mut plans = Vec::with_capacity(queries.len());
        for query in &queries {
            plans.push(evaluate::plan(session, work, query, refresh).await?);
        }
        let coordinator = Coordinator::for_plans(cluster, session, &plans, codec).await?;
        let queried = queries.iter().map(|query| query.windows).collect();
        Ok(coordinator.map(|coordinator| Self { coordinator, plans, queried }))
    }

    /// Computes and stages all rows. `record` gets where they are computed.
    ///
    /// # Errors
    /// `Unavailable` if a worker is lost, and the errors of a run in one process. Some rows may be staged by then.
    pub async fn execute(self, base: &TargetSnapshot<'_>, job: Job, record: &mut RunRecord) -> Result<Staged> {
        let (job, partitions) = (Arc::new(job), self.coordinator.partitions());
        let node = |step: Step, inputs: Vec<Arc<dyn ExecutionPlan>>| RunOperatorExec::plan(base.cluster, &job, step, inputs);
        let mut inputs = Vec::new();
        for (plan, queried) in self.plans.iter().zip(&self.queried) {
            let rows = self.coordinator.plan(plan).await?;
            inputs.push(shuffle(node(Step::Encode(*queried), vec![rows]), partitions)?);
        }
        if let Some(scan) = StoredScan::plan(base, &job)? {
            inputs.push(shuffle(node(Step::Read { scan, partitions }, Vec::new()), partitions)?);
        }
        let mut plan = node(Step::Delta, inputs);
        if job.has_claims() {
            plan = node(Step::Check, vec![shuffle(plan, partitions)?]);
        }
        run_to_end(&self.coordinator, plan, record).await
    }
}

/// Executes a plan whose partitions each end with their summary.
pub(super) async fn run_to_end(coordinator: &Coordinator, plan: Arc<dyn ExecutionPlan>, record: &mut RunRecord) -> Result<Staged> {
    let plan: Arc<dyn ExecutionPlan> = Arc::new(CoalescePartitionsExec::new(plan));
    let (batches, execution) = coordinator.stream(&plan)?;
    record.note_execution(execution.tasks());
    let batches: Vec<RecordBatch> = batches.try_collect().await.map_err(|e| from_datafusion(&e))?;
    let stages = execution.stats(batches.iter().map(RecordBatch::num_rows).sum());
    let rows_read = stages.iter().map(|stage| stage.rows_read).sum();
    Ok(Staged { summary: total(&batches)?, rows_read, stages: stages.into_iter().map(run_stage).collect() })
}

/// The reasons for one process that need neither a request nor a plan.
fn ruled_out(cluster: &Cluster, session: &SessionState, work: &RunSpec, refresh: &dyn Refresh) -> Option<&'static str> {
    let artifact = &work.artifact;
    Some(match () {
        () if artifact.timing.distribute == Distribution::Never => "its definition has `distribute: never`",
        () if work.attempt.is_local => "earlier attempts have failed on the stage workers",
        () if refresh.size(work) == Size::InMemory => "it computes only the rows of some changes",
        // Both need stored rows that a partition does not have.
        () if SelfReferences::of(artifact, &work.table).is_none() => "a test references the table itself, by values that only SQL compares",
        () if refresh.is_partial() && has_failing_rows(&cluster.catalog(), artifact, &work.table) => "it tests stored rows again",
        () => return Coordinator::ruled_out(cluster, session),
    })
}

/// Whether the run is too small to be planned twice. The scheduler's estimate follows earlier runs, so it holds for all rows of a
/// table or window only while the inputs are small.
async fn reads_few_rows(cluster: &Cluster, work: &RunSpec, refresh: &dyn Refresh) -> Result<bool> {
    if !work.small || refresh.size(work) == Size::Unknown {
        return Ok(false);
    }
    if refresh.is_partial() {
        return Ok(true);
    }
    let requests: Vec<_> = work.inputs.iter().map(|input| cluster.status(&input.table)).collect();
    let tablets = try_join_all(requests).await?;
    Ok(tablets.iter().flatten().map(|(_, status)| status.row_estimate).sum::<u64>() <= MAX_SMALL_RUN_ROWS)
}

pub(super) fn shuffle(input: Arc<dyn ExecutionPlan>, partitions: usize) -> Result<Arc<dyn ExecutionPlan>> {
    let by_route = RepartitionExec::try_new(input, Partitioning::Hash(vec![entry::route_column()], partitions));
    Ok(Arc::new(by_route.map_err(|e| from_datafusion(&e))?))
}

/// Sums the summaries. Each partition must have sent exactly one, or some rows may not be staged.
pub(super) fn total(batches: &[RecordBatch]) -> Result<Summary> {
    let (mut total, mut slots) = (Summary::default(), Vec::new());
    for batch in batches {
        for entry in Entry::all(batch)? {
            let summary: Summary = serde_json::from_slice(&entry.body)
                .map_err(|e| Error::internal(format!("cannot decode the summary of a run's partition: {e}")))?;
            slots.push(summary.slot);
            total.merge(summary);
        }
    }
    slots.sort_by_key(|slot| slot.index);
    let count = slots.len();
    if count == 0 || slots.iter().enumerate().any(|(index, slot)| *slot != Slot { index, count }) {
        return Err(Error::unavailable(format!("the stage workers finished only {count} partitions of the run; it will be retried")));
    }
    Ok(total)
}

/// A stage of a query, for the run log.
pub fn run_stage(mut stats: StageStats) -> RunStage {
    stats.servers.truncate(MAX_LISTED_SERVERS);
    RunStage {
        name: format!("query stage {}", stats.number),
        rows: stats.rows,
        cost: Cost { cpu_us: stats.cpu_us, ..Cost::default() },
        tasks: stats.tasks as u64,
        servers: stats.servers,
        bytes_sent: stats.bytes,
        ..RunStage::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::execute::parallel::entry::{EntryBuilder, Kind};
    use common::ErrorKind;
    use common::time::Micros;

    fn total_of(indexes: &[usize]) -> Result<Summary> {
        let mut entries = EntryBuilder::default();
        for &index in indexes {
            let summary = Summary { slot: Slot { index, count: 3 }, rows_changed: 2, ..Summary::default() };
            entries.push(Kind::Summary, b"s", b"s", Micros(0), &serde_json::to_vec(&summary).unwrap());
        }
        total(&[entries.finish().unwrap()])
    }

    #[test]
    fn a_run_needs_one_summary_of_every_partition() {
        assert_eq!(total_of(&[2, 0, 1]).unwrap().rows_changed, 6);
        for indexes in [&[][..], &[0, 1], &[0, 1, 1], &[0, 1, 2, 2]] {
            assert_eq!(total_of(indexes).unwrap_err().kind, ErrorKind::Unavailable, "{indexes:?}");
        }
    }
}
