//! Physical properties that do not survive a join or a union.
//!
//! DataFusion takes a constant column as still constant after an outer join has padded it with nulls. It also takes a join's result as
//! sorted by the probe side and then by the build side, although probe rows can tie. It then omits a sort, or ends a group too early.
//!
//! A column that is constant within each input of a union is dropped from a sort above it. The partitions of a top-N share one threshold,
//! which then discards rows of other inputs. A sort that is pushed into an input with equal columns loses keys that its merge needs.

use crate::plan_traversal::TreeNode;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{JoinType, Result, Statistics};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties, SendableRecordBatchStream,
    replace_children_if_necessary,
};
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// Physical optimizer rule that puts a [`HidePropertiesExec`] over each such input. It runs after the build sides are chosen.
#[derive(Debug)]
pub(super) struct HideProperties;

impl PhysicalOptimizerRule for HideProperties {
    fn name(&self) -> &str {
        "hide_properties"
    }

    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        hide(plan, Above::default())
    }

    fn schema_check(&self) -> bool {
        false
    }
}

fn sorts(node: &Plan) -> bool {
    node.is::<SortExec>() || node.required_input_ordering().iter().any(Option::is_some)
}

fn has_constants(input: &Plan) -> bool {
    !input.equivalence_properties().constants().is_empty()
}

fn join_type(node: &Plan) -> Option<JoinType> {
    let hash = node.downcast_ref::<HashJoinExec>().map(|join| *join.join_type());
    let nested = node.downcast_ref::<NestedLoopJoinExec>().map(|join| *join.join_type());
    hash.or(nested).or_else(|| node.downcast_ref::<SortMergeJoinExec>().map(SortMergeJoinExec::join_type))
}

fn is_union_with_equalities(node: &Plan) -> bool {
    node.is::<UnionExec>() && node.children().iter().any(|input| !input.equivalence_properties().eq_group().is_empty())
}

/// What the operators above a node do with its rows.
#[derive(Clone, Copy, Default)]
struct Above {
    sorts: bool,
    groups: bool,
}

fn hide(node: Plan, above: Above) -> Result<Plan> {
    use JoinType::{Full, Inner, Left, Right};
    let (kind, uses_order) = (join_type(&node), above.sorts || above.groups);
    let passed_down = Above { sorts: above.sorts || sorts(&node), groups: above.groups || node.is::<AggregateExec>() };
    let mut inputs = Vec::new();
    for (side, input) in node.children().into_iter().enumerate() {
        let input = hide(Arc::clone(input), passed_down)?;
        let is_padded = matches!((kind, side), (Some(Full), _) | (Some(Right), 0) | (Some(Left), 1));
        let extends_order = uses_order
            && matches!(
                (kind, side, node.is::<SortMergeJoinExec>()),
                (Some(Right), 0, _) | (Some(Inner), 0, false) | (Some(Inner | Left), 1, true)
            );
        let misleads = (is_padded && has_constants(&input))
            || (passed_down.sorts && is_union_with_equalities(&input) && !node.is::<HidePropertiesExec>())
            || (extends_order && (input.output_ordering().is_some() || input.exists(|below| Ok(sorts(below)))?));
        inputs.push(if misleads { Arc::new(HidePropertiesExec::new(input)) } else { input });
    }
    replace_children_if_necessary(node, inputs)
}

/// Passes rows on unchanged, and declares neither an order nor a constant.
#[derive(Debug)]
pub struct HidePropertiesExec {
    input: Plan,
    properties: Arc<PlanProperties>,
}

impl HidePropertiesExec {
    /// The operator over `input`.
    #[must_use]
    pub fn new(input: Plan) -> Self {
        let mut known =
            if has_constants(&input) { EquivalenceProperties::new(input.schema()) } else { input.equivalence_properties().clone() };
        known.clear_orderings();
        Self { properties: Arc::new(PlanProperties::clone(input.properties()).with_eq_properties(known)), input }
    }
}

impl DisplayAs for HidePropertiesExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for HidePropertiesExec {
    fn name(&self) -> &str {
        "HidePropertiesExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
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

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        let input = children.swap_remove(0);
        // With the same properties, the operators above need not compute theirs again.
        let is_same = Arc::ptr_eq(input.properties(), self.input.properties());
        Ok(Arc::new(if is_same { Self { input, properties: Arc::clone(&self.properties) } } else { Self::new(input) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::clone(&inputs[0]))
    }
}
