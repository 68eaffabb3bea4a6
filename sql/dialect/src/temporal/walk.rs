//! Helpers for rules that rewrite the expressions of a plan node.

use super::value::Type;
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, DFSchemaRef, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan};
use std::sync::Arc;

/// The columns that the expressions of a node can refer to.
pub(super) fn input_schema(plan: &LogicalPlan) -> Result<DFSchemaRef> {
    Ok(match (plan, plan.inputs().as_slice()) {
        (LogicalPlan::TableScan(scan), _) if !scan.filters.is_empty() => {
            Arc::new(DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())?)
        }
        (_, [input]) => input.schema().clone(),
        (LogicalPlan::Union(_), _) => Arc::new(DFSchema::empty()),
        (_, inputs) => Arc::new(merge_schema(inputs)),
    })
}

/// The type of an expression. It is [`Type::Other`] for a parameter, and for an expression that DataFusion will reject.
pub(super) fn type_of(expr: &Expr, schema: &DFSchema) -> Type {
    match expr {
        Expr::Placeholder(_) => Type::Other,
        _ => expr.get_type(schema).map_or(Type::Other, |data_type| Type::of(&data_type)),
    }
}

/// The value of a string literal.
pub(super) fn text_of(expr: &Expr) -> Option<&str> {
    expr.as_literal()?.try_as_str()?
}

/// A cast to a type.
pub(super) fn cast(expr: Expr, to: Type) -> Expr {
    Expr::Cast(Cast::new(Box::new(expr), to.data_type()))
}

/// Rewrites each top-level expression of a node, and keeps the names of its columns.
pub(super) fn rewrite_expressions(
    plan: LogicalPlan,
    mut rewrite: impl FnMut(Expr, &DFSchema) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let (schema, names) = (input_schema(&plan)?, NamePreserver::new(&plan));
    let mut named = |expr: Expr| -> Result<Transformed<Expr>> {
        let name = names.save(&expr);
        let rewritten = rewrite(expr, schema.as_ref())?;
        Ok(if rewritten.transformed { rewritten.update_data(|expr| name.restore(expr)) } else { rewritten })
    };
    plan.map_exprs(|expr| if matches!(expr, Expr::GroupingSet(_)) { expr.map_children(&mut named) } else { named(expr) })
}
