//! Finds the plans that lose the order of a subquery, and the version 1 plans that sort differently in version 2.

use super::chain::{Chain, depends_on_order, passes_order, sort_keys};
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, Projection};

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

/// The correction for a version 1 `plan` that ignores the order of a subquery. `with_sorts` is the same plan with all of its sorts.
pub(crate) fn order_correction(plan: &LogicalPlan, with_sorts: &LogicalPlan) -> Option<&'static str> {
    let heirs = |plan: &LogicalPlan| {
        let mut count = 0_usize;
        // The closure never fails.
        let _ = plan.apply_plans(|node| {
            count += usize::from(inherits_order(node));
            Ok(TreeNodeRecursion::Continue)
        });
        count
    };
    (heirs(with_sorts) > heirs(plan)).then_some("the ORDER BY of a subquery")
}

/// Whether a version 1 operator selects rows by an expression in which an alias hides an input column.
pub(in crate::relational) fn sorts_by_shadowing_alias(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Limit(limit) => {
            let mut nodes = std::iter::successors(Some(limit.input.as_ref()), |node| node.inputs().first().copied());
            let Some(LogicalPlan::Sort(sort)) = nodes.find(|node| !passes_order(node)) else { return false };
            let list = match sort.input.as_ref() {
                LogicalPlan::Distinct(Distinct::All(input)) => input.as_ref(),
                other => other,
            };
            let LogicalPlan::Projection(list) = list else { return false };
            let used = || sort.expr.iter().filter(|key| !matches!(key.expr, Expr::Column(_))).flat_map(|key| key.expr.column_refs());
            shadowing(list).any(|(name, _)| used().any(|column| column.relation.is_none() && column.name == name))
        }
        // In `HAVING`, the alias has been replaced by its expression.
        LogicalPlan::Projection(list) => {
            let LogicalPlan::Filter(having) = list.input.as_ref() else { return false };
            let LogicalPlan::Aggregate(aggregate) = having.input.as_ref() else { return false };
            shadowing(list).any(|(name, expr)| {
                aggregate.input.schema().iter().any(|(table, field)| table.is_none() && field.name() == name)
                    && having.predicate.exists(|part| Ok(part == expr)).unwrap_or(true)
            })
        }
        _ => false,
    }
}

/// The aliases that give the name of a column of `FROM` to another value.
fn shadowing(list: &Projection) -> impl Iterator<Item = (&str, &Expr)> {
    let mut from = list.input.as_ref();
    while let (LogicalPlan::Filter(_) | LogicalPlan::Window(_) | LogicalPlan::Aggregate(_), [input]) = (from, from.inputs().as_slice()) {
        from = *input;
    }
    list.expr.iter().filter_map(move |expr| {
        let Expr::Alias(alias) = expr else { return None };
        let is_same = matches!(alias.expr.as_ref(), Expr::Column(column) if column.name == alias.name);
        (!is_same && from.schema().has_column_with_unqualified_name(&alias.name)).then_some((alias.name.as_str(), alias.expr.as_ref()))
    })
}
