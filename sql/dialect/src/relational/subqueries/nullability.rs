//! A scalar subquery without rows is null. DataFusion takes it for never null if its column is, and then drops null checks.
//! It does the same for an outer reference to a key that grouping sets have made nullable.

use super::scope::{Binding, map_named, rebind, subquery_exprs, subquery_of};
use super::shapes::{has_one_row, needs_join};
use super::single_row::{NAME, single_row};
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, ExprSchema, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, lit};
use std::sync::Arc;

fn may_be_empty(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarSubquery(query) if !has_one_row(&query.subquery) && !needs_join(expr))
}

/// Whether an expression is a scalar subquery, correlated or not, that can be empty although its column is never null.
pub(super) fn becomes_nullable(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarSubquery(query) if !has_one_row(&query.subquery)) && matches!(expr.nullable(&DFSchema::empty()), Ok(false))
}

/// Whether a column of a plan can be null although its schema denies it, because the plan's subqueries are not yet rewritten.
pub(super) fn may_become_nullable(plan: &LogicalPlan) -> Result<bool> {
    plan.exists(|node| Ok(subquery_exprs(node).iter().any(becomes_nullable)))
}

/// The nullable input columns that the subqueries of a node take for never null, each bound to itself.
fn stale_references(node: &LogicalPlan) -> Vec<Binding> {
    let is_nullable =
        |column| node.inputs().iter().any(|input| input.schema().has_column(column) && input.schema().nullable(column).unwrap_or(true));
    let subqueries = subquery_exprs(node);
    let mut stale = Vec::new();
    for reference in subqueries.iter().filter_map(subquery_of).flat_map(|query| &query.outer_ref_columns) {
        if let Expr::OuterReferenceColumn(field, column) = reference
            && !field.is_nullable()
            && is_nullable(column)
        {
            stale.push((column.clone(), column.clone()));
        }
    }
    stale
}

/// Makes those references nullable.
pub(super) fn correct_references(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let (stale, names) = (stale_references(&node), NamePreserver::new(&node));
    if stale.is_empty() {
        return Ok(Transformed::no(node));
    }
    let node = node.map_exprs(|expr| map_named(expr, &names, &mut |e| rebind(e, &stale, &[], true).map(Transformed::yes)))?.data;
    node.transform_plans_up(|part| refresh(part).map(Transformed::yes))
}

/// Wraps the uncorrelated scalar subqueries of a node in a function whose result is nullable.
pub(super) fn make_nullable(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if !subquery_exprs(&node).iter().any(may_be_empty) {
        return Ok(Transformed::no(node));
    }
    let wrap = |e: Expr| match &e {
        Expr::ScalarFunction(call) if call.name() == NAME => Ok(Transformed::new(e, false, TreeNodeRecursion::Jump)),
        _ if may_be_empty(&e) => Ok(Transformed::new(single_row(e, lit(1_i64)), true, TreeNodeRecursion::Jump)),
        _ => Ok(Transformed::no(e)),
    };
    let names = NamePreserver::new(&node);
    node.map_exprs(|expr| map_named(expr, &names, &mut |e| e.transform_down(wrap)))
}

/// Recomputes the schema of a node whose inputs may have become nullable. DataFusion keeps that of a union.
pub(super) fn refresh(node: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Union(mut union) = node else { return node.recompute_schema() };
    let fields = union.schema.iter().enumerate().map(|(at, (table, field))| {
        let is_nullable = field.is_nullable() || union.inputs.iter().any(|input| input.schema().field(at).is_nullable());
        (table.cloned(), Arc::new(field.as_ref().clone().with_nullable(is_nullable)))
    });
    union.schema = Arc::new(DFSchema::new_with_metadata(fields.collect(), union.schema.as_arrow().metadata().clone())?);
    Ok(LogicalPlan::Union(union))
}
