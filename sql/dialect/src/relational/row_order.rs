//! Row order inheritance: the `ORDER BY` of a subquery, CTE or view decides the order in which the outer query reads its rows.
//!
//! DataFusion keeps no order between operators. So the sort keys are passed up as hidden columns, and each operator that depends on the
//! order sorts by them: `LIMIT`, `DISTINCT ON`, `array_agg` and the like, `row_number() OVER ()` and the like, and the result.
//! A sort that nothing depends on is removed.
//!
//! - `chain` finds the sort below an operator, and passes its keys up.
//! - `reports` finds the plans that lose an order.

mod chain;
mod reports;
#[cfg(test)]
mod tests;

use super::plans::{columns, project};
use crate::plan_traversal::{PlanNode, TreeNode};
use chain::{Chain, depends_on_order, is_transparent};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::AnalyzerRule;
pub(crate) use reports::loses_order;
use std::sync::Arc;

/// It requires that the planner keeps the sorts of subqueries.
#[derive(Debug)]
pub(super) struct InheritOrder;

impl AnalyzerRule for InheritOrder {
    fn name(&self) -> &str {
        "inherit_order"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let plan = sort_result(plan)?;
        Ok(plan.transform_plans_down(|node| inherit(node)?.transform_data(remove_sorts))?.data)
    }
}

fn sort_result(plan: LogicalPlan) -> Result<LogicalPlan> {
    match Chain::below(&plan) {
        // A limit sorts for itself.
        Some(chain) if !chain.is_direct() && !chain.starts_with_limit() => project(chain.lift()?.sorted()?, columns(&plan)),
        _ => Ok(plan),
    }
}

/// The rows of a plan below a sort by the order that they have, with hidden columns. `None` if they have none.
pub(super) fn with_explicit_order(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    Chain::below(plan).map(|chain| chain.lift()?.sorted()).transpose()
}

fn inherit(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let chain = node.inputs().first().copied().filter(|_| depends_on_order(&node)).and_then(Chain::below);
    match chain {
        Some(chain) if !(chain.is_direct() && matches!(node, LogicalPlan::Limit(_))) => {
            project(chain.lift()?.below(&node)?, columns(&node)).map(Transformed::yes)
        }
        _ => Ok(Transformed::no(node)),
    }
}

/// Removes the sorts below an operator that does not keep their order.
fn remove_sorts(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let keeps = matches!(node, LogicalPlan::Limit(_) | LogicalPlan::Analyze(_) | LogicalPlan::Explain(_) | LogicalPlan::Extension(_));
    if keeps || is_transparent(&node) || !node.inputs().into_iter().any(starts_with_sort) {
        return Ok(Transformed::no(node));
    }
    node.map_children(|mut input| {
        while starts_with_sort(&input) {
            let removed = input.transform_down(|node| match node {
                LogicalPlan::Sort(sort) => Ok(Transformed::new(Arc::unwrap_or_clone(sort.input), true, TreeNodeRecursion::Stop)),
                other => Ok(Transformed::no(other)),
            });
            input = removed?.data;
        }
        Ok(Transformed::yes(input))
    })
}

fn starts_with_sort(plan: &LogicalPlan) -> bool {
    let mut nodes = std::iter::successors(Some(plan), |node| node.inputs().first().copied());
    matches!(nodes.find(|node| !is_transparent(node)), Some(LogicalPlan::Sort(sort)) if sort.fetch.is_none())
}
