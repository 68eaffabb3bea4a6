//! Window shapes: which other rows of its partition a window function call reads.

use crate::tree::Shape;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::ScalarValue;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::expr::NullTreatment;
use datafusion::logical_expr::{Expr, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition};
use datafusion::physical_expr::aggregate::AggregateExprBuilder;
use datafusion::physical_expr::window::{PlainAggregateWindowExpr, WindowExpr};
use std::sync::Arc;

/// The most rows on one side that a call may read and still count as local.
const MAX_DISTANCE: i64 = 1000;
/// The aggregates whose state has a fixed size, and whose result depends only on the rows of the frame.
const EXACT: [&str; 10] = ["sum", "avg", "count", "min", "max", "bool_and", "bool_or", "bit_and", "bit_or", "interval_sum"];

pub(super) fn shape(call: &Expr, physical: &Arc<dyn WindowExpr>, input: &SchemaRef) -> Option<Shape> {
    let Expr::WindowFunction(call) = call else { return None };
    let (params, frame) = (&call.params, &call.params.window_frame);
    if params.distinct || params.filter.is_some() || params.null_treatment == Some(NullTreatment::IgnoreNulls) {
        return None;
    }
    let (counts_rows, is_running) =
        (frame.units == WindowFrameUnits::Rows, frame.start_bound.is_unbounded() && frame.end_bound == WindowFrameBound::CurrentRow);
    if let WindowFunctionDefinition::WindowUDF(function) = &call.fun {
        let offset = || params.args.get(1).map_or(Some(1), |offset| distance(offset.as_literal()?));
        let has_default = params.args.get(2).is_some_and(|default| !default.as_literal().is_some_and(ScalarValue::is_null));
        return Some(match function.name() {
            "row_number" => Shape::Number { by_peers: false },
            "rank" => Shape::Number { by_peers: true },
            "lag" => Shape::Local { back: offset()?, ahead: 0, is_shift: !has_default },
            "lead" => Shape::Local { back: 0, ahead: offset()?, is_shift: !has_default },
            "first_value" if is_running && counts_rows && !physical.field().ok()?.data_type().is_nested() => {
                let first = AggregateExprBuilder::new(first_value_udaf(), physical.expressions()).schema(input.clone()).alias("first");
                Shape::Running { function: Arc::new(first.build().ok()?), by_peers: false }
            }
            _ => return None,
        });
    }
    if !EXACT.contains(&call.fun.name()) {
        return None;
    }
    if is_running {
        let function = physical.as_any().downcast_ref::<PlainAggregateWindowExpr>()?.get_aggregate_expr();
        return Some(Shape::Running { function: Arc::new(function.clone()), by_peers: !counts_rows });
    }
    let back = if let WindowFrameBound::Preceding(rows) = &frame.start_bound { distance(rows)? } else { 0 };
    let ahead = if let WindowFrameBound::Following(rows) = &frame.end_bound { distance(rows)? } else { 0 };
    // A sliding sum of floats can keep the rounding errors of rows that have left its frame.
    let may_drift = matches!(call.fun.name(), "sum" | "avg") && physical.field().ok()?.data_type().is_floating();
    (counts_rows && !may_drift).then_some(Shape::Local { back, ahead, is_shift: false })
}

fn distance(rows: &ScalarValue) -> Option<i64> {
    let rows = match rows {
        ScalarValue::Int64(rows) => (*rows)?,
        ScalarValue::UInt64(rows) => i64::try_from((*rows)?).ok()?,
        _ => return None,
    };
    (0..=MAX_DISTANCE).contains(&rows).then_some(rows)
}
