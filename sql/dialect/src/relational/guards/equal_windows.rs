//! Window calls that simplification has made equal. DataFusion moves such a common subexpression to a projection, where it cannot run.

use crate::plan_traversal::PlanNode;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::utils::find_window_exprs;
use datafusion::optimizer::common_subexpr_eliminate::CommonSubexprEliminate;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

/// Replaces DataFusion's rule, and leaves a plan unchanged in which that would move a window call.
#[derive(Debug)]
pub(super) struct EliminateCommonSubexpressions;

impl OptimizerRule for EliminateCommonSubexpressions {
    fn name(&self) -> &str {
        "common_sub_expression_eliminate"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let original = has_node(&plan, |node| matches!(node, LogicalPlan::Window(_)))?.then(|| plan.clone());
        let rewritten = CommonSubexprEliminate::new().rewrite(plan, config)?;
        match original {
            Some(original) if has_node(&rewritten.data, projects_window_call)? => Ok(Transformed::no(original)),
            _ => Ok(rewritten),
        }
    }
}

fn has_node(plan: &LogicalPlan, is_wanted: fn(&LogicalPlan) -> bool) -> Result<bool> {
    let end = plan.apply_plans(|node| Ok(if is_wanted(node) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }))?;
    Ok(end == TreeNodeRecursion::Stop)
}

fn projects_window_call(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Projection(projection) if !find_window_exprs(&projection.expr).is_empty())
}
