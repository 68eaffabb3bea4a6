//! Stage verification: encodes and decodes a stage on the coordinator, and checks that the result still means the same.
//!
//! DataFusion's protobuf silently drops some details, and a network boundary forgets the order of its rows. A plan that fails a
//! check runs in one process.

use super::Plan;
use super::codec::Codec;
use crate::bounded_memory::hidden_options;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Result, not_impl_err};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::memory::LazyMemoryExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlanProperties, Partitioning};
use datafusion_distributed::NetworkBoundaryExt;
use sql_dialect::plan_traversal::TreeNode;
use std::sync::Arc;

/// The largest encoded stage. Only tables that a plan holds in memory come near it.
const MAX_STAGE_BYTES: usize = 64 << 20;

/// Checks a stage that workers will run.
pub(super) fn check_stage(plan: &Plan, codec: &Codec, context: &TaskContext) -> Result<()> {
    let plan = without_inputs(plan)?;
    let bytes = codec.encode(plan.clone())?;
    if bytes.len() > MAX_STAGE_BYTES {
        return not_impl_err!("a stage has {} bytes, and the limit is {MAX_STAGE_BYTES}", bytes.len());
    }
    let decoded = codec.decode(&bytes, context)?;
    check_same(&plan, &decoded)?;
    check_orderings(&decoded)
}

/// Checks the part of a plan that the coordinator runs.
pub(super) fn check_head(plan: &Plan) -> Result<()> {
    check_orderings(&without_inputs(plan)?)
}

/// Replaces each network boundary by an empty input with the properties that a worker will see.
pub(super) fn without_inputs(plan: &Plan) -> Result<Plan> {
    let replaced = plan.clone().transform_down(|node| {
        if !node.is_network_boundary() {
            return Ok(Transformed::no(node));
        }
        let partitioning = node.output_partitioning();
        let mut input: Plan = Arc::new(EmptyExec::new(node.schema()).with_partitions(partitioning.partition_count()));
        if matches!(partitioning, Partitioning::Hash(..)) {
            input = Arc::new(RepartitionExec::try_new(input, partitioning.clone())?);
        }
        Ok(Transformed::new(input, true, TreeNodeRecursion::Jump))
    });
    Ok(replaced?.data)
}

fn check_same(original: &Plan, decoded: &Plan) -> Result<()> {
    let mut pending = vec![(original, decoded)];
    while let Some((original, decoded)) = pending.pop() {
        let (before, after) = (original.schema(), decoded.schema());
        let mut fields = before.fields().iter().zip(after.fields().iter());
        let is_same = original.fetch() == decoded.fetch()
            && original.children().len() == decoded.children().len()
            && before.fields().len() == after.fields().len()
            && fields.all(|(a, b)| a.data_type() == b.data_type() && a.metadata() == b.metadata());
        if !is_same {
            return not_impl_err!("{} changes when it is sent to a stage worker", original.name());
        }
        if original.is::<LazyMemoryExec>() && before.fields().is_empty() {
            return not_impl_err!("a series whose values are not read cannot run on a stage worker");
        }
        if window_options(original).is_none_or(|options| Some(options) != window_options(decoded)) {
            return not_impl_err!("a window function with FILTER, IGNORE NULLS or a reversed order cannot run on a stage worker");
        }
        if aggregate_options(original).is_none_or(|options| Some(options) != aggregate_options(decoded)) {
            return not_impl_err!(
                "an aggregate with both DISTINCT and ORDER BY, or only empty grouping sets, cannot run on a stage worker"
            );
        }
        pending.extend(original.children().into_iter().zip(decoded.children()));
    }
    Ok(())
}

fn window_options(node: &Plan) -> Option<Vec<[usize; 3]>> {
    let bounded = node.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::window_expr);
    let calls = bounded.or_else(|| node.downcast_ref::<WindowAggExec>().map(WindowAggExec::window_expr)).unwrap_or_default();
    calls.iter().map(|call| hidden_options::of_window(call.as_ref())).collect()
}

/// The number of grouping sets, and whether each `DISTINCT` aggregate is sorted. Protobuf can drop both.
fn aggregate_options(node: &Plan) -> Option<(usize, Vec<bool>)> {
    let Some(aggregate) = node.downcast_ref::<AggregateExec>() else { return Some((0, Vec::new())) };
    let sets = if aggregate.group_expr().has_grouping_set() { aggregate.group_expr().groups().len() } else { 0 };
    let distinct = aggregate.aggr_expr().iter().filter(|call| call.is_distinct());
    Some((sets, distinct.map(|call| hidden_options::is_sorted(call)).collect::<Option<_>>()?))
}

fn check_orderings(plan: &Plan) -> Result<()> {
    let checked = plan.apply(|node| {
        for (input, required) in node.children().into_iter().zip(node.required_input_ordering()) {
            // The stage below such a merge ends in the same merge, which is checked there.
            let is_gathered = node.is::<SortPreservingMergeExec>() && input.is::<EmptyExec>();
            if let Some(required) = required
                && !is_gathered
                && !input.equivalence_properties().ordering_satisfy_requirement(required.into_single())?
            {
                return not_impl_err!("{} relies on a row order that is lost between stages", node.name());
            }
        }
        Ok(TreeNodeRecursion::Continue)
    });
    checked.map(|_| ())
}
