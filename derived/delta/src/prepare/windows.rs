//! Window functions whose results do not depend on the order in which rows arrive.
//!
//! Afterwards all calls of one window operator have the same partitions and the same order.

use super::build::{append_keys, bare, columns, named, narrow};
use crate::error::Unsupported;
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::expr::{NullTreatment, WindowFunction};
use datafusion::logical_expr::{
    Expr, ExprSchemable, LogicalPlan, Window, WindowFrame, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition,
};
use std::sync::Arc;

/// The aggregate functions that give the same bits for any row order.
const ORDER_INSENSITIVE: [&str; 18] = [
    "count",
    "min",
    "max",
    "bool_and",
    "bool_or",
    "bit_and",
    "bit_or",
    "bit_xor",
    "approx_distinct",
    "median",
    "percentile_cont",
    "percentile_disc",
    "mode",
    "regr_count",
    "interval_sum",
    "interval_avg",
    "interval_min",
    "interval_max",
];
/// These round as they go, but add `DISTINCT` values in sorted order.
const STATISTICS: [&str; 6] = ["sum", "avg", "var", "var_pop", "stddev", "stddev_pop"];
/// The window functions that give all peers one value.
const RANKS: [&str; 4] = ["rank", "dense_rank", "percent_rank", "cume_dist"];
/// The window functions that ignore the frame of their call.
const POSITIONAL: [&str; 4] = ["row_number", "ntile", "lag", "lead"];

/// Whether an aggregate function gives the same bits for any row order.
pub(super) fn ignores_order(name: &str, args: &[Expr], is_distinct: bool, input: &DFSchema) -> bool {
    let is_exact = |arg: &Expr| arg.get_type(input).is_ok_and(|ty| !ty.is_floating());
    ORDER_INSENSITIVE.contains(&name)
        || (is_distinct && STATISTICS.contains(&name))
        || (matches!(name, "sum" | "avg") && args.iter().all(is_exact))
}

/// The calls that share one sort.
struct Group {
    is_total: bool,
    calls: Vec<(WindowFunction, Column)>,
}

/// Orders the peers of each order-dependent call by all their columns.
pub(super) fn break_ties(window: Window) -> Result<LogicalPlan> {
    let names = window.schema.columns().split_off(window.input.schema().fields().len());
    let mut groups: Vec<Group> = Vec::new();
    for (expr, name) in window.window_expr.iter().zip(names) {
        let Expr::WindowFunction(mut call) = bare(expr) else {
            return Err(Unsupported::new(format!("{expr} is not a window function")).into());
        };
        let is_total = needs_total_order(&mut call, window.input.schema())?;
        let shares_sort = |group: &&mut Group| {
            let first = &group.calls[0].0.params;
            group.is_total == is_total && first.partition_by == call.params.partition_by && first.order_by == call.params.order_by
        };
        match groups.iter_mut().find(shares_sort) {
            Some(group) => group.calls.push((*call, name)),
            None => groups.push(Group { is_total, calls: vec![(*call, name)] }),
        }
    }
    // A total order also serves the calls that need only its first keys.
    groups.sort_by_key(|group| !group.is_total);
    let mut plan = window.input;
    for Group { is_total, calls } in groups {
        let finish = |(mut call, name): (WindowFunction, _)| {
            if is_total {
                let others = columns(&plan).into_iter().filter(|column| !call.params.partition_by.contains(column));
                append_keys(&mut call.params.order_by, others);
            }
            named(Expr::from(call), name)
        };
        plan = Arc::new(LogicalPlan::Window(Window::try_new(calls.into_iter().map(finish).collect(), plan.clone())?));
    }
    Ok(narrow(Arc::unwrap_or_clone(plan), &window.schema))
}

/// Whether a call depends on the order of peers. If so, it is left with a frame on which more sort keys have no other effect.
fn needs_total_order(call: &mut WindowFunction, input: &DFSchema) -> Result<bool> {
    let (name, params) = (call.fun.name().to_owned(), &mut call.params);
    let frame = &params.window_frame;
    // The dialect's function for other frames is called on whole partitions. Its frame and its peer keys are arguments.
    let is_whole = frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded();
    let counts_rows = frame.units == WindowFrameUnits::Rows && !is_whole;
    if RANKS.contains(&name.as_str()) || name == sql_dialect::ASOF_ROW {
        return Ok(false);
    }
    if counts_rows {
        return Ok(true);
    }
    if matches!(call.fun, WindowFunctionDefinition::AggregateUDF(_)) {
        if ignores_order(&name, &params.args, params.distinct, input) {
            return Ok(false);
        }
        if matches!(name.as_str(), "sum" | "avg") {
            call.fun = WindowFunctionDefinition::AggregateUDF(sql_dialect::exact_float_sum(name == "avg"));
            return Ok(false);
        }
    }
    let is_first_row = name == "first_value"
        && frame.start_bound.is_unbounded()
        && !matches!(frame.end_bound, WindowFrameBound::Preceding(_))
        && params.null_treatment != Some(NullTreatment::IgnoreNulls)
        && params.filter.is_none();
    if is_first_row || (!is_whole && POSITIONAL.contains(&name.as_str())) {
        params.window_frame = WindowFrame::new(Some(true));
    } else if is_whole {
        params.window_frame = WindowFrame::new(None);
    } else {
        return Err(Unsupported::new(format!("{name} over a RANGE or GROUPS frame depends on the order of ties: write ROWS")).into());
    }
    Ok(true)
}
