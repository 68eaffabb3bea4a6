//! Writes the implicit conversions of an expression's operands as casts. Each function returns whether it has changed any.

use super::scope::{Scope, is_timestamp};
use super::{arrays, offsets, relations};
use crate::client::{SessionZone, parse_interval};
use crate::trace::is_text;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue, plan_err};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::expr::{ScalarFunction, WindowFunction};
use datafusion::logical_expr::{Expr, WindowFrameBound, WindowFrameUnits, cast};
use std::mem::take;

/// Functions that print their arguments.
const PRINTERS: [&str; 6] = ["concat", "concat_ws", "format", "quote_literal", "quote_nullable", "array_to_string"];
/// The prefixes of the functions that compare or combine arrays and elements.
const ARRAY_FUNCTIONS: [&str; 7] =
    ["array_has", "array_position", "array_append", "array_prepend", "array_remove", "array_replace", "array_concat"];
const MICROS_PER_30_DAYS: i64 = 30 * 86_400_000_000;

pub(super) fn convert(expr: &mut Expr, scope: &Scope, zone: SessionZone, session: &SessionState) -> Result<bool> {
    let is_utc = zone == SessionZone::UTC;
    if !is_utc && offsets::convert(expr, scope, session)? {
        return Ok(true);
    }
    match expr {
        Expr::ScalarFunction(call) if PRINTERS.contains(&call.name()) => print(&mut call.args, scope, is_utc),
        Expr::Cast(cast) if is_text(cast.field.data_type()) => arrays::make_texts(&mut cast.expr, scope, is_utc),
        _ if is_utc => Ok(false),
        Expr::Cast(cast) if arrays::has_timestamps(cast.field.data_type()) => arrays::make_instants(&mut cast.expr, scope),
        Expr::InSubquery(search) => relations::align_search(&mut search.expr, &mut search.subquery.subquery, scope),
        Expr::SetComparison(search) => relations::align_search(&mut search.expr, &mut search.subquery.subquery, scope),
        Expr::Case(case) => Ok(scope.unify(case.when_then_expr.iter_mut().map(|(when, _)| &mut **when).chain(case.expr.as_deref_mut()))),
        Expr::ScalarFunction(call) => convert_call(call, scope),
        Expr::AggregateFunction(call) if call.func.name() == "array_agg" => {
            // With `DISTINCT`, the sort key must stay equal to the argument.
            let keys = call.params.order_by.iter_mut().map(|key| &mut key.expr).filter(|key| call.params.args.contains(key));
            let keys: Vec<&mut Expr> = keys.collect();
            Ok(collect(call.params.args.iter_mut().chain(keys).collect(), scope))
        }
        Expr::WindowFunction(call) => {
            check_frame(call, scope, zone)?;
            Ok(match call.fun.name() {
                "lag" | "lead" => scope.unify(call.params.args.iter_mut().step_by(2)),
                "array_agg" => collect(call.params.args.iter_mut().collect(), scope),
                _ => false,
            })
        }
        _ => Ok(false),
    }
}

fn print(arguments: &mut [Expr], scope: &Scope, is_utc: bool) -> Result<bool> {
    let mut changed = false;
    for argument in arguments {
        if scope.is_instant(argument) {
            *argument = cast(take(argument), DataType::Utf8);
            changed = true;
        }
        changed |= arrays::make_texts(argument, scope, is_utc)?;
    }
    Ok(changed)
}

/// The elements of a new array.
fn collect(elements: Vec<&mut Expr>, scope: &Scope) -> bool {
    elements.iter().any(|element| is_timestamp(&scope.type_of(element))) && scope.make_instants(elements)
}

fn convert_call(ScalarFunction { func, args }: &mut ScalarFunction, scope: &Scope) -> Result<bool> {
    Ok(match (func.name(), args.as_mut_slice()) {
        ("make_array", elements) => collect(elements.iter_mut().collect(), scope),
        ("nvl" | "periods_overlap", operands) => scope.unify(operands),
        ("timezone", [_, time]) => !is_timestamp(&scope.type_of(time)) && scope.make_instant(time),
        ("date_trunc", [_, time, _]) => scope.make_instant(time),
        (name, operands) => ARRAY_FUNCTIONS.iter().any(|prefix| name.starts_with(prefix)) && arrays::unify(operands, scope)?,
    })
}

/// A `RANGE` frame counts days and months in UTC, which only gives the zone's days if its offset never changes.
fn check_frame(call: &WindowFunction, scope: &Scope, zone: SessionZone) -> Result<()> {
    let offset = |month: i64| zone.wall_clock(month * MICROS_PER_30_DAYS) - month * MICROS_PER_30_DAYS;
    let differs = |bound: &WindowFrameBound| {
        let (WindowFrameBound::Preceding(distance) | WindowFrameBound::Following(distance)) = bound else { return false };
        let interval = match distance {
            ScalarValue::IntervalMonthDayNano(interval) => *interval,
            other => other.try_as_str().flatten().and_then(|text| parse_interval(text).ok()),
        };
        // The samples cover 1970 to 2052.
        interval.is_some_and(|span| span.months != 0 || (span.days != 0 && (1..1000).any(|month| offset(month) != offset(0))))
    };
    let frame = &call.params.window_frame;
    if frame.units == WindowFrameUnits::Range
        && call.params.order_by.iter().any(|key| scope.is_instant(&key.expr))
        && (differs(&frame.start_bound) || differs(&frame.end_bound) || crate::client::has_computed_offset(call))
    {
        return plan_err!(
            "a RANGE of days or months over a timestamptz is not supported in this TimeZone: write ORDER BY t::timestamp for local \
             days, or give the distance in hours, as a literal"
        );
    }
    Ok(())
}
