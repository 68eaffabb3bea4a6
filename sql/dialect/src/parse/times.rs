//! Times as people mean them, where the planner takes them otherwise without a word.

use crate::grammar::template::expand;
use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNano};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{self as logical, ExprSchemable};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr, TimezoneInfo};

const DAY_NANOS: i64 = 86_400_000_000_000;
/// Where lengths are compared, as in PostgreSQL.
const MONTH_DAYS: i64 = 30;

/// An expression in words that the planner takes as they are meant; `None`: these are.
///
/// # Errors
/// `Internal` if those words do not parse.
pub(super) fn written(expr: &Expr) -> common::Result<Option<Expr>> {
    match expr {
        // Timestamps of tables are instants. The planner would take them for what a clock of that zone shows.
        Expr::AtTimeZone { timestamp, time_zone } if is_instant(timestamp) && !time_zone.to_string().eq_ignore_ascii_case("'UTC'") => {
            let in_utc = expand("$1 AT TIME ZONE 'UTC'", &[timestamp])?;
            Ok(Some(Expr::AtTimeZone { timestamp: Box::new(in_utc), time_zone: time_zone.clone() }))
        }
        // `IntervalComparisonPlanner` sees literals alone.
        Expr::Cast { expr, data_type: ast::DataType::Interval { fields: None, .. }, .. } if is_text(expr) => {
            let (leading_field, leading_precision, last_field, fractional_seconds_precision) = Default::default();
            let value = expr.clone();
            Ok(Some(Expr::Interval(ast::Interval { value, leading_field, leading_precision, last_field, fractional_seconds_precision })))
        }
        // And comparisons.
        Expr::Between { expr, negated, low, high } if [low, high].iter().any(|end| matches!(***end, Expr::Interval(_))) => {
            expand(if *negated { "($1 < $2 OR $1 > $3)" } else { "($1 >= $2 AND $1 <= $3)" }, &[expr, low, high]).map(Some)
        }
        _ => Ok(None),
    }
}

fn is_text(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(literal) if matches!(literal.value, ast::Value::SingleQuotedString(_)))
}

/// Whether a time is neither written down as a clock shows it, nor has a zone already.
fn is_instant(expr: &Expr) -> bool {
    let has_zone = |ty: &ast::DataType| matches!(ty, ast::DataType::Timestamp(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone));
    match expr {
        Expr::Nested(inner) | Expr::BinaryOp { left: inner, .. } => is_instant(inner),
        Expr::Cast { data_type, .. } => has_zone(data_type),
        Expr::TypedString(literal) => has_zone(&literal.data_type),
        Expr::Function(call) => !call.name.to_string().eq_ignore_ascii_case("to_local_time"),
        Expr::AtTimeZone { .. } | Expr::Value(_) => false,
        _ => true,
    }
}

/// Compares a time difference with an interval by length. Compared field by field, one day would exceed any number of hours.
#[derive(Debug)]
pub(super) struct IntervalComparisonPlanner;

impl ExprPlanner for IntervalComparisonPlanner {
    fn plan_binary_op(&self, mut raw: RawBinaryExpr, schema: &DFSchema) -> datafusion::common::Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        if matches!(raw.op, Eq | NotEq | Lt | LtEq | Gt | GtEq) {
            in_hours(&mut raw.left, &raw.right, schema);
            in_hours(&mut raw.right, &raw.left, schema);
        }
        Ok(PlannerResult::Original(raw))
    }
}

/// Writes a literal interval without days and months, if `other` is a difference of times.
fn in_hours(expr: &mut logical::Expr, other: &logical::Expr, schema: &DFSchema) {
    let logical::Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(interval)), _) = expr else { return };
    if matches!(other.get_type(schema), Ok(DataType::Duration(_))) {
        let days = i64::from(interval.months) * MONTH_DAYS + i64::from(interval.days);
        // No such difference is longer than what saturates.
        *interval = IntervalMonthDayNano::new(0, 0, days.saturating_mul(DAY_NANOS).saturating_add(interval.nanoseconds));
    }
}
