//! `ORDER BY … LIMIT` as a top-k in a total order.
//!
//! Afterwards a limit is a sort with a `fetch`, whose keys are all of its columns. An `OFFSET` is a limit directly above a sort.

use super::build::{append_keys, bare, columns, narrow, project_as, widen};
use crate::error::Unsupported;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::logical_plan::{FetchType, Limit, SkipType, Sort};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, ident, lit, when};
use sql_dialect::plan_traversal::TreeNode;
use std::sync::Arc;

/// Makes the order of a sort total: rows that tie on its keys are ordered by all their columns.
pub(super) fn break_ties(sort: Sort) -> Result<LogicalPlan> {
    let Sort { expr: mut order, input, fetch } = sort;
    let (schema, mut computed) = (input.schema().clone(), Vec::new());
    for key in &mut order {
        key.expr = match bare(&key.expr) {
            Expr::Column(column) => Expr::Column(schema.qualified_field_from_column(&column)?.into()),
            other => {
                let name = format!("__sort_key_{}", computed.len());
                computed.push(other.alias(&name));
                ident(name)
            }
        };
    }
    append_keys(&mut order, columns(&input));
    Ok(narrow(LogicalPlan::Sort(Sort { expr: order, input: widen(input, computed)?, fetch }), &schema))
}

/// The numbers of rows to skip and to fetch.
fn bounds(limit: &Limit) -> Result<(usize, Option<usize>)> {
    match (limit.get_skip_type()?, limit.get_fetch_type()?) {
        (SkipType::Literal(skip), FetchType::Literal(fetch)) => Ok((skip, fetch)),
        _ => Err(Unsupported::new("its LIMIT is not a constant").into()),
    }
}

/// Moves a limit into the sort that orders its rows.
pub(super) fn as_top_k(limit: &Limit) -> Result<LogicalPlan> {
    match bounds(limit)? {
        (0, None) => Ok(limit.input.as_ref().clone()),
        (skip, fetch) => push_into_sort(limit.input.as_ref().clone(), skip, fetch),
    }
}

fn push_into_sort(plan: LogicalPlan, skip: usize, fetch: Option<usize>) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {
            Ok(plan.map_children(|input| push_into_sort(input, skip, fetch).map(Transformed::yes))?.data)
        }
        LogicalPlan::Sort(sort) => {
            let end = fetch.map(|fetch| fetch.saturating_add(skip)).into_iter().chain(sort.fetch).min();
            let sorted = break_ties(Sort { fetch: end, ..sort })?;
            if skip == 0 { Ok(sorted) } else { with_offset(sorted, skip) }
        }
        // An aggregate without groups has one row.
        LogicalPlan::Aggregate(ref aggregate) if aggregate.group_expr.is_empty() && skip == 0 && fetch != Some(0) => Ok(plan),
        _ => Err(Unsupported::new("it has a LIMIT without ORDER BY").into()),
    }
}

/// The rows are sorted once more, because a rebuild may replace the top-k by stored rows, which have no order.
fn with_offset(sorted: LogicalPlan, skip: usize) -> Result<LogicalPlan> {
    let LogicalPlan::Sort(sort) = &sorted else {
        return Ok(sorted.map_children(|input| with_offset(input, skip).map(Transformed::yes))?.data);
    };
    let again = LogicalPlan::Sort(Sort { expr: sort.expr.clone(), fetch: None, input: Arc::new(sorted.clone()) });
    let count = |rows: usize| Box::new(lit(i64::try_from(rows).unwrap_or(i64::MAX)));
    // The top-k has no more rows than that. But DataFusion can lose an offset that has no count.
    let fetch = sort.fetch.map(|end| count(end.saturating_sub(skip)));
    Ok(LogicalPlan::Limit(Limit { skip: Some(count(skip)), fetch, input: Arc::new(again) }))
}

/// Rewrites `count(*)` of any n rows to the smaller of n and the whole count. An uncorrelated `EXISTS` is planned in this way.
pub(super) fn count_without_limit(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
    let Some(most) = limit_of(&aggregate.input).filter(|_| counts_rows(aggregate)) else { return Ok(Transformed::no(node)) };
    let input = Arc::new(without_limit(aggregate.input.as_ref().clone(), most)?);
    let whole = LogicalPlan::Aggregate(Aggregate::try_new(input, Vec::new(), vec![bare(&aggregate.aggr_expr[0]).alias("__rows")])?);
    let most = lit(i64::try_from(most).unwrap_or(i64::MAX));
    let capped = when(ident("__rows").gt(most.clone()), most).otherwise(ident("__rows"))?;
    project_as(whole, vec![capped], &aggregate.schema).map(Transformed::yes)
}

fn counts_rows(aggregate: &Aggregate) -> bool {
    let ([], [call]) = (aggregate.group_expr.as_slice(), aggregate.aggr_expr.as_slice()) else { return false };
    let Expr::AggregateFunction(call) = bare(call) else { return false };
    let is_value = |arg: &Expr| arg.as_literal().is_some_and(|value| !value.is_null());
    call.func.name() == "count" && !call.params.distinct && call.params.filter.is_none() && call.params.args.iter().all(is_value)
}

/// The count of the limit without an offset that a plan starts with.
fn limit_of(plan: &LogicalPlan) -> Option<usize> {
    match plan {
        LogicalPlan::Projection(projection) => limit_of(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => limit_of(&alias.input),
        LogicalPlan::Limit(limit) => bounds(limit).ok().filter(|(skip, _)| *skip == 0)?.1,
        _ => None,
    }
}

/// Removes a limit, with the copies that the optimizer has pushed down.
fn without_limit(plan: LogicalPlan, count: usize) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Limit(limit) if bounds(&limit)? == (0, Some(count)) => without_limit(Arc::unwrap_or_clone(limit.input), count),
        LogicalPlan::TableScan(mut scan) if scan.fetch == Some(count) => {
            scan.fetch = None;
            Ok(LogicalPlan::TableScan(scan))
        }
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => {
            Ok(plan.map_children(|input| without_limit(input, count).map(Transformed::yes))?.data)
        }
        other => Ok(other),
    }
}
