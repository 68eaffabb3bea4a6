//! Stage planning: cuts an optimized physical plan at the operators that move rows between partitions.
//!
//! | Operator | Exchange |
//! |---|---|
//! | hash repartition | shuffle |
//! | build side of a join that collects it | broadcast |
//! | coalesce, sorted merge | gather |
//!
//! Each uncorrelated scalar subquery is cut as a plan of its own. The coordinator runs these first, and sends their values with the stages.
//!
//! A stage of `T` tasks with `P` partitions each stands for `T × P` partitions of the original plan. That is right only for operators
//! that treat each partition alone, so those are listed. `datafusion-distributed` has a planner too, but it assumes this of any
//! operator, and it may spread a plan that was optimized for one partition.

use super::codec::Codec;
use super::placement::Placement;
use super::stage::{Stage, StageExec, operators};
use super::{Plan, verify};
use crate::exec::TabletScanExec;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, Result, internal_datafusion_err, not_impl_err};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode, SortMergeJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ChildrenPropertiesMode, ExecutionPlanProperties, Partitioning, ReplaceChildrenOptions};
use datafusion_distributed::{BroadcastExec, NetworkBoundary, NetworkBroadcastExec, NetworkCoalesceExec, NetworkShuffleExec};
use sql_dialect::plan_traversal::TreeNode;
use std::sync::Arc;

/// The operators that read each input once, and whose output partitions do not depend on each other. Those that need a single
/// partition get one from the optimizer. A join is listed for the case that both of its inputs are partitioned.
const PARTITION_WISE: [&str; 21] = [
    "AggregateExec",
    "BoundedWindowAggExec",
    "BufferExec",
    "CoalesceBatchesExec",
    "CooperativeExec",
    "FilterExec",
    "GlobalLimitExec",
    "HashJoinExec",
    "InterleaveExec",
    "HidePropertiesExec",
    "LocalLimitExec",
    "PartialSortExec",
    "PartitionedTopKExec",
    "ProjectionExec",
    "RepartitionExec",
    "SortExec",
    "SortExec(TopK)",
    "SortMergeJoinExec",
    "UnionExec",
    "UnnestExec",
    "WindowAggExec",
];

/// A plan with network boundaries.
pub(super) struct StagedPlan {
    /// What the coordinator runs. It has one partition, and the stages hang below it. Below a `ScalarSubqueryExec` at its root, each child
    /// is such a plan again.
    pub head: Plan,
    /// By number.
    pub stages: Vec<Arc<Stage>>,
}

/// The top of a subtree that no boundary has closed yet.
struct Fragment {
    plan: Plan,
    layout: Layout,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layout {
    /// Each task computes a share.
    Spread,
    /// One process computes all of it, preferably the one of this task.
    Single(Option<usize>),
}

/// Cuts one plan.
pub(super) struct Splitter<'a> {
    placement: &'a Arc<Placement>,
    codec: &'a Codec,
    context: &'a TaskContext,
    /// That of the current head, as a UUID without hyphens.
    query_id: String,
    stages: Vec<Arc<Stage>>,
}

impl<'a> Splitter<'a> {
    pub fn new(placement: &'a Arc<Placement>, codec: &'a Codec, context: &'a TaskContext) -> Self {
        Self { placement, codec, context, query_id: String::new(), stages: Vec::new() }
    }

    /// An error tells why the plan must run in one process.
    pub fn split(mut self, plan: &Plan) -> Result<StagedPlan> {
        let head = self.head(plan)?;
        Ok(StagedPlan { head, stages: self.stages })
    }

    /// Cuts a query and its scalar subqueries.
    fn head(&mut self, plan: &Plan) -> Result<Plan> {
        let (plan, removed) = without_subqueries(plan)?;
        let mut subqueries = Vec::with_capacity(removed.len());
        for operator in &removed {
            subqueries.push(operator.children().into_iter().skip(1).map(|subquery| self.head(subquery)).collect::<Result<Vec<_>>>()?);
        }
        self.query_id = format!("{:032x}", rand::random::<u128>());
        let earlier_stages = self.stages.len();
        let root = match self.placement.tasks() {
            0 => return not_impl_err!("no stage worker is available"),
            1 => Fragment { plan, layout: Layout::Single(None) },
            _ => self.cut(&plan)?,
        };
        let is_gathered = root.layout == Layout::Spread || self.stages.len() == earlier_stages;
        let mut head = coalesced(if is_gathered { self.gather(root, 1)? } else { root.plan });
        verify::check_head(&head)?;
        for (operator, subqueries) in removed.iter().zip(subqueries).rev() {
            head = over(operator, std::iter::once(head).chain(subqueries).collect())?;
        }
        Ok(head)
    }

    fn cut(&mut self, node: &Plan) -> Result<Fragment> {
        if let Some(scan) = node.downcast_ref::<TabletScanExec>() {
            let tasks = self.placement.assign(&scan.owners());
            let layout = if tasks.len() > 1 { Layout::Spread } else { Layout::Single(tasks.first().copied()) };
            return Ok(Fragment { plan: node.clone(), layout });
        }
        if let Some(repartition) = node.downcast_ref::<RepartitionExec>() {
            return self.cut_repartition(node, repartition);
        }
        match node.children().as_slice() {
            [] => Ok(Fragment {
                plan: node.clone(),
                layout: if self.codec.is_extension(node) { Layout::Spread } else { Layout::Single(None) },
            }),
            [input] if node.is::<CoalescePartitionsExec>() || node.is::<SortPreservingMergeExec>() => self.cut_merge(node, input),
            [build, probe] if collects_left(node) => self.cut_join(node, build, probe),
            _ => self.cut_inputs(node),
        }
    }

    fn cut_repartition(&mut self, node: &Plan, repartition: &RepartitionExec) -> Result<Fragment> {
        match repartition.partitioning() {
            Partitioning::RoundRobinBatch(_) => self.cut_inputs(node),
            Partitioning::Hash(keys, partitions) if *partitions > 1 => {
                let input = self.cut(repartition.input())?;
                let mut plan = self.shuffle(input, keys, *partitions)?;
                // A shuffle interleaves the rows of its tasks.
                if let Some(order) = node.output_ordering().filter(|_| repartition.preserve_order()) {
                    plan = Arc::new(SortExec::new(order.clone(), plan).with_preserve_partitioning(true));
                }
                Ok(Fragment { plan, layout: Layout::Spread })
            }
            other => not_impl_err!("a repartition by {other} cannot become a shuffle"),
        }
    }

    /// Each task merges its own partitions first. Streams of one task share a buffer, so a merge that waits for one of them while
    /// another fills the buffer would wait for ever.
    fn cut_merge(&mut self, node: &Plan, input: &Plan) -> Result<Fragment> {
        let input = self.cut(input)?;
        let merged = Fragment { plan: over(node, vec![input.plan])?, layout: input.layout };
        if merged.layout != Layout::Spread {
            return Ok(merged);
        }
        Ok(Fragment { plan: over(node, vec![self.gather(merged, 1)?])?, layout: Layout::Single(None) })
    }

    /// A join that collects its whole build side.
    fn cut_join(&mut self, node: &Plan, build: &Plan, probe: &Plan) -> Result<Fragment> {
        let probe = self.cut(probe)?;
        if let Layout::Single(home) = probe.layout {
            let build = self.cut_single(build)?;
            return Ok(Fragment { plan: over(node, vec![build, probe.plan])?, layout: Layout::Single(home) });
        }
        if can_broadcast(node) {
            let build = self.cut(uncoalesced(build))?;
            return Ok(Fragment { plan: over(node, vec![self.broadcast(build)?, probe.plan])?, layout: Layout::Spread });
        }
        // `NOT IN` must know whether any probe row is null, and a nested loop has no keys to shuffle by.
        let Some(join) = node.downcast_ref::<HashJoinExec>().filter(|join| !join.null_aware) else {
            let inputs = vec![self.cut_single(build)?, coalesced(self.gather(probe, 1)?)];
            return Ok(Fragment { plan: over(node, inputs)?, layout: Layout::Single(None) });
        };
        let (build_keys, probe_keys): (Vec<_>, Vec<_>) = join.on().iter().cloned().unzip();
        let (build, partitions) = (self.cut(uncoalesced(build))?, self.context.session_config().target_partitions());
        let inputs = vec![self.shuffle(build, &build_keys, partitions)?, self.shuffle(probe, &probe_keys, partitions)?];
        let join = join.builder().reset_state().with_partition_mode(PartitionMode::Partitioned).with_new_children(inputs)?;
        Ok(Fragment { plan: join.build_exec()?, layout: Layout::Spread })
    }

    /// A subtree as one partition in one process.
    fn cut_single(&mut self, node: &Plan) -> Result<Plan> {
        let fragment = self.cut(node)?;
        Ok(coalesced(if fragment.layout == Layout::Spread { self.gather(fragment, 1)? } else { fragment.plan }))
    }

    /// An operator that runs where its inputs are.
    fn cut_inputs(&mut self, node: &Plan) -> Result<Fragment> {
        let earlier_stages = self.stages.len();
        let inputs = node.children().into_iter().map(|input| self.cut(input)).collect::<Result<Vec<_>>>()?;
        let is_spread = inputs.iter().any(|input| input.layout == Layout::Spread);
        // An unknown operator may run its input twice, as a recursive query does. A stage runs once.
        if (is_spread || self.stages.len() > earlier_stages) && !PARTITION_WISE.contains(&node.name()) && !self.codec.is_extension(node) {
            return not_impl_err!("{} cannot read from stages", node.name());
        }
        let (mut plans, mut home) = (Vec::with_capacity(inputs.len()), None);
        for input in inputs {
            let layout = input.layout;
            plans.push(match layout {
                Layout::Spread => input.plan,
                Layout::Single(task) if !is_spread => {
                    home = home.or(task);
                    input.plan
                }
                // The first task gets these rows, and the others none.
                Layout::Single(_) if node.is::<UnionExec>() => self.gather(input, self.placement.tasks())?,
                Layout::Single(_) => return not_impl_err!("the inputs of {} are not partitioned alike", node.name()),
            });
        }
        if node.is::<SortMergeJoinExec>() || node.is::<BoundedWindowAggExec>() || node.is::<WindowAggExec>() {
            plans = sorted_for(node, plans)?;
        }
        Ok(Fragment { plan: over(node, plans)?, layout: if is_spread { Layout::Spread } else { Layout::Single(home) } })
    }

    /// Computed keys become columns for the time of the shuffle, because the transport encodes keys without this crate's functions.
    fn shuffle(&mut self, mut input: Fragment, keys: &[Arc<dyn PhysicalExpr>], partitions: usize) -> Result<Plan> {
        let schema = input.plan.schema();
        let column = |name: &str, at: usize| Arc::new(Column::new(name, at)) as Arc<dyn PhysicalExpr>;
        let columns: Vec<_> =
            schema.fields().iter().enumerate().map(|(at, field)| (column(field.name(), at), field.name().clone())).collect();
        let (mut widened, mut keys) = (columns.clone(), keys.to_vec());
        for key in keys.iter_mut().filter(|key| key.downcast_ref::<Column>().is_none()) {
            let name = format!("__shuffle_key_{}", widened.len());
            let computed = std::mem::replace(key, column(&name, widened.len()));
            widened.push((computed, name));
        }
        let is_widened = widened.len() > columns.len();
        if is_widened {
            input.plan = Arc::new(ProjectionExec::try_new(widened, input.plan)?);
        }
        let (stage, tasks) = self.close(input, "shuffle")?;
        let head = RepartitionExec::try_new(stage, Partitioning::Hash(keys, partitions))?;
        let boundary = self.numbered(&NetworkShuffleExec::try_new(Arc::new(head), tasks)?)?;
        if is_widened { Ok(Arc::new(ProjectionExec::try_new(columns, boundary)?)) } else { Ok(boundary) }
    }

    /// Every task gets all rows, as one partition.
    fn broadcast(&mut self, input: Fragment) -> Result<Plan> {
        let (stage, tasks) = self.close(Fragment { plan: coalesced(input.plan), layout: input.layout }, "broadcast")?;
        self.numbered(&NetworkBroadcastExec::try_new(Arc::new(BroadcastExec::new(stage, 1)), tasks)?)
    }

    /// The output of each task becomes one partition of one of `consumers` tasks.
    fn gather(&mut self, input: Fragment, consumers: usize) -> Result<Plan> {
        let (stage, tasks) = self.close(Fragment { plan: coalesced(input.plan), layout: input.layout }, "gather")?;
        self.numbered(&NetworkCoalesceExec::try_new(stage, tasks, consumers)?)
    }

    /// Makes a stage of a fragment. Returns its root and its number of tasks.
    fn close(&mut self, fragment: Fragment, exchange: &'static str) -> Result<(Plan, usize)> {
        verify::check_stage(&fragment.plan, self.codec, self.context)?;
        let number = self.stages.len() + 1;
        let only_task = match fragment.layout {
            Layout::Spread => None,
            Layout::Single(home) => Some(home.unwrap_or(number % self.placement.tasks())),
        };
        let stage =
            Arc::new(Stage { number, exchange, placement: self.placement.clone(), only_task, operators: operators(&fragment.plan) });
        let tasks = stage.workers().len();
        self.stages.push(stage.clone());
        Ok((Arc::new(StageExec::new(stage, fragment.plan)), tasks))
    }

    /// Gives the boundary above the newest stage the id under which workers know that stage.
    fn numbered(&self, boundary: &dyn NetworkBoundary) -> Result<Plan> {
        let mut input = boundary.input_stage().clone();
        if let datafusion_distributed::Stage::Local(stage) = &mut input {
            stage.query_id = self.query_id.parse().map_err(|_| internal_datafusion_err!("'{}' is not a UUID", self.query_id))?;
            stage.num = self.stages.len();
        }
        let numbered: Arc<dyn NetworkBoundary> = boundary.with_input_stage(input)?;
        Ok(numbered as Plan)
    }
}

/// Removes the operators that compute scalar subqueries, and returns them from the outermost to the innermost.
fn without_subqueries(plan: &Plan) -> Result<(Plan, Vec<Plan>)> {
    let mut removed = Vec::new();
    let rest = plan.clone().transform_down(|mut node| {
        let before = removed.len();
        while let Some(input) = node.downcast_ref::<ScalarSubqueryExec>().map(|subqueries| subqueries.input().clone()) {
            removed.push(std::mem::replace(&mut node, input));
        }
        Ok(Transformed::new_transformed(node, removed.len() > before))
    })?;
    Ok((rest.data, removed))
}

pub(super) fn over(node: &Plan, inputs: Vec<Plan>) -> Result<Plan> {
    node.clone().replace_children(inputs, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
}

/// Sorts the inputs that have lost the order that `node` requires. The optimizer plans no sort above the repartition of one ordered
/// partition, such as a table with one tablet, but a shuffle keeps no order.
fn sorted_for(node: &Plan, inputs: Vec<Plan>) -> Result<Vec<Plan>> {
    let mut sorted = Vec::with_capacity(inputs.len());
    for (input, required) in inputs.into_iter().zip(node.required_input_ordering()) {
        sorted.push(match required.map(|required| required.into_single()) {
            Some(order) if !verify::without_inputs(&input)?.equivalence_properties().ordering_satisfy_requirement(order.clone())? => {
                Arc::new(SortExec::new(order.into(), input).with_preserve_partitioning(true))
            }
            _ => input,
        });
    }
    Ok(sorted)
}

fn coalesced(plan: Plan) -> Plan {
    if plan.output_partitioning().partition_count() == 1 { plan } else { Arc::new(CoalescePartitionsExec::new(plan)) }
}

/// A coalesce with a limit stays, so that all tasks join the same rows.
fn uncoalesced(plan: &Plan) -> &Plan {
    match plan.downcast_ref::<CoalescePartitionsExec>() {
        Some(coalesce) if plan.fetch().is_none() => coalesce.input(),
        _ => plan,
    }
}

fn collects_left(node: &Plan) -> bool {
    let is_collecting_hash_join =
        node.downcast_ref::<HashJoinExec>().is_some_and(|join| *join.partition_mode() != PartitionMode::Partitioned);
    is_collecting_hash_join || node.is::<NestedLoopJoinExec>() || node.is::<CrossJoinExec>()
}

/// Whether each output row depends on one probe row. Any other join needs all probe rows to decide about a build row.
fn can_broadcast(node: &Plan) -> bool {
    let hash = node.downcast_ref::<HashJoinExec>().map(HashJoinExec::join_type);
    let join_type = hash.or_else(|| node.downcast_ref::<NestedLoopJoinExec>().map(NestedLoopJoinExec::join_type));
    matches!(join_type, None | Some(JoinType::Inner | JoinType::Right | JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark))
}
