//! Constructors for rewrites that must keep the schema of a node.

use datafusion::common::{Column, DFSchemaRef, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, SortExpr};
use std::sync::Arc;

/// All output columns of a plan, as expressions.
pub(super) fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

pub(super) fn bare(expr: &Expr) -> Expr {
    expr.clone().unalias_nested().data
}

/// Gives an expression the qualifier and the name of a column.
pub(super) fn named(expr: Expr, name: Column) -> Expr {
    match bare(&expr) {
        Expr::Column(column) if column == name => Expr::Column(column),
        other => other.alias_qualified(name.relation, name.name),
    }
}

/// A projection that gives `values` the names of `schema`.
pub(super) fn project_as(input: LogicalPlan, values: Vec<Expr>, schema: &DFSchemaRef) -> Result<LogicalPlan> {
    let exprs = values.into_iter().zip(schema.columns()).map(|(value, name)| named(value, name)).collect();
    Projection::try_new_with_schema(exprs, Arc::new(input), schema.clone()).map(LogicalPlan::Projection)
}

/// The columns of `schema`, which `input` has among others.
pub(super) fn narrow(input: LogicalPlan, schema: &DFSchemaRef) -> LogicalPlan {
    if input.schema().columns() == schema.columns() {
        return input;
    }
    LogicalPlan::Projection(Projection::new_from_schema(Arc::new(input), schema.clone()))
}

/// All columns of `input`, followed by `added`.
pub(super) fn widen(input: Arc<LogicalPlan>, added: Vec<Expr>) -> Result<Arc<LogicalPlan>> {
    if added.is_empty() {
        return Ok(input);
    }
    Ok(Arc::new(LogicalPlan::Projection(Projection::try_new([columns(&input), added].concat(), input)?)))
}

/// Appends the values that `order` does not have yet as ascending keys.
pub(super) fn append_keys(order: &mut Vec<SortExpr>, values: impl IntoIterator<Item = Expr>) {
    for value in values {
        if order.iter().all(|key| key.expr != value) {
            order.push(value.sort(true, true));
        }
    }
}
