//! `LIMIT` and `OFFSET` where DataFusion cannot apply them. The rows are numbered, and then filtered.

use super::scope::{has_subquery, subquery};
use crate::plan_traversal::TreeNode;
use crate::random::is_random;
use crate::relational::plans::{column, columns, filter, number_rows, project};
use crate::relational::row_order::with_explicit_order;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::logical_plan::{Limit, SkipType, Sort};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, cast, lit, when};
use std::sync::Arc;

/// The conditions under which a limit keeps the row at `position`, which starts at 1. `count` prepares its two counts.
pub(super) fn conditions(limit: &Limit, mut position: Expr, count: impl Fn(&Expr) -> Result<Expr>) -> Result<Vec<Expr>> {
    let mut conditions = Vec::new();
    if let Some(skip) = limit.skip.as_deref() {
        let skip = cast(count(skip)?, DataType::Int64);
        position = position - when(skip.clone().is_null(), lit(0_i64)).otherwise(skip)?;
        conditions.push(position.clone().gt(lit(0_i64)));
    }
    if let Some(fetch) = limit.fetch.as_deref() {
        conditions.push(position.lt_eq(cast(count(fetch)?, DataType::Int64)).is_not_false());
    }
    Ok(conditions)
}

/// Whether a limit only skips rows. DataFusion removes the sort below it, or moves a later sort below it.
pub(super) fn only_skips(limit: &Limit) -> bool {
    let is_null = |count: &Expr| count.exists(|part| Ok(part.as_literal().is_some_and(ScalarValue::is_null))).unwrap_or(true);
    limit.fetch.as_deref().is_none_or(is_null)
        && matches!(limit.get_skip_type(), Ok(SkipType::Literal(1..) | SkipType::UnsupportedExpr))
        && matches!(with_explicit_order(&limit.input), Ok(Some(_)))
}

/// Whether a count is known only at run time.
pub(super) fn is_computed(limit: &Limit) -> bool {
    limit.skip.iter().chain(&limit.fetch).any(|count| has_subquery(count) || is_random(count))
}

/// The rows of a limit, in their order. `name` is an unused column name.
pub(super) fn as_filter(limit: &Limit, name: &str) -> Result<LogicalPlan> {
    let (input, order) = match with_explicit_order(&limit.input)? {
        Some(LogicalPlan::Sort(sort)) => (sort.input, sort.expr),
        _ => (Arc::clone(&limit.input), Vec::new()),
    };
    // A subquery is evaluated once for all rows.
    let once = |count: &Expr| match is_random(count) {
        true => Ok(Expr::ScalarSubquery(subquery(project(LogicalPlanBuilder::empty(true).build()?, vec![count.clone()])?))),
        false => Ok(count.clone()),
    };
    let kept = filter(number_rows(Arc::unwrap_or_clone(input), Vec::new(), order, name)?, conditions(limit, column(name), once)?)?;
    let sorted = Sort { expr: vec![column(name).sort(true, false)], input: Arc::new(kept), fetch: None };
    project(LogicalPlan::Sort(sorted), columns(&limit.input))
}
