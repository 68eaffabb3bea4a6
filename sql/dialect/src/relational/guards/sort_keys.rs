//! Sort keys that go missing after the sorts are placed.
//!
//! DataFusion omits a key that equals an earlier key or a constant. A later rule can move a projection and lose that equality.
//! The sort then no longer satisfies the operator above it, and the plan is rejected.

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::physical_expr::{LexRequirement, PhysicalSortExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::sorts::sort::SortExec;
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
            && let Some(sorted) = with_missing_keys(input, required.into_single())?
        {
            *input = sorted;
            changed = true;
        }
    }
    if changed { replace_children_if_necessary(node, inputs).map(Transformed::yes) } else { Ok(Transformed::no(node)) }
}

/// The present keys stay first, because a sort further up may have been removed in reliance on them.
fn with_missing_keys(input: &Plan, required: LexRequirement) -> Result<Option<Plan>> {
    if input.equivalence_properties().ordering_satisfy_requirement(required.clone())? {
        return Ok(None);
    }
    let Some(mut keys) = input.output_ordering().cloned() else { return Ok(None) };
    for key in required {
        keys.push(PhysicalSortExpr::from(key));
    }
    Ok(Some(Arc::new(SortExec::new(keys, Arc::clone(input)).with_preserve_partitioning(true))))
}
