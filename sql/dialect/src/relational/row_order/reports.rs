//! Finds the plans that lose the order of a subquery.

use super::chain::{Chain, depends_on_order, passes_order, sort_keys};
use datafusion::logical_expr::LogicalPlan;

/// Whether an operator of a plan before analysis depends on an order that does not reach it.
pub(crate) fn loses_order(node: &LogicalPlan) -> bool {
    if !depends_on_order(node) || inherits_order(node) {
        return false;
    }
    let mut pending = node.inputs();
    while let Some(below) = pending.pop() {
        if sort_keys(below).is_some() {
            return true;
        }
        if passes_order(below)
            || matches!(below, LogicalPlan::Join(_) | LogicalPlan::Union(_) | LogicalPlan::Unnest(_) | LogicalPlan::Distinct(_))
            || matches!(below, LogicalPlan::Subquery(_))
        {
            pending.extend(below.inputs());
        }
    }
    false
}

fn inherits_order(node: &LogicalPlan) -> bool {
    depends_on_order(node) && node.inputs().into_iter().any(|input| Chain::below(input).is_some())
}
