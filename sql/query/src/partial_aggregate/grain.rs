//! Time granularity analysis: expressions go in, and the columns that they use come out, each with the coarsest safe truncation.

use common::time::DAY_MICROS;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, Operator};
use sql_dialect::plan_traversal::TreeNode;
use std::collections::BTreeMap;

const SECOND: i64 = 1_000_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
/// Each is a multiple of all behind it.
const GRAINS: [i64; 4] = [DAY_MICROS, HOUR, MINUTE, SECOND];

/// By the name of each column that they use: µs to whose multiples it could be rounded down, were it a timestamp, without changing any of them.
pub(super) fn grains(exprs: &[Expr]) -> Result<BTreeMap<String, i64>> {
    let mut all = BTreeMap::new();
    for expr in exprs {
        expr.apply(|part| {
            let (Expr::Column(column), grain) = coarse(part).unwrap_or((part, 1)) else { return Ok(TreeNodeRecursion::Continue) };
            all.entry(column.name.clone()).and_modify(|known| *known = common_divisor(grain, *known)).or_insert(grain);
            Ok(TreeNodeRecursion::Jump)
        })?;
    }
    Ok(all)
}

fn common_divisor(a: i64, b: i64) -> i64 {
    if b == 0 { a } else { common_divisor(b, a % b) }
}

/// The one operand of an expression that sees no more of a time than this grain.
fn coarse(expr: &Expr) -> Option<(&Expr, i64)> {
    match expr {
        Expr::Cast(Cast { expr: time, field }) if *field.data_type() == DataType::Date32 => Some((time, DAY_MICROS)),
        Expr::IsNull(time) | Expr::IsNotNull(time) => Some((time, DAY_MICROS)),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::GtEq | Operator::Lt, right }) => {
            let ScalarValue::TimestampMicrosecond(Some(edge), None) = right.as_literal()? else { return None };
            Some((left, GRAINS.into_iter().find(|grain| edge % grain == 0)?))
        }
        Expr::ScalarFunction(call) if call.name() == "date_bin" => {
            let [stride, time] = call.args.as_slice() else { return None };
            let ScalarValue::IntervalMonthDayNano(Some(stride)) = stride.as_literal()? else { return None };
            let micros = stride.nanoseconds / 1000;
            (stride.months == 0 && stride.days == 0 && micros >= SECOND && DAY_MICROS % micros == 0).then_some((time, micros))
        }
        Expr::ScalarFunction(call) if matches!(call.name(), "date_trunc" | "date_part" | "extract") => {
            let [unit, time] = call.args.as_slice() else { return None };
            match unit.as_literal()?.try_as_str()??.to_lowercase().as_str() {
                "minute" => Some((time, MINUTE)),
                "hour" => Some((time, HOUR)),
                "day" | "dow" | "doy" | "week" | "month" | "quarter" | "year" => Some((time, DAY_MICROS)),
                _ => None,
            }
        }
        _ => None,
    }
}
