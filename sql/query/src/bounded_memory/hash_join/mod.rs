//! Grace hash join: a join whose build side exceeds memory splits both inputs into buckets on disk, and joins one pair at a time.
//!
//! The decision falls while the build side is read, so no work is repeated. DataFusion's operator does all the joining.
//!
//! - `buckets` writes and reads the spill files.
//! - `passes` loads a build side, and joins the buckets.

mod buckets;
mod passes;

use super::rest::RestExec;
use super::spool::Batches;
use super::{Expr, Plan};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DataFusionError, Result, Statistics};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::AcrossPartitions;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, InputDistributionRequirements, Partitioning, PlanProperties,
    SendableRecordBatchStream,
};
use futures::future::{BoxFuture, FutureExt, Shared, TryFutureExt};
use futures::stream::{self, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use passes::{Build, Pass};
use sql_dialect::plan_traversal::TreeNode;
use std::any::Any;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// Replaces the hash joins of a plan that this process executes. It must precede the runtime filters.
pub(crate) fn let_joins_spill(plan: Plan) -> Result<Plan> {
    let replaced = plan.transform_up(|node| {
        // An ordinary downcast would see through the wrappers of a join.
        let join = (node.clone() as Arc<dyn Any + Send + Sync>).downcast::<HashJoinExec>().ok().filter(|join| can_spill(join));
        Ok(join.map_or_else(|| Transformed::no(node), |join| Transformed::yes(GraceJoinExec::plan(join))))
    });
    Ok(replaced?.data)
}

/// Buckets lose the order of the probe side. Of the partitions that share a build side, one returns all rows.
fn can_spill(join: &HashJoinExec) -> bool {
    let properties = join.properties();
    let may_merge_partitions = matches!(properties.partitioning, Partitioning::UnknownPartitioning(_) | Partitioning::RoundRobinBatch(_))
        && properties.eq_properties.constants().iter().all(|constant| constant.across_partitions != AcrossPartitions::Heterogeneous);
    let is_ordered = join.maintains_input_order()[1] && may_be_ordered(join.right());
    let is_by_key = !join.null_aware && join.fetch().is_none() && !join.on().iter().any(|(a, b)| is_volatile(a) || is_volatile(b));
    is_by_key && !is_ordered && (sharing_partitions(join) == 1 || may_merge_partitions)
}

/// A plan can rely on an order whose columns a projection has dropped, so the operators below count too.
fn may_be_ordered(node: &Plan) -> bool {
    let shuffles = node.is::<RepartitionExec>() && !node.maintains_input_order()[0];
    node.output_ordering().is_some() || (!shuffles && node.children().into_iter().any(may_be_ordered))
}

/// The number of probe partitions for each build side.
fn sharing_partitions(join: &HashJoinExec) -> usize {
    if join.mode == PartitionMode::Partitioned { 1 } else { join.right().output_partitioning().partition_count() }
}

/// A build side, and the probe partitions that it serves.
struct Inputs {
    build: Shared<BoxFuture<'static, Result<Build, Arc<DataFusionError>>>>,
    /// The partitions that have found the build side spilled. The lock is held only to add or to take them.
    probes: Mutex<Vec<Batches>>,
}

impl Inputs {
    fn start(pass: &Pass, partition: usize) -> Arc<Self> {
        let (rows, pass) = (pass.join.left().execute(partition, pass.context.clone()), pass.clone());
        let build = async move { pass.load(rows?.boxed()).await };
        Arc::new(Self { build: build.map_err(Arc::new).boxed().shared(), probes: Mutex::default() })
    }

    async fn join(self: Arc<Self>, pass: Pass, probe: Batches) -> Result<Batches> {
        match self.build.clone().await.map_err(DataFusionError::Shared)? {
            Build::InMemory(build) => {
                // The copies of a join share its hash table and its metrics.
                let join = pass.join.builder().with_new_children(vec![build, RestExec::plan(pass.join.right(), probe)])?.build()?;
                Ok(join.execute(pass.partition, pass.context)?.boxed())
            }
            Build::Spilled(build) => match self.all_probes(probe, sharing_partitions(&pass.join)) {
                Some(probe) => pass.join_buckets(build, probe).await,
                None => Ok(stream::empty().boxed()),
            },
        }
    }

    /// The rows of all probe partitions, for the last one that arrives.
    fn all_probes(&self, probe: Batches, partitions: usize) -> Option<Batches> {
        let mut probes = self.probes.lock();
        probes.push(probe);
        (probes.len() == partitions).then(|| stream::select_all(probes.drain(..)).boxed())
    }
}

/// Has the name, the properties and the results of `join`.
struct GraceJoinExec {
    join: Arc<HashJoinExec>,
    /// Unused if each partition has its own build side.
    shared: OnceLock<Arc<Inputs>>,
    metrics: ExecutionPlanMetricsSet,
}

impl GraceJoinExec {
    fn plan(join: Arc<HashJoinExec>) -> Plan {
        Arc::new(Self { join, shared: OnceLock::new(), metrics: ExecutionPlanMetricsSet::new() })
    }
}

impl fmt::Debug for GraceJoinExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.join.fmt(f)
    }
}

impl DisplayAs for GraceJoinExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        self.join.fmt_as(format, f)
    }
}

impl ExecutionPlan for GraceJoinExec {
    fn name(&self) -> &str {
        self.join.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(self.join.as_ref())
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.join.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.join.children()
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        self.join.input_distribution_requirements()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        self.join.maintains_input_order()
    }

    fn apply_expressions(&self, f: &mut dyn FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        self.join.apply_expressions(f)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(Self::plan(Arc::new(self.join.builder().with_new_children(children)?.build()?)))
    }

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        Ok(Self::plan(Arc::new(self.join.builder().reset_state().build()?)))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let pass = Pass { join: self.join.clone(), context: context.clone(), metrics: self.metrics.clone(), partition, depth: 0 };
        let inputs = match self.join.mode {
            PartitionMode::Partitioned => Inputs::start(&pass, partition),
            _ => self.shared.get_or_init(|| Inputs::start(&pass, 0)).clone(),
        };
        let probe = self.join.right().execute(partition, context)?.boxed();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::once(inputs.join(pass, probe)).try_flatten())))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let mut all = self.join.metrics()?;
        self.metrics.clone_inner().iter().for_each(|metric| all.push(metric.clone()));
        Some(all)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.join.child_stats_requests(partition)
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        self.join.statistics_from_inputs(inputs, args)
    }
}
