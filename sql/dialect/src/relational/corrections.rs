//! Finds the relational constructs of a version 1 plan whose results differ in version 2.

use super::in_lists::has_unsafe_merge;
use super::null_safe_joins::has_null_safe_key;
use super::row_order::sorts_by_shadowing_alias;
use super::subqueries::changed_results;
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{JoinConstraint, JoinType};
use datafusion::logical_expr::{Expr, LogicalPlan};

pub(super) fn find(plan: &LogicalPlan) -> Vec<&'static str> {
    let mut found = Vec::new();
    // The closures never fail.
    let _ = plan.apply_plans(|node| {
        found.extend(changed_results(node));
        if sorts_by_shadowing_alias(node) {
            found.push("aliases that hide a column in ORDER BY or HAVING");
        }
        if has_unsafe_merge(node) {
            found.push("several IN lists on one value");
        }
        if let LogicalPlan::Join(join) = node
            && join.join_constraint == JoinConstraint::Using
        {
            // Version 1 expands `*` to the key whose table name sorts first.
            let takes_right = join.on.iter().any(|(left, right)| left.try_as_col() > right.try_as_col());
            if matches!(join.join_type, JoinType::Right | JoinType::Full) || (join.join_type == JoinType::Left && takes_right) {
                found.push("the USING column of an outer join");
            }
        }
        if let LogicalPlan::Join(join) = node
            && join.join_type == JoinType::Inner
            && join.filter.as_ref().is_some_and(has_null_safe_key)
            && node.inputs().iter().any(|input| matches!(input, LogicalPlan::Join(_)))
        {
            found.push("a join on IS NOT DISTINCT FROM among other joins");
        }
        node.apply_exprs(|expr| {
            if expr.exists(|e| Ok(compares_rows(e)))? {
                found.push("row comparisons with nulls");
            }
            if expr.exists(|e| {
                Ok(matches!(e, Expr::WindowFunction(call) if call.fun.name() == "array_agg" && !call.params.order_by.is_empty()))
            })? {
                found.push("the order of a list that a window aggregates");
            }
            Ok(TreeNodeRecursion::Continue)
        })
    });
    found
}

fn compares_rows(expr: &Expr) -> bool {
    match expr {
        Expr::BinaryExpr(pair) => is_row(&pair.left) && is_row(&pair.right),
        Expr::InList(list) => is_row(&list.expr),
        Expr::IsNull(operand) | Expr::IsNotNull(operand) => is_row(operand),
        _ => false,
    }
}

fn is_row(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) => call.name() == "struct",
        Expr::Cast(cast) => is_row(&cast.expr),
        _ => false,
    }
}
