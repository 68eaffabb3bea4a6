//! The coordinator of a distributed run: decides whether a run is distributed, builds its plan, and sums the partitions' summaries.

use super::entry::{self, Entry};
use super::job::{Job, Slot, Summary};
use super::operator::{RunOperatorExec, Step, codec};
use super::stored_rows::StoredScan;
use crate::compute::evaluate;
use crate::data_tests::written_rows::has_failing_rows;
use crate::materialize::snapshot::TargetSnapshot;
use crate::materialize::unique_check::Constraints;
use crate::refresh::{Refresh, Size};
use crate::run_spec::RunSpec;
use common::key::KeyRange;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Reason, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{ExecutionPlan, Partitioning};
use protocol::catalog::{Cost, RunRecord, RunStage};
use query::distributed::{Coordinator, StageStats, Tasks};
use query::{Sql, from_datafusion};
use std::sync::Arc;

/// The maximum number of queries of a distributed run. They all execute at once, and share the memory of the workers.
const MAX_QUERIES: usize = 16;
/// The maximum number of servers that a run record names for one stage.
const MAX_LISTED_SERVERS: usize = 128;

/// A run that is planned for the stage workers.
pub struct ParallelRun {
    coordinator: Coordinator,
    session: SessionState,
    /// The plan of each query.
    plans: Vec<LogicalPlan>,
    /// The windows that each query covers.
    queried: Vec<Option<(Micros, Micros)>>,
    windows: RangeSet,
    ranges: Option<Vec<KeyRange>>,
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
    /// Plans a run for the stage workers. `None` if it executes in this process.
    ///
    /// # Errors
    /// `InvalidArgument` if the SQL cannot be planned, and the errors of cluster reads.
    pub async fn plan(
        sql: &Sql,
        session: &SessionState,
        work: &RunSpec,
        refresh: &dyn Refresh,
        lookback: &RangeSet,
    ) -> Result<Option<Self>> {
        if !is_candidate(sql, work, refresh) {
            return Ok(None);
        }
        let queries = evaluate::queries(work, refresh, lookback);
        if queries.is_empty() || queries.len() > MAX_QUERIES {
            return Ok(None);
        }
        let mut plans = Vec::with_capacity(queries.len());
        for query in &queries {
            plans.push(evaluate::plan(session, work, query, refresh).await?);
        }
        let Some(coordinator) = Coordinator::for_plans(sql.cluster(), session, &plans, codec).await? else { return Ok(None) };
        let queried = queries.iter().map(|query| query.windows).collect();
        let (windows, ranges) = (work.windows().union(lookback), refresh.ranges());
        Ok(Some(Self { coordinator, session: session.clone(), plans, queried, windows, ranges }))
    }

    /// The windows that it may replace, including its lookback range.
    pub fn windows(&self) -> &RangeSet {
        &self.windows
    }

    /// Computes and stages all rows. `boundaries` are those of the window records that the run may change.
    ///
    /// # Errors
    /// `Unavailable` if a worker is lost, and the errors of a run in one process. Some rows may be staged by then.
    pub async fn execute(
        mut self,
        base: &TargetSnapshot<'_>,
        work: &RunSpec,
        boundaries: Vec<Micros>,
        record: &RunRecord,
    ) -> Result<Staged> {
        let job = Arc::new(Job {
            work: RunSpec { inputs: Vec::new(), ..work.clone() },
            run: record.run,
            started_at: record.started_at,
            base: base.version,
            windows: self.windows.clone(),
            ranges: self.ranges.clone(),
            boundaries,
        });
        let (batches, stages) = match self.collect(base, &job).await {
            Err(error) if is_hash_table_overflow(&error) => {
                tracing::warn!(%error, table = %work.table.name, "the run continues with sort-merge joins");
                self.session.config_mut().options_mut().optimizer.prefer_hash_join = false;
                self.coordinator = Coordinator::for_plans(base.cluster, &self.session, &self.plans, codec).await?.ok_or(error)?;
                self.collect(base, &job).await?
            }
            collected => collected?,
        };
        let rows_read = stages.iter().map(|stage| stage.rows_read).sum();
        Ok(Staged { summary: total(&batches)?, rows_read, stages: stages.into_iter().map(run_stage).collect() })
    }

    async fn collect(&self, base: &TargetSnapshot<'_>, job: &Arc<Job>) -> Result<(Vec<RecordBatch>, Vec<StageStats>)> {
        self.coordinator.collect(self.physical_plan(base, job).await?).await
    }

    async fn physical_plan(&self, base: &TargetSnapshot<'_>, job: &Arc<Job>) -> Result<Arc<dyn ExecutionPlan>> {
        let partitions = self.coordinator.partitions();
        let node = |step: Step, inputs: Vec<Arc<dyn ExecutionPlan>>| RunOperatorExec::plan(base.cluster, job, step, inputs);
        let mut inputs = Vec::new();
        for (plan, queried) in self.plans.iter().zip(&self.queried) {
            let rows = self.coordinator.plan(plan).await?;
            inputs.push(shuffle(node(Step::Encode(*queried), vec![rows]), partitions)?);
        }
        if let Some(scan) = StoredScan::plan(base, job)? {
            inputs.push(shuffle(node(Step::Read { scan, partitions }, Vec::new()), partitions)?);
        }
        let mut plan = node(Step::Delta, inputs);
        if !Constraints::of(base.table, &job.work.artifact).is_empty() {
            plan = node(Step::Check, vec![shuffle(plan, partitions)?]);
        }
        Ok(Arc::new(CoalescePartitionsExec::new(plan)))
    }
}

/// Whether the build side of a hash join has exceeded a worker's memory, because its size was underestimated.
///
/// The run may then execute again, because nothing is staged yet. A partition stages only after it has sorted all its input, and the
/// shuffle passes an error of the SQL to every partition.
fn is_hash_table_overflow(error: &Error) -> bool {
    error.has_reason(Reason::JoinOutOfMemory)
}

/// Whether the planner is asked for the size of a run. It costs a second planning if the run then stays in this process.
fn is_candidate(sql: &Sql, work: &RunSpec, refresh: &dyn Refresh) -> bool {
    // Both need stored rows that a partition does not have.
    let retests_others = refresh.is_partial() && has_failing_rows(&sql.cluster().catalog(), &work.artifact, &work.table);
    if retests_others || work.artifact.tests.iter().any(|test| work.artifact.is_self_reference(test)) {
        return false;
    }
    let may_be_large = match refresh.size(work) {
        Size::InMemory => return false,
        Size::AsEstimated => !work.small,
        Size::Unknown => true,
    };
    match sql.distribution() {
        Tasks::Local => false,
        Tasks::Forced(_) => true,
        Tasks::Auto => may_be_large && !sql.cluster().stage_workers().is_empty(),
    }
}

fn shuffle(input: Arc<dyn ExecutionPlan>, partitions: usize) -> Result<Arc<dyn ExecutionPlan>> {
    let by_route = RepartitionExec::try_new(input, Partitioning::Hash(vec![entry::route_column()], partitions));
    Ok(Arc::new(by_route.map_err(|e| from_datafusion(&e))?))
}

/// Sums the summaries. Each partition must have sent exactly one, or some rows may not be staged.
fn total(batches: &[RecordBatch]) -> Result<Summary> {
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
    use crate::compute::parallel::entry::{EntryBuilder, Kind};
    use common::ErrorKind;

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
