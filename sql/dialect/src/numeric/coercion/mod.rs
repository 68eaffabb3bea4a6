//! Type coercion of numbers. It runs before DataFusion's, which would cast a float to a decimal where the two meet.
//!
//! The rule works bottom-up, so each node sees the final numeric types of its inputs.
//!
//! - `expressions` coerces the operands of operators, `CASE`, `IN` and functions.
//! - `relations` coerces the columns of `UNION` and `VALUES`, and the keys of joins.

mod expressions;
mod relations;

use super::plans::rewrite_expressions;
use super::types::kind;
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};
use datafusion::optimizer::AnalyzerRule;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct NumericCoercion;

impl AnalyzerRule for NumericCoercion {
    fn name(&self) -> &str {
        "numeric_coercion"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        coerce_plan(plan, false)
    }
}

/// `is_stale` says that a type has changed, so that the schemas of later nodes may be out of date.
fn coerce_plan(plan: LogicalPlan, mut is_stale: bool) -> Result<LogicalPlan> {
    let coerced = plan.transform_plans_up(|node| {
        let coerced = coerce_node(node, is_stale)?;
        is_stale |= coerced.transformed;
        if is_stale { coerced.data.recompute_schema().map(Transformed::yes) } else { Ok(coerced) }
    });
    Ok(coerced?.data)
}

fn coerce_node(mut node: LogicalPlan, is_stale: bool) -> Result<Transformed<LogicalPlan>> {
    let schema = merge_schema(&node.inputs());
    if is_stale {
        node = node.map_subplans(|subquery| refresh_outer_references(subquery, &schema))?.data;
    }
    // Only a division looks at the inputs themselves.
    let inputs: Vec<LogicalPlan> = if has_division(&node)? { node.inputs().into_iter().cloned().collect() } else { Vec::new() };
    let inputs: Vec<&LogicalPlan> = inputs.iter().collect();
    rewrite_expressions(node, |expr| expressions::coerce(expr, &schema, &inputs))?.transform_data(relations::coerce)
}

fn has_division(node: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    node.apply_exprs(|expr| {
        found |= expr.exists(|part| Ok(matches!(part, Expr::BinaryExpr(binary) if binary.op == Operator::Divide)))?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// A reference to an outer column records its type. This updates those that coercion changed, and then coerces the subquery again.
fn refresh_outer_references(subquery: LogicalPlan, outer: &DFSchema) -> Result<Transformed<LogicalPlan>> {
    let refreshed = subquery.transform_plans_up(|mut node| {
        if let LogicalPlan::Subquery(subquery) = &mut node {
            for reference in &mut subquery.outer_ref_columns {
                refresh(reference, outer);
            }
        }
        rewrite_expressions(node, |mut expr| {
            let changed = refresh(&mut expr, outer);
            Ok(Transformed::new_transformed(expr, changed))
        })
    })?;
    if refreshed.transformed { coerce_plan(refreshed.data, true).map(Transformed::yes) } else { Ok(refreshed) }
}

fn refresh(expr: &mut Expr, outer: &DFSchema) -> bool {
    let Expr::OuterReferenceColumn(field, column) = expr else { return false };
    let Some(ty) = outer.maybe_index_of_column(column).map(|index| outer.field(index).data_type()) else { return false };
    let changed = ty != field.data_type() && kind(ty).is_some() && kind(field.data_type()).is_some();
    if changed {
        *field = Arc::new(field.as_ref().clone().with_data_type(ty.clone()));
    }
    changed
}
