//! Deviation detection: a query goes in, and the constructs whose values can differ from PostgreSQL's come out.
//!
//! - `rules` names and describes each deviation.
//! - `syntax` reads the statement as written.
//! - `numbers`, `times`, `json`, `lists`, `operands` and `patterns` read plans, and follow values to their sources with `trace`.

mod json;
mod lists;
mod numbers;
mod operands;
mod patterns;
mod rules;
mod syntax;
#[cfg(test)]
mod tests;
mod times;

use crate::plan_traversal::{PlanNode, TreeNode};
use crate::trace::Scope;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast::Statement;
pub use operands::ASSIGNED_ROW;
pub use rules::{DEVIATIONS, Deviation};
use std::collections::HashSet;

/// The deviations of a query, in the order of [`DEVIATIONS`].
///
/// `written` is the statement before `crate::rewrite`. `planned` is its plan before analysis, and `analyzed` is the plan after it.
#[must_use]
pub fn deviations(written: &Statement, planned: &LogicalPlan, analyzed: &LogicalPlan) -> Vec<Deviation> {
    let (mut found, concatenated) = syntax::rules(written);
    found.extend(crate::numeric::has_wrong_division(planned).then_some("fractional-division"));
    for_each_node(planned, |scope| {
        found.extend(crate::relational::loses_order(scope.node).then_some("subquery-order"));
        found.extend(json::node_rule(scope));
        found.extend(lists::node_rule(scope));
        found.extend(numbers::node_rule(scope));
        found.extend(operands::node_rule(scope));
        for_each_expr(scope, |expr, is_rounded| {
            found.extend(numbers::rule(expr, scope));
            found.extend(numbers::precision_rule(expr, scope).filter(|_| !is_rounded));
            found.extend(numbers::text_rule(expr, scope));
            found.extend(times::rules(expr, scope));
            found.extend(json::rule(expr, scope));
            found.extend(lists::rule(expr, scope));
            found.extend(operands::rule(expr, scope, &concatenated));
            found.extend(patterns::rule(expr));
        });
    });
    // A quotient of integers, such as `sum(x) / 3`, becomes a decimal only during analysis.
    for_each_node(analyzed, |scope| for_each_expr(scope, |expr, _| found.extend(numbers::text_rule(expr, scope))));
    DEVIATIONS.into_iter().filter(|deviation| found.contains(deviation.rule)).collect()
}

fn for_each_node(plan: &LogicalPlan, mut visit: impl FnMut(&Scope<'_>)) {
    // The closure returns no errors.
    let _ = plan.apply_plans(|node| {
        visit(&Scope::new(node));
        Ok(TreeNodeRecursion::Continue)
    });
}

/// Visits the expressions of a node and their parts. The flag says that the query rounds the expression directly.
fn for_each_expr(scope: &Scope<'_>, mut visit: impl FnMut(&Expr, bool)) {
    // The closures return no errors.
    let _ = scope.node.apply_exprs(|expr| {
        let mut rounded: HashSet<*const Expr> = HashSet::new();
        expr.apply(|part| {
            visit(part, rounded.contains(&std::ptr::from_ref(part)));
            rounded.extend(crate::trace::rounded_operand(part).map(std::ptr::from_ref));
            Ok(TreeNodeRecursion::Continue)
        })
    });
}
