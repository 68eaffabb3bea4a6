//! The coordinator: decides whether plans are worth distributing, and executes one on the stage workers. It never retries.

use super::codec::{Codec, CodecFactory};
use super::failure::{lost_worker, obstacle};
use super::placement::Placement;
use super::report::{self, Counters, StageStats};
use super::split::{Splitter, StagedPlan, over};
use super::stage::operators;
use super::tasks::Tasks;
use super::transport::{self, Observer};
use super::{Plan, batch_size, prepare};
use crate::bounded_memory::{self, Footprint};
use crate::error::{from_datafusion, into_datafusion};
use crate::exec::TabletScanExec;
use crate::fast_path::is_fast_path;
use crate::runtime_filter;
use bytesize::ByteSize;
use cluster_client::Cluster;
use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::error::{DataFusionError, Result as PlanResult};
use datafusion::execution::TaskContext;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream, execute_stream};
use datafusion_distributed::{DistributedExec, NetworkBoundaryExt};
use futures::{StreamExt, stream};
use sql_dialect::plan_traversal::TreeNode;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Plans whose scans are estimated to return fewer bytes run in one process.
const MIN_DISTRIBUTED_BYTES: u64 = 128 << 20;
/// A run is also distributed if its scans return this many rows, however narrow. It encodes and compares its rows one by one.
const MIN_DISTRIBUTED_RUN_ROWS: u64 = 1_000_000;
/// A run whose hash tables are estimated to need more in each task uses sort-merge joins.
const MAX_RUN_HASH_TABLE_BYTES: usize = 48 << 20;
/// The least width that is assumed for the rows of a run. Its SQL may widen them, and its scans may have no statistics.
const MIN_RUN_ROW_BYTES: usize = 1 << 10;

/// Plans and executes on a fixed set of stage workers.
#[derive(Debug)]
pub struct Coordinator {
    cluster: Arc<Cluster>,
    session: SessionState,
    placement: Arc<Placement>,
    codec: Codec,
    /// The estimated width of a row that joins all scans.
    row_bytes: usize,
}

impl Coordinator {
    /// A coordinator for the unoptimized queries of one run, or the reason why they should run in one process.
    ///
    /// Unless the session forces tasks, that is so for a small input, for fewer than two workers, and for aggregates whose result
    /// depends on row order. Float sums and averages do not, because a distributed plan computes them exactly.
    ///
    /// # Errors
    /// Those of planning.
    pub async fn for_plans(
        cluster: &Arc<Cluster>,
        session: &SessionState,
        plans: &[LogicalPlan],
        extension: CodecFactory,
    ) -> Result<Result<Self, String>> {
        if let Some(reason) = Self::ruled_out(cluster, session) {
            return Ok(Err(reason.to_owned()));
        }
        let (estimating, mut scans, mut hashed_bytes) = (prepare::estimating_session(session), Vec::new(), 0_usize);
        for plan in plans {
            if Tasks::of(session) == Tasks::Auto && prepare::depends_on_arrival(plan).map_err(|e| from_datafusion(&e))? {
                return Ok(Err("the result of an aggregate depends on the order of its rows".to_owned()));
            }
            let local = estimating.create_physical_plan(plan).await.map_err(|e| from_datafusion(&e))?;
            scans.extend(tablet_scans(&local));
            hashed_bytes = hashed_bytes.saturating_add(prepare::hash_table_bytes(&local));
        }
        Ok(Self::for_scans(cluster, session, &scans, Some(extension)).await.map(|mut coordinator| {
            coordinator.row_bytes = coordinator.row_bytes.max(MIN_RUN_ROW_BYTES);
            // A hash join that overflows would cost the run a second execution.
            if hashed_bytes / coordinator.placement.tasks().max(1) > MAX_RUN_HASH_TABLE_BYTES {
                coordinator.session.config_mut().options_mut().optimizer.prefer_hash_join = false;
            }
            coordinator
        }))
    }

    /// Why no plan of this session is distributed, if that is so. It costs nothing.
    #[must_use]
    pub fn ruled_out(cluster: &Cluster, session: &SessionState) -> Option<&'static str> {
        match Tasks::of(session) {
            Tasks::Local => Some("distribution is turned off"),
            Tasks::Forced(_) => None,
            Tasks::Always => cluster.stage_workers().is_empty().then_some("no stage worker is available"),
            Tasks::Auto if is_fast_path(session.config_options()) => Some("it reads few rows"),
            Tasks::Auto => (cluster.stage_workers().len() < 2).then_some("fewer than two stage workers are available"),
        }
    }

    /// A coordinator for the query whose plan for one process is `local`. Rows that are only passed on gain nothing from workers.
    pub(super) async fn for_query(session: &SessionState, local: &Plan) -> Option<Self> {
        if Tasks::of(session) == Tasks::Auto && !combines_rows(local) {
            return None;
        }
        let scans = tablet_scans(local);
        let cluster = scans.first()?.downcast_ref::<TabletScanExec>()?.cluster().clone();
        if Self::ruled_out(&cluster, session).is_some() { None } else { Self::for_scans(&cluster, session, &scans, None).await.ok() }
    }

    /// Only a run has an `extension`.
    async fn for_scans(
        cluster: &Arc<Cluster>,
        session: &SessionState,
        scans: &[Plan],
        extension: Option<CodecFactory>,
    ) -> Result<Self, String> {
        let (tasks, mut owners, mut row_bytes) = (Tasks::of(session), BTreeSet::new(), 0_usize);
        let (mut rows, mut bytes, mut is_large) = (0_u64, 0_u64, tasks != Tasks::Auto);
        for scan in scans {
            let Some(scan) = scan.downcast_ref::<TabletScanExec>() else { continue };
            owners.extend(scan.tablets_read().iter().filter_map(|tablet| tablet.server));
            row_bytes = row_bytes.saturating_add(scan.row_bytes());
            if !is_large {
                let returned = scan.estimated_rows().await;
                (rows, bytes) = (rows.saturating_add(returned), bytes.saturating_add(returned.saturating_mul(scan.row_bytes() as u64)));
                is_large = bytes >= MIN_DISTRIBUTED_BYTES || (extension.is_some() && rows >= MIN_DISTRIBUTED_RUN_ROWS);
            }
        }
        if !is_large {
            return Err(format!("its scans return only about {rows} rows and {}", ByteSize::b(bytes).display().iec()));
        }
        let placement = Arc::new(Placement::new(cluster.reachable_stage_workers().await, &owners, tasks));
        if tasks == Tasks::Auto && placement.tasks() < 2 {
            return Err("fewer than two stage workers are reachable".to_owned());
        }
        let session = prepare::staged_session(session, placement.tasks());
        Ok(Self { cluster: cluster.clone(), session, placement, codec: Codec::new(cluster, extension), row_bytes })
    }

    /// The number of partitions of one task, which is at least 2.
    #[must_use]
    pub fn partitions(&self) -> usize {
        self.session.config().target_partitions()
    }

    /// The optimized physical plan of an unoptimized one, without stages yet.
    ///
    /// # Errors
    /// Those of planning.
    pub async fn plan(&self, plan: &LogicalPlan) -> Result<Arc<dyn ExecutionPlan>> {
        prepare::physical_plan(&self.session, plan).await.map_err(|e| from_datafusion(&e))
    }

    /// Cuts a plan into stages and runs it once. A plan that cannot be distributed runs in this process. Dropping the stream cancels
    /// all tasks.
    ///
    /// The stream has the errors of the plan's operators, with their kinds. It has `Unavailable` if a worker is lost, which later
    /// coordinators then avoid.
    ///
    /// # Errors
    /// The plan cannot be started.
    pub fn stream(&self, plan: &Arc<dyn ExecutionPlan>) -> Result<(SendableRecordBatchStream, Execution)> {
        let started = self.split(plan).map_or_else(|reason| self.start_here(plan.clone(), obstacle(&reason)), |staged| self.start(staged));
        started.map_err(|e| from_datafusion(&e))
    }

    /// An error tells why the plan must run in one process.
    pub(super) fn split(&self, plan: &Plan) -> PlanResult<StagedPlan> {
        Splitter::new(&self.placement, &self.codec, &self.session.task_ctx()).split(plan)
    }

    /// The stages of a plan without running it.
    pub(super) fn describe(&self, plan: &StagedPlan) -> Vec<StageStats> {
        let catalog = self.cluster.catalog();
        plan.stages.iter().map(|stage| report::planned(stage, &catalog)).chain([own_part(&plan.head, 0)]).collect()
    }

    fn start_here(&self, plan: Plan, reason: String) -> PlanResult<(SendableRecordBatchStream, Execution)> {
        tracing::info!(%reason, "a large plan runs in one process");
        let head = runtime_filter::install(bounded_memory::install(plan, Footprint::of(self.session.config()))?)?;
        let batches = execute_stream(head.clone(), self.session.task_ctx())?;
        let plan = StagedPlan { head, stages: Vec::new() };
        Ok((batches, Execution { cluster: self.cluster.clone(), plan, counters: Arc::default(), tasks: Err(reason) }))
    }

    /// Sends the tasks to their workers. Dropping the stream cancels them.
    pub(super) fn start(&self, plan: StagedPlan) -> PlanResult<(SendableRecordBatchStream, Execution)> {
        let (counters, (sender, failures)) = (Arc::new(Counters::default()), mpsc::channel(1));
        let (mut config, observer) = (self.session.config().clone(), Observer { counters: counters.clone(), failures: sender });
        let (tasks, footprint) = (self.placement.tasks(), Footprint::of(&config));
        let batch_rows = footprint.batch_rows(batch_size::for_plan(self.row_bytes, tasks * self.partitions()));
        transport::for_coordinator(&mut config, &self.cluster, &self.codec, observer, tasks, batch_rows)?;
        let context = Arc::new(TaskContext::from(&self.session).with_session_config(config));
        let batches = executable(&plan.head, footprint)?.execute(0, context)?;
        let running = Running { cluster: self.cluster.clone(), batches, failures };
        let batches = RecordBatchStreamAdapter::new(plan.head.schema(), stream::try_unfold(running, Running::next).fuse());
        Ok((Box::pin(batches), Execution { cluster: self.cluster.clone(), plan, counters, tasks: Ok(tasks) }))
    }
}

/// The operator that sends the stages of a head when it starts. A `ScalarSubqueryExec` starts its input after its subqueries.
fn executable(head: &Plan, footprint: Footprint) -> PlanResult<Plan> {
    if head.is::<ScalarSubqueryExec>() {
        return over(head, head.children().into_iter().map(|child| executable(child, footprint)).collect::<PlanResult<_>>()?);
    }
    let own_part = head.clone().transform_down(|node| match node.is_network_boundary() {
        true => Ok(Transformed::new(node, false, TreeNodeRecursion::Jump)),
        false => bounded_memory::replace(node, footprint),
    })?;
    Ok(Arc::new(DistributedExec::new(own_part.data)))
}

fn tablet_scans(plan: &Plan) -> Vec<Plan> {
    if plan.is::<TabletScanExec>() { vec![plan.clone()] } else { plan.children().into_iter().flat_map(tablet_scans).collect() }
}

/// Whether a plan joins, groups, sorts or has window functions.
fn combines_rows(plan: &Plan) -> bool {
    let name = plan.name();
    ["Join", "Agg", "SortExec"].iter().any(|part| name.contains(part)) || plan.children().into_iter().any(combines_rows)
}

fn own_part(head: &Plan, rows: usize) -> StageStats {
    let (rows, rows_scanned) = (rows as u64, report::rows_scanned(head) as u64);
    let rows_read = rows_scanned.max(report::rows_examined(head) as u64);
    StageStats {
        exchange: "result",
        tasks: 1,
        rows,
        rows_scanned,
        rows_read,
        operators: operators(head).join("\n"),
        ..StageStats::default()
    }
}

/// The output of a plan whose tasks are running.
struct Running {
    cluster: Arc<Cluster>,
    batches: SendableRecordBatchStream,
    failures: mpsc::Receiver<Error>,
}

impl Running {
    async fn next(mut self) -> Result<Option<(RecordBatch, Self)>, DataFusionError> {
        let next = tokio::select! {
            biased;
            Some(error) = self.failures.recv() => Err(error),
            next = self.batches.next() => next.transpose().map_err(|e| from_datafusion(&e)),
        };
        if let Some(address) = next.as_ref().err().and_then(lost_worker) {
            self.cluster.report_stage_worker_failure(address);
        }
        Ok(next.map_err(into_datafusion)?.map(|batch| (batch, self)))
    }
}

/// The record of one execution.
pub struct Execution {
    cluster: Arc<Cluster>,
    plan: StagedPlan,
    counters: Arc<Counters>,
    tasks: Result<usize, String>,
}

impl Execution {
    /// The number of tasks.
    ///
    /// # Errors
    /// The reason why the plan runs in this process.
    pub fn tasks(&self) -> Result<usize, &str> {
        self.tasks.as_ref().copied().map_err(String::as_str)
    }

    /// Complete once the output has ended, with so many `rows`. The last ones, with the number 0, are those of this process.
    #[must_use]
    pub fn stats(&self, rows: usize) -> Vec<StageStats> {
        let catalog = self.cluster.catalog();
        self.plan.stages.iter().map(|stage| self.counters.stats(stage, &catalog)).chain([own_part(&self.plan.head, rows)]).collect()
    }
}
