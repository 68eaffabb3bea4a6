//! `DISTINCT` with `LIMIT` over sorted rows.
//!
//! DataFusion lets an unordered `DISTINCT` stop at the limit. If a later rule finds that its input is sorted, the operator takes
//! the limit for that of a top-k aggregation, which fails without a sort direction.

use crate::plan_traversal::TreeNode;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// Physical optimizer rule that removes the limit from such an aggregation. The `LIMIT` above it still applies.
#[derive(Debug)]
pub(super) struct RemoveDistinctLimits;

impl PhysicalOptimizerRule for RemoveDistinctLimits {
    fn name(&self) -> &str {
        "remove_distinct_limits"
    }

    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        Ok(plan.transform_up(|node| Ok(without_limit(&node).map_or(Transformed::no(node), Transformed::yes)))?.data)
    }

    fn schema_check(&self) -> bool {
        false
    }
}

fn without_limit(node: &Plan) -> Option<Plan> {
    let aggregate = node.downcast_ref::<AggregateExec>()?;
    if aggregate.limit_options()?.descending.is_some() || aggregate.is_unordered_unfiltered_group_by_distinct() {
        return None;
    }
    Some(Arc::new(aggregate.with_new_limit_options(None)))
}

#[cfg(test)]
mod tests {
    use crate::testing::check;

    #[tokio::test]
    async fn distinct_rows_of_a_window_have_a_limit() {
        check(&[("select distinct g, count(*) over (partition by g) from (values ('a'), ('a')) v(g) limit 10", "a|2")]).await;
    }
}
