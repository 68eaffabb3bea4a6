//! The plan rules: one marks the frames that DataFusion would reject, round or end early, and one hands marked calls to `function`.

use super::frame::{Bound, Frame, Units};
use super::{function, marker};
use crate::error::sql_error;
use crate::plan_traversal::{PlanNode, TreeNode};
use bigdecimal::BigDecimal;
use datafusion::arrow::datatypes::{DataType, IntervalUnit};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::{NullTreatment, WindowFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, WindowFrame, WindowFrameBound, WindowFrameUnits, cast, lit};
use datafusion::optimizer::{AnalyzerRule, ApplyOrder, OptimizerConfig, OptimizerRule};
use datafusion::physical_planner::is_window_frame_bound_valid;

const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

#[derive(Debug)]
pub(super) struct MarkFrames;

impl AnalyzerRule for MarkFrames {
    fn name(&self) -> &str {
        "mark_frames"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        Ok(plan.transform_plans_up(|node| rewrite_calls(node, mark))?.data)
    }
}

#[derive(Debug)]
pub(super) struct LowerFrames;

impl OptimizerRule for LowerFrames {
    fn name(&self) -> &str {
        "lower_frames"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        rewrite_calls(plan, |call, _| Ok(marker::take(call)?.map(|(frame, offsets)| function::lower(call, frame, offsets)).is_some()))
    }
}

/// Rewrites the calls of a window operator, and keeps their names. `rewrite` returns whether it has changed one.
fn rewrite_calls(plan: LogicalPlan, rewrite: fn(&mut WindowFunction, &LogicalPlan) -> Result<bool>) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Window(window) = &plan else { return Ok(Transformed::no(plan)) };
    let (input, names) = (window.input.clone(), NamePreserver::new(&plan));
    plan.map_exprs(|expr| {
        let name = names.save(&expr);
        let rewritten = expr.transform_up(|mut part| {
            let changed = if let Expr::WindowFunction(call) = &mut part { rewrite(call, input.as_ref())? } else { false };
            Ok(Transformed::new_transformed(part, changed))
        })?;
        Ok(rewritten.update_data(|expr| name.restore(expr)))
    })
}

fn mark(call: &mut WindowFunction, input: &LogicalPlan) -> Result<bool> {
    let schema: &DFSchema = input.schema();
    let marked = marker::take(call)?;
    let is_shift = matches!(call.fun.name(), "lag" | "lead") && call.params.null_treatment != Some(NullTreatment::IgnoreNulls);
    let varies = |position: &Expr| {
        position.exists(|part| Ok(matches!(part, Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::ScalarSubquery(_))))
    };
    let has_computed_position = (is_shift || call.fun.name() == "nth_value") && call.params.args.get(1).map_or(Ok(false), varies)?;
    let mut is_needed = marked.is_some() || has_computed_position || can_miss_peers(call, input)?;
    let key = call.params.order_by.first().filter(|_| call.params.window_frame.units == WindowFrameUnits::Range);
    let key = key.map(|key| key.expr.get_type(schema)).transpose()?;
    let (frame, mut offsets) = marked.unwrap_or_else(|| described(call, key.as_ref()));
    let native = &mut call.params.window_frame;
    let has_offsets = frame.bounds.iter().any(|bound| bound.has_offset());
    if let (Some(key), Units::Range) = (&key, frame.units) {
        for (offset, _) in offsets.iter_mut().zip(frame.bounds).filter(|(_, bound)| bound.has_offset()) {
            *offset = typed_offset(std::mem::take(offset), key, schema)?;
        }
    }
    let typed = key.as_ref().map_or_else(|| Some(native.clone()), |key| typed_frame(native, key));
    if let Some(typed) = &typed {
        is_needed |= !is_window_frame_bound_valid(typed) || (key == Some(DataType::Date32) && has_part_of_day(typed));
    } else {
        is_needed |= has_offsets;
        *native = by_groups(frame);
    }
    if is_needed {
        marker::put(call, frame, offsets);
    }
    Ok(is_needed || typed.is_none())
}

/// Whether DataFusion can end a frame before the peers in later batches have arrived.
///
/// It assumes that a `RANGE` frame that ends with `PRECEDING` holds no peers, but an offset does not move a null, an infinity or NaN.
/// A frame that starts with `FOLLOWING` becomes such a frame if the window is reversed.
fn can_miss_peers(call: &WindowFunction, input: &LogicalPlan) -> Result<bool> {
    let frame = &call.params.window_frame;
    let is_one_sided =
        matches!(frame.end_bound, WindowFrameBound::Preceding(_)) || matches!(frame.start_bound, WindowFrameBound::Following(_));
    let Some(key) = call.params.order_by.first().filter(|_| is_one_sided && frame.units == WindowFrameUnits::Range) else {
        return Ok(false);
    };
    // Until subqueries are decorrelated, these can be null although their fields deny it.
    let hides_null =
        |expr: &Expr| expr.exists(|part| Ok(matches!(part, Expr::ScalarSubquery(_) | Expr::OuterReferenceColumn(..)))).unwrap_or(true);
    let schema: &DFSchema = input.schema();
    Ok(key.expr.nullable(schema)?
        || key.expr.get_type(schema)?.is_floating()
        || hides_null(&key.expr)
        || input.exists(|node| Ok(node.expressions().iter().any(hides_null)))?)
}

/// The frame and the offsets of a call without a marker.
fn described(call: &WindowFunction, key: Option<&DataType>) -> (Frame, [Expr; 2]) {
    let native = &call.params.window_frame;
    let [(start, from), (end, to)] = [&native.start_bound, &native.end_bound].map(|bound| match bound {
        WindowFrameBound::Preceding(offset) => (if offset.is_null() { Bound::First } else { Bound::Preceding }, offset),
        WindowFrameBound::CurrentRow => (Bound::Current, &ScalarValue::Null),
        WindowFrameBound::Following(offset) => (if offset.is_null() { Bound::Last } else { Bound::Following }, offset),
    });
    // The planner keeps a RANGE offset as text, which is a number or an interval.
    let offsets = [from, to].map(|offset| match offset.try_as_str().flatten().map(str::parse::<f64>) {
        Some(Err(_)) => lit(offset.cast_to(&INTERVAL).unwrap_or_else(|_| offset.clone())),
        Some(Ok(number)) if !key.is_some_and(DataType::is_numeric) => lit(number),
        _ => lit(offset.clone()),
    });
    let ascending = call.params.order_by.first().map(|key| key.asc);
    (Frame { units: native.units.into(), bounds: [start, end], exclusion: None, ascending }, offsets)
}

/// Checks that an offset can be added to the sort key. Text takes the type that the key needs.
fn typed_offset(offset: Expr, key: &DataType, schema: &DFSchema) -> Result<Expr> {
    let given = offset.get_type(schema)?;
    let is_untyped = given.is_string() || given.is_null();
    let advice = match given {
        _ if key.is_numeric() && (is_untyped || given.is_numeric()) => return Ok(offset),
        _ if key.is_numeric() => "the ORDER BY column is a number, so write a number",
        DataType::Interval(_) if key.is_temporal() => return Ok(offset),
        _ if key.is_temporal() && is_untyped => return Ok(cast(offset, INTERVAL)),
        _ if key.is_temporal() => "the ORDER BY column is a date or a time, so write an interval, as in interval '7 days' PRECEDING",
        _ => "order by a number, a date, a time or an interval, or write ROWS or GROUPS",
    };
    Err(sql_error!(FeatureNotSupported, "this RANGE offset is not supported: {advice}"))
}

/// A `RANGE` frame as DataFusion coerces it for a sort key. `None` if it would fail, or change an offset.
fn typed_frame(frame: &WindowFrame, key: &DataType) -> Option<WindowFrame> {
    use DataType::{Boolean, Date32, Dictionary, Interval, List, Null, Timestamp};
    let exact = |offset: &ScalarValue| match (offset.try_as_str().flatten(), key) {
        (None, _) => Some(offset.clone()),
        (_, Date32 | Timestamp(..)) => offset.cast_to(&INTERVAL).ok(),
        (Some(text), _) => offset.cast_to(key).ok().filter(|typed| match typed {
            ScalarValue::Float64(_) => true,
            // PostgreSQL adds to a real in double precision.
            ScalarValue::Float32(value) => value.is_some_and(|value| value.fract() == 0.0),
            _ => super::ranges::number(typed).is_some_and(|number| text.parse::<BigDecimal>() == Ok(number)),
        }),
    };
    let typed = |bound: &WindowFrameBound| match bound {
        WindowFrameBound::Preceding(offset) => exact(offset).map(WindowFrameBound::Preceding),
        WindowFrameBound::CurrentRow => Some(WindowFrameBound::CurrentRow),
        WindowFrameBound::Following(offset) => exact(offset).map(WindowFrameBound::Following),
    };
    // An interval key becomes its length, which is a number.
    let is_known = key.is_numeric()
        || key.is_string()
        || matches!(key, Null | Boolean | List(_) | Dictionary(..) | Date32 | Timestamp(..) | Interval(_));
    is_known.then_some(WindowFrame::new_bounds(frame.units, typed(&frame.start_bound)?, typed(&frame.end_bound)?))
}

/// DataFusion drops the hours of an interval that it adds to a date.
fn has_part_of_day(frame: &WindowFrame) -> bool {
    [&frame.start_bound, &frame.end_bound].into_iter().any(|bound| {
        let (WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset)) = bound else { return false };
        matches!(offset, ScalarValue::IntervalMonthDayNano(Some(interval)) if interval.nanoseconds % 86_400_000_000_000 != 0)
    })
}

/// A `GROUPS` frame that covers a `RANGE` frame. Without offsets the two are equal, but `GROUPS` takes sort keys of any type.
fn by_groups(frame: Frame) -> WindowFrame {
    let ([start, end], whole) = (frame.bounds, WindowFrame::new(None));
    let start = if start < Bound::Current { whole.start_bound } else { WindowFrameBound::CurrentRow };
    let end = if end > Bound::Current { whole.end_bound } else { WindowFrameBound::CurrentRow };
    WindowFrame::new_bounds(WindowFrameUnits::Groups, start, end)
}
