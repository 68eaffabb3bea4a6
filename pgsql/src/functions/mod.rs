//! Text, JSON, UUIDs, lists, booleans, and the aggregates that do no arithmetic.

use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::Statement;

use crate::parts::Parts;

pub(crate) fn install(_parts: &mut Parts) {}

pub(crate) fn rewrite(_statement: &mut Statement) -> common::Result<()> {
    Ok(())
}

pub(crate) fn corrections(_plan: &LogicalPlan) -> Vec<&'static str> {
    Vec::new()
}
