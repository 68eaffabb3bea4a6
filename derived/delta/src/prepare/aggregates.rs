//! Aggregates whose results do not depend on the order in which rows arrive.

use super::build::{append_keys, bare, named, project_as};
use super::windows;
use crate::error::Unsupported;
use datafusion::common::{DFSchema, Result};
use datafusion::execution::session_state::SessionState;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::functions_window::row_number::row_number;
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::{Aggregate, Expr, ExprFunctionExt, Filter, LogicalPlan, Window, WindowFrame, ident, lit};
use std::sync::Arc;

/// The functions that take their rows in the order of their `ORDER BY`.
const ORDERED: [&str; 5] = ["array_agg", "string_agg", "first_value", "last_value", "nth_value"];
/// The dialect's optimizer rule that lets calls with different orders share an aggregate.
const ORDER_RULE: &str = "distinct_order";

/// Appends tie-breaking keys to each call that depends on the row order.
///
/// All calls get the same keys. So lists with one `ORDER BY` stay aligned, and first values come from one row.
pub(super) fn break_ties(mut aggregate: Aggregate, session: &SessionState) -> Result<LogicalPlan> {
    let mut calls = aggregate.aggr_expr.iter().map(call_of).collect::<Result<Vec<_>>>()?;
    if is_distinct_on(&aggregate, &calls) {
        return first_rows(&aggregate, calls);
    }
    let (mut ordered, names) = (Vec::new(), aggregate.schema.columns().split_off(aggregate.group_expr.len()));
    for (at, call) in calls.iter_mut().enumerate() {
        if call.func.name() == "any_value" {
            (call.func, call.params.distinct, call.params.null_treatment) = (first_value_udaf(), false, Some(NullTreatment::IgnoreNulls));
        }
        if call.func.name() == "nth_value" && !call.params.distinct && call.params.args.pop_if(|n| *n == lit(1_i64)).is_some() {
            call.func = first_value_udaf();
        }
        if ORDERED.contains(&call.func.name()) {
            ordered.push(at);
        } else if let Some(exact) = sql_dialect::exact_variance(call.func.name()).filter(|_| !call.params.distinct) {
            call.func = exact;
            aggregate.aggr_expr[at] = named(Expr::AggregateFunction(call.clone()), names[at].clone());
        } else if !is_repeatable(call, aggregate.input.schema()) {
            return Err(Unsupported::new(format!("the result of {} depends on the order of its rows", call.func.name())).into());
        }
    }
    if ordered.is_empty() {
        return Ok(LogicalPlan::Aggregate(aggregate));
    }
    let values = |call: &AggregateFunction| call.params.args.iter().filter(|arg| arg.any_column_refs()).cloned().collect::<Vec<_>>();
    let shared: Vec<Expr> = ordered.iter().map(|&at| &calls[at]).filter(|call| !call.params.distinct).flat_map(values).collect();
    for at in ordered {
        let mut call = calls[at].clone();
        // The keys of a DISTINCT call must be its argument.
        let keys = if call.params.distinct { values(&call) } else { shared.clone() };
        append_keys(&mut call.params.order_by, keys);
        aggregate.aggr_expr[at] = named(Expr::AggregateFunction(call), names[at].clone());
    }
    let rule = session.optimizers().iter().find(|rule| rule.name() == ORDER_RULE);
    let rule = rule.ok_or_else(|| Unsupported::new(format!("the optimizer lacks the rule {ORDER_RULE}")))?;
    Ok(rule.rewrite(LogicalPlan::Aggregate(aggregate), session)?.data)
}

fn call_of(expr: &Expr) -> Result<AggregateFunction> {
    match bare(expr) {
        Expr::AggregateFunction(call) => Ok(call),
        other => Err(Unsupported::new(format!("{other} is not an aggregate function")).into()),
    }
}

fn is_repeatable(call: &AggregateFunction, input: &DFSchema) -> bool {
    sql_dialect::is_exact_sum(&call.func) || windows::ignores_order(call.func.name(), &call.params.args, call.params.distinct, input)
}

/// Whether all calls take a column of the same first row, as the optimizer plans `DISTINCT ON`.
fn is_distinct_on(aggregate: &Aggregate, calls: &[AggregateFunction]) -> bool {
    let is_first = |call: &AggregateFunction| {
        call.func.name() == "first_value"
            && call.params.args.len() == 1
            && call.params.filter.is_none()
            && call.params.null_treatment != Some(NullTreatment::IgnoreNulls)
            && call.params.order_by == calls[0].params.order_by
    };
    let mut keys = aggregate.schema.fields().iter().take(aggregate.group_expr.len());
    // A window tells the two zeros of a float apart.
    calls.len() > 1 && keys.len() > 0 && keys.all(|key| !key.data_type().is_floating()) && calls.iter().all(is_first)
}

/// Numbers the rows of each group and keeps the first. As aggregates, n calls would each keep n tie-breaking keys for each group.
fn first_rows(aggregate: &Aggregate, calls: Vec<AggregateFunction>) -> Result<LogicalPlan> {
    let keys: Vec<Expr> = aggregate.group_expr.iter().map(bare).collect();
    let order = calls[0].params.order_by.iter().filter(|key| !keys.contains(&key.expr)).cloned().collect();
    let number = row_number().partition_by(keys.clone()).order_by(order).window_frame(WindowFrame::new(None)).build()?;
    let numbered = windows::break_ties(Window::try_new(vec![number.alias("__position")], aggregate.input.clone())?)?;
    let first = LogicalPlan::Filter(Filter::try_new(ident("__position").eq(lit(1_u64)), Arc::new(numbered))?);
    project_as(first, keys.into_iter().chain(calls.into_iter().flat_map(|call| call.params.args)).collect(), &aggregate.schema)
}
