//! Removes the columns that nothing reads from a plan that still has `DISTINCT ON`.
//!
//! DataFusion's rule takes the positions of the needed outputs of `DISTINCT ON` for positions in its input, and panics if the input
//! has too few columns. Queries are not affected, because their optimizer replaces `DISTINCT ON` first. Here that would change the
//! fingerprints of existing tables, so the input is padded with constants instead, and only if the rule would read past its end.

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::logical_plan::{Distinct, Projection};
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::sync::Arc;

/// The prefix of the names of the constants.
const PADDING: &str = "__distinct_on_padding_";

/// Optimizer rule in place of [`OptimizeProjections`]. It pads in each pass, because a pass can make an input narrower.
#[derive(Debug)]
pub(super) struct PruneColumns;

impl OptimizerRule for PruneColumns {
    fn name(&self) -> &str {
        "prune_columns"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let rule = OptimizeProjections::new();
        let padded = pad_all(plan.clone())?;
        if padded.transformed {
            let pruned = rule.rewrite(padded.data, config)?.data;
            if has_padding(&pruned)? {
                return Ok(Transformed::yes(pruned));
            }
        }
        rule.rewrite(plan, config)
    }
}

/// Skips correlated subqueries, as DataFusion's rule does. Their padding would never be removed.
fn pad_all(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    plan.transform_up(|node| node.map_uncorrelated_subqueries(pad_all)?.transform_data(pad))
}

/// Makes the input of `DISTINCT ON` as wide as its output.
fn pad(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match node {
        LogicalPlan::Distinct(Distinct::On(mut distinct)) if distinct.select_expr.len() > distinct.input.schema().fields().len() => {
            let (schema, width) = (Arc::clone(distinct.input.schema()), distinct.select_expr.len());
            let names = (0..width).map(|number| format!("{PADDING}{number}"));
            let constants = names.filter(|name| !schema.has_column_with_unqualified_name(name)).map(|name| lit(true).alias(name));
            let list: Vec<Expr> = schema.columns().into_iter().map(Expr::Column).chain(constants).take(width).collect();
            distinct.input = Arc::new(LogicalPlan::Projection(Projection::try_new(list, Arc::clone(&distinct.input))?));
            Ok(Transformed::yes(LogicalPlan::Distinct(Distinct::On(distinct))))
        }
        other => Ok(Transformed::no(other)),
    }
}

fn has_padding(plan: &LogicalPlan) -> Result<bool> {
    let search = plan.apply_plans(|node| {
        let found = node.schema().fields().iter().any(|field| field.name().starts_with(PADDING));
        Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    Ok(search? == TreeNodeRecursion::Stop)
}
