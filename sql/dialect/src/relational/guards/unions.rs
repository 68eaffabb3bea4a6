//! Unions with an empty input. DataFusion removes that input, and then finds the columns of the others by name, not by position.

use crate::plan_traversal::TreeNode;
use crate::relational::plans::rename;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::propagate_empty_relation::PropagateEmptyRelation;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// Replaces DataFusion's rule, and first gives the remaining inputs the names of the union.
#[derive(Debug)]
pub(super) struct PropagateEmptyInputs;

impl OptimizerRule for PropagateEmptyInputs {
    fn name(&self) -> &str {
        "propagate_empty_relation"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, mut plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if matches!(plan, LogicalPlan::Union(_)) && plan.inputs().into_iter().any(is_empty) {
            let names = plan.schema().columns();
            let named = |input| if is_empty(&input) { Ok(input) } else { rename(input, names.clone()) };
            plan = plan.map_children(|input| named(input).map(Transformed::yes))?.data;
        }
        PropagateEmptyRelation::new().rewrite(plan, config)
    }
}

fn is_empty(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::EmptyRelation(empty) if !empty.produce_one_row)
}
