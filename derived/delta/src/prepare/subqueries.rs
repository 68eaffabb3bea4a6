//! The subquery forms that have no delta rule of their own.

use super::build::{named, narrow, widen};
use crate::error::Unsupported;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, Result};
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, Join, LogicalPlan, LogicalPlanBuilder, ident, lit};
use sql_dialect::plan_traversal::TreeNode;
use std::sync::Arc;

pub(super) fn rewrite(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match node {
        LogicalPlan::Join(join) if join.null_aware => not_in(join).map(Transformed::yes),
        LogicalPlan::Join(join) if join.on.is_empty() && join.filter.is_none() => count_existence(join),
        LogicalPlan::Aggregate(aggregate) => move_below(aggregate),
        other => Ok(Transformed::no(other)),
    }
}

/// `value NOT IN (list)` is an anti join, unless the list has a null, or the value is null and the list has rows.
///
/// Two flags state those conditions. They rarely change, so a change of the list usually touches only the rows of its values.
fn not_in(join: Join) -> Result<LogicalPlan> {
    let ([(value, element)], None, JoinType::LeftAnti) = (join.on.as_slice(), &join.filter, join.join_type) else {
        return Err(Unsupported::new("its NOT IN has several conditions").into());
    };
    let count = |arg: Expr, name: &str| count_udaf().call(vec![arg]).alias(name);
    let counts = vec![count(lit(1_i64), "__rows"), count(element.clone(), "__values")];
    let counts = move_below(Aggregate::try_new(join.right.clone(), Vec::new(), counts)?)?.data;
    let mut flags = vec![ident("__rows").eq(ident("__values")).alias("__has_no_null")];
    let mut passes = ident("__has_no_null");
    if value.nullable(join.left.schema().as_ref())? {
        flags.push(ident("__rows").eq(lit(0_i64)).alias("__is_empty"));
        passes = passes.and(ident("__is_empty").or(value.clone().is_not_null()));
    }
    let flags = LogicalPlanBuilder::from(counts).project(flags)?.build()?;
    let schema = join.schema.clone();
    let anti = LogicalPlan::Join(Join { null_aware: false, ..join });
    Ok(narrow(LogicalPlanBuilder::from(anti).cross_join(flags)?.filter(passes)?.build()?, &schema))
}

/// An uncorrelated `EXISTS` is a join without a condition. Its subquery becomes a stored count, so that no step reads its rows.
fn count_existence(mut join: Join) -> Result<Transformed<LogicalPlan>> {
    // A mark takes its qualifier from the subquery whenever the join's schema is derived again.
    let is_mark = matches!(join.join_type, JoinType::LeftMark | JoinType::RightMark);
    let qualifier = join.schema.columns().pop().filter(|_| is_mark).and_then(|mark| mark.relation);
    let subquery = match join.join_type {
        JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => &mut join.right,
        JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => &mut join.left,
        JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full => return Ok(Transformed::no(LogicalPlan::Join(join))),
    };
    let count = Aggregate::try_new(subquery.clone(), Vec::new(), vec![count_udaf().call(vec![lit(1_i64)]).alias("__rows")])?;
    let some = LogicalPlanBuilder::from(LogicalPlan::Aggregate(count)).filter(ident("__rows").gt(lit(0_i64)))?;
    *subquery = Arc::new(some.project(vec![lit(true).alias_qualified(qualifier, "__exists")])?.build()?);
    Ok(Transformed::yes(LogicalPlan::Join(join)))
}

/// Computes the scalar subqueries of an aggregate in a projection below it.
fn move_below(aggregate: Aggregate) -> Result<Transformed<LogicalPlan>> {
    let mut moved = Vec::new();
    let mut exprs = Vec::new();
    for (expr, name) in aggregate.group_expr.iter().chain(&aggregate.aggr_expr).zip(aggregate.schema.columns()) {
        let replaced = expr.clone().transform_up(|part| {
            if !matches!(part, Expr::ScalarSubquery(_)) {
                return Ok(Transformed::no(part));
            }
            let name = format!("__subquery_{}", moved.len());
            moved.push(part.alias(&name));
            Ok(Transformed::yes(ident(name)))
        })?;
        exprs.push(if replaced.transformed { named(replaced.data, name) } else { replaced.data });
    }
    if moved.is_empty() {
        return Ok(Transformed::no(LogicalPlan::Aggregate(aggregate)));
    }
    let calls = exprs.split_off(aggregate.group_expr.len());
    let moved = Aggregate::try_new(widen(aggregate.input, moved)?, exprs, calls)?;
    Ok(Transformed::yes(LogicalPlan::Aggregate(moved)))
}
