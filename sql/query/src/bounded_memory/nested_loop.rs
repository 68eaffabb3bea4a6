//! Nested loop joins whose build side exceeds memory.
//!
//! DataFusion then executes the build side a second time, and joins it block by block. That has two defects. Most operators can be
//! executed only once. And each probe partition decides by itself which build rows have a match, so an outer, semi or anti join
//! returns wrong rows if there are several.
//!
//! With the normal footprint, the second execution is therefore an out-of-memory error. With a smaller one, the build side is
//! replayed from a spool, and such a join has one probe partition.

use super::spool::Spool;
use super::{Footprint, Plan};
use crate::error::{into_datafusion, out_of_memory};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, JoinType, Result, Statistics, internal_err};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::joins::{CrossJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet, SpillMetrics};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties, SendableRecordBatchStream,
    replace_children_if_necessary,
};
use futures::{TryStreamExt, stream};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::OnceCell;

/// The replacement of a nested loop join or of a cross join, if it needs one.
pub(super) fn guarded(node: &Plan, footprint: Footprint) -> Result<Option<Plan>> {
    let spills = footprint != Footprint::Normal;
    if let Some(join) = node.downcast_ref::<CrossJoinExec>().filter(|_| spills) {
        let build = ReplayExec::plan(join.left().clone(), true);
        return Ok(Some(Arc::new(NestedLoopJoinExec::try_new(build, join.right().clone(), None, &JoinType::Inner, None)?)));
    }
    let Some(join) = node.downcast_ref::<NestedLoopJoinExec>().filter(|join| !join.left().is::<ReplayExec>()) else { return Ok(None) };
    let (build, probe) = (ReplayExec::plan(join.left().clone(), spills), join.right().clone());
    let partitions = probe.output_partitioning().partition_count();
    if !spills || partitions == 1 || !tracks_build_rows(*join.join_type()) {
        return replace_children_if_necessary(node.clone(), vec![build, probe]).map(Some);
    }
    let single = replace_children_if_necessary(node.clone(), vec![build, Arc::new(CoalescePartitionsExec::new(probe))])?;
    Ok(Some(Arc::new(RepartitionExec::try_new(single, Partitioning::RoundRobinBatch(partitions))?)))
}

fn tracks_build_rows(join_type: JoinType) -> bool {
    matches!(join_type, JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark | JoinType::Full)
}

type Spooled = OnceCell<Result<Arc<Spool>, Arc<DataFusionError>>>;

/// The build side of a nested loop join. It has one partition, and executes its input once.
pub(crate) struct ReplayExec {
    input: Plan,
    /// `None` if it refuses a second execution.
    spooled: Option<Arc<Spooled>>,
    has_started: AtomicBool,
    metrics: ExecutionPlanMetricsSet,
}

impl ReplayExec {
    fn plan(input: Plan, replays: bool) -> Plan {
        let spooled = replays.then(Arc::default);
        Arc::new(Self { input, spooled, has_started: AtomicBool::new(false), metrics: ExecutionPlanMetricsSet::new() })
    }
}

async fn fill(input: Plan, context: Arc<TaskContext>, metrics: SpillMetrics) -> Result<Arc<Spool>> {
    let mut spool = Spool::new("NestedLoopJoinSpool", input.schema(), &context, metrics);
    let mut batches = input.execute(0, context)?;
    while let Some(batch) = batches.try_next().await? {
        spool.push(batch)?;
    }
    spool.finish()
}

impl fmt::Debug for ReplayExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl DisplayAs for ReplayExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for ReplayExec {
    fn name(&self) -> &str {
        "ReplayExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let [input] = children.as_slice() else { return internal_err!("a replay has one input") };
        Ok(Self::plan(input.clone(), self.spooled.is_some()))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let Some(spooled) = self.spooled.clone() else {
            if self.has_started.swap(true, Ordering::Relaxed) {
                return Err(into_datafusion(out_of_memory("the build side of a join without equal keys does not fit")));
            }
            return self.input.execute(partition, context);
        };
        let (input, metrics) = (self.input.clone(), SpillMetrics::new(&self.metrics, partition));
        let batches = async move {
            let spool = spooled.get_or_init(|| async move { fill(input, context, metrics).await.map_err(Arc::new) }).await;
            spool.clone().map(Spool::read).map_err(DataFusionError::Shared)
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::once(batches).try_flatten())))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::clone(&inputs[0]))
    }
}
