//! The subquery shapes that DataFusion decorrelates correctly.

use super::limits::only_skips;
use super::scope::{free_columns, has_subquery, subquery_exprs, subquery_of};
use crate::plan_traversal::TreeNode;
use datafusion::common::Column;
use datafusion::logical_expr::logical_plan::Distinct;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use std::collections::{BTreeSet, HashSet};

/// Whether an expression is a subquery that cannot run as it is. Only an uncorrelated scalar subquery can.
pub(super) fn needs_join(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarSubquery(query) => !free_columns(&query.subquery).is_empty(),
        other => subquery_of(other).is_some(),
    }
}

/// Whether a subquery is uncorrelated, or is correlated only in filters below projections and `DISTINCT`.
pub(super) fn is_plain_filter(plan: &LogicalPlan) -> bool {
    let mut pulled_up: BTreeSet<Column> = BTreeSet::new();
    let mut computed: HashSet<String> = HashSet::new();
    let mut node = plan;
    while !free_columns(node).is_empty() {
        if !subquery_exprs(node).is_empty() {
            return false;
        }
        node = match node {
            LogicalPlan::Filter(filter) => {
                let correlated = split_conjunction(&filter.predicate).into_iter().filter(|e| e.contains_outer());
                let needed: Vec<Column> = correlated.flat_map(|e| e.column_refs()).cloned().collect();
                // DataFusion adds these to each projection above, where a cast of a column has that column's name already.
                if needed.iter().any(|column| computed.contains(&column.flat_name())) {
                    return false;
                }
                pulled_up.extend(needed);
                filter.input.as_ref()
            }
            LogicalPlan::Projection(projection) if !node.contains_outer_reference() => {
                pulled_up.extend(projection.schema.columns());
                computed.extend(projection.expr.iter().filter(|e| e.try_as_col().is_none()).map(|e| e.schema_name().to_string()));
                projection.input.as_ref()
            }
            LogicalPlan::Distinct(Distinct::All(input)) => input.as_ref(),
            _ => return false,
        };
    }
    // DataFusion gives these columns one qualifier, and then confuses those of the same name.
    let mut names = HashSet::new();
    pulled_up.iter().all(|column| names.insert(column.name.as_str()))
}

/// Whether a subquery is one ungrouped aggregate that is correlated only by `column = outer value`.
pub(super) fn is_plain_aggregate(plan: &LogicalPlan) -> bool {
    let is_local = |node: &LogicalPlan| !node.contains_outer_reference() && subquery_exprs(node).is_empty();
    let LogicalPlan::Projection(projection) = plan else { return false };
    let LogicalPlan::Aggregate(aggregate) = projection.input.as_ref() else { return false };
    let LogicalPlan::Filter(filter) = aggregate.input.as_ref() else { return false };
    let is_key = |inner: &Expr, outer: &Expr| {
        inner.try_as_col().is_some_and(|key| !projection.schema.has_column_with_unqualified_name(&key.name)) && !outer.any_column_refs()
    };
    let is_equality = |e: &Expr| matches!(e, Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) if is_key(left, right) || is_key(right, left));
    aggregate.group_expr.is_empty()
        && is_local(plan)
        && is_local(&projection.input)
        && free_columns(&filter.input).is_empty()
        && is_plain_filter(&aggregate.input)
        && split_conjunction(&filter.predicate).into_iter().all(|e| !e.contains_outer() || is_equality(e))
}

/// Whether an expression is a scalar subquery that DataFusion handles in a filter or a projection.
pub(super) fn is_native_scalar(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarSubquery(query) if !needs_join(expr) || is_plain_aggregate(&query.subquery))
}

/// Whether DataFusion handles all subqueries in one conjunct of a filter.
pub(super) fn is_native_condition(conjunct: &Expr) -> bool {
    match conjunct {
        // The null-aware anti join has one key, and infers its nullability from columns.
        Expr::InSubquery(within) if within.negated => {
            let list = within.subquery.subquery.as_ref();
            let selects_column = match list {
                LogicalPlan::Projection(projection) => projection.expr.iter().all(|e| e.try_as_col().is_some()),
                _ => true,
            };
            within.expr.try_as_col().is_some() && selects_column && free_columns(list).is_empty()
        }
        other => is_native_where_null_is_false(other),
    }
}

/// A mark join gives false where `IN` is null. That is harmless only below `AND` and `OR`.
fn is_native_where_null_is_false(expr: &Expr) -> bool {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And | Operator::Or, right }) => {
            [left, right].into_iter().all(|operand| is_native_where_null_is_false(operand) && !lists_bare_column(operand))
        }
        Expr::InSubquery(within) => !within.negated && !has_subquery(&within.expr) && is_plain_filter(&within.subquery.subquery),
        other => {
            let is_general = |e: &Expr| match e {
                Expr::Exists(exists) => !is_plain_filter(&exists.subquery.subquery),
                _ => subquery_of(e).is_some() && !is_native_scalar(e),
            };
            !other.exists(|e| Ok(is_general(e))).unwrap_or(true)
        }
    }
}

/// DataFusion cannot build a mark join with an unqualified column, such as that of a union.
fn lists_bare_column(expr: &Expr) -> bool {
    let Expr::InSubquery(within) = expr else { return false };
    selects_bare_column(&within.subquery.subquery)
}

fn selects_bare_column(list: &LogicalPlan) -> bool {
    let Some((table, field)) = list.schema().iter().next() else { return false };
    let is_bare = |column: &Column| column.relation.is_none() && column.name == *field.name();
    match list {
        LogicalPlan::Sort(sort) => selects_bare_column(&sort.input),
        LogicalPlan::Limit(limit) if !only_skips(limit) => selects_bare_column(&limit.input),
        LogicalPlan::Projection(projection) => projection.expr.iter().take(1).flat_map(Expr::column_refs).any(is_bare),
        // By the time the join is built, any other operator may refer to the column by its output name.
        _ => table.is_none(),
    }
}

/// Whether a plan always has exactly one row.
pub(super) fn has_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => has_one_row(&projection.input),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::EmptyRelation(empty) => empty.produce_one_row,
        _ => false,
    }
}
