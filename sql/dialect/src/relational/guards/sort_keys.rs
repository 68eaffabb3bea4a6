//! Sort keys that go missing after the sorts are placed.
//!
//! DataFusion omits a key that equals an earlier key or a constant. A later rule can move a projection and lose that equality.
//! The sort then no longer satisfies the operator above it, and the plan is rejected.

use crate::plan_traversal::TreeNode;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_expr::{LexOrdering, LexRequirement, PhysicalSortExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, replace_children_if_necessary};
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// Physical optimizer rule that sorts such an input again, with the missing keys. It changes no plan that is valid.
#[derive(Debug)]
pub(super) struct RestoreSortKeys;

impl PhysicalOptimizerRule for RestoreSortKeys {
    fn name(&self) -> &str {
        "restore_sort_keys"
    }

    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        Ok(plan.transform_up(restore)?.data)
    }

    fn schema_check(&self) -> bool {
        false
    }
}

fn restore(node: Plan) -> Result<Transformed<Plan>> {
    let mut inputs: Vec<Plan> = node.children().into_iter().cloned().collect();
    let mut changed = false;
    for (input, required) in inputs.iter_mut().zip(node.required_input_ordering()) {
        if let Some(required) = required
            && let Some(sorted) = with_missing_keys(&node, input, required.into_single())?
        {
            *input = sorted;
            changed = true;
        }
    }
    if changed { replace_children_if_necessary(node, inputs).map(Transformed::yes) } else { Ok(Transformed::no(node)) }
}

/// The present keys stay first, because a sort further up may have been removed in reliance on them.
fn with_missing_keys(node: &Plan, input: &Plan, required: LexRequirement) -> Result<Option<Plan>> {
    if input.equivalence_properties().ordering_satisfy_requirement(required.clone())? {
        return Ok(None);
    }
    let present = match input.output_ordering() {
        Some(keys) => keys.to_vec(),
        // A merge passes on no order but its own, and unsorted rows have none to lose.
        None if node.is::<SortPreservingMergeExec>() || !may_be_sorted(input) => Vec::new(),
        None => return Ok(None),
    };
    let Some(keys) = LexOrdering::new(present.into_iter().chain(required.into_iter().map(PhysicalSortExpr::from))) else { return Ok(None) };
    Ok(Some(Arc::new(SortExec::new(keys, Arc::clone(input)).with_preserve_partitioning(true))))
}

/// Whether the rows can have an order, even one that the plan no longer declares.
fn may_be_sorted(node: &Plan) -> bool {
    node.output_ordering().is_some()
        || node.children().into_iter().zip(node.maintains_input_order()).any(|(input, keeps_order)| keeps_order && may_be_sorted(input))
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::datatypes::{DataType, Field, Schema};
    use datafusion::physical_expr::expressions::col;
    use datafusion::physical_optimizer::sanity_checker::SanityCheckPlan;
    use datafusion::physical_plan::empty::EmptyExec;

    #[test]
    fn a_merge_gets_the_keys_that_its_input_lacks() {
        let schema = Arc::new(Schema::new(["x", "y"].map(|name| Field::new(name, DataType::Int64, true)).to_vec()));
        let key = |name: &str| PhysicalSortExpr::new_default(col(name, &schema).unwrap());
        let unsorted: Plan = Arc::new(EmptyExec::new(Arc::clone(&schema)));
        let partly_sorted: Plan = Arc::new(SortExec::new([key("x")].into(), Arc::clone(&unsorted)));
        let options = ConfigOptions::new();
        for input in [unsorted, partly_sorted] {
            let merge: Plan = Arc::new(SortPreservingMergeExec::new([key("x"), key("y")].into(), input));
            assert!(SanityCheckPlan::new().optimize(Arc::clone(&merge), &options).is_err());
            let restored = RestoreSortKeys.optimize(merge, &options).unwrap();
            assert!(SanityCheckPlan::new().optimize(Arc::clone(&restored), &options).is_ok());
            assert!(Arc::ptr_eq(&RestoreSortKeys.optimize(Arc::clone(&restored), &options).unwrap(), &restored));
        }
    }
}
