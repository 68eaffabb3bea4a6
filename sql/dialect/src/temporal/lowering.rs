//! The optimizer rule for temporal expressions: it implements casts and interval comparisons, and prepares predicates for pushdown.

use super::calendar::year_start;
use super::unit::{DAY, Unit};
use super::value::Type;
use super::walk::{rewrite_expressions, text_of};
use super::{casts, ordering};
use crate::plan_traversal::TreeNode;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator, binary_expr, lit};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// See the module.
#[derive(Debug)]
pub(super) struct LowerTemporal;

impl OptimizerRule for LowerTemporal {
    fn name(&self) -> &str {
        "lower_temporal"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        rewrite_expressions(plan, |expr, schema| expr.transform_up(|part| Ok(lower(part, schema))))?.transform_data(ordering::lower_keys)
    }
}

fn lower(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    if ordering::lower(&mut expr, schema) {
        return Transformed::yes(expr);
    }
    match unwrap_comparison(&expr, schema) {
        Some(unwrapped) => Transformed::yes(unwrapped),
        None => casts::lower(expr, schema),
    }
}

/// Turns a comparison with a literal into one of the operand inside, which a scan can use.
///
/// `day::timestamp >= '2026-01-01 12:00'` becomes `day >= '2026-01-02'`, and `extract(year from t) = 2026` becomes a range of `t`.
fn unwrap_comparison(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    let Expr::BinaryExpr(binary) = expr else { return None };
    let (wrapped, op, value) = match binary.right.as_literal() {
        Some(value) => (binary.left.as_ref(), binary.op, value),
        None => (binary.right.as_ref(), binary.op.swap()?, binary.left.as_literal()?),
    };
    // The operand gives the value on the days from `first` up to, but not including, `end`.
    let (operand, first, end) = match (wrapped, value) {
        (Expr::Cast(cast), ScalarValue::TimestampMicrosecond(Some(at), None)) if cast.expr.get_type(schema).ok()? == DataType::Date32 => {
            (cast.expr.as_ref(), at.div_euclid(DAY) + i64::from(at.rem_euclid(DAY) != 0), at.div_euclid(DAY) + 1)
        }
        _ => {
            let (operand, year) = (year_operand(wrapped)?, year_of(value)?);
            (operand, year_start(year), year_start(year + 1))
        }
    };
    let data_type = operand.get_type(schema).ok()?;
    let compare = |op: Operator, day: i64| {
        let bound = match data_type {
            DataType::Date32 => ScalarValue::Date32(Some(i32::try_from(day).ok()?)),
            _ if data_type == Type::Timestamp.data_type() => ScalarValue::TimestampMicrosecond(Some(day * DAY), None),
            _ => return None,
        };
        Some(binary_expr(operand.clone(), op, lit(bound)))
    };
    match op {
        Operator::Eq if end == first + 1 => compare(op, first),
        Operator::Eq if !operand.is_volatile() => Some(compare(Operator::GtEq, first)?.and(compare(Operator::Lt, end)?)),
        Operator::Lt | Operator::GtEq => compare(op, first),
        Operator::LtEq => compare(Operator::Lt, end),
        Operator::Gt => compare(Operator::GtEq, end),
        _ => None,
    }
}

/// The time whose year an expression gives.
fn year_operand(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Cast(cast) if matches!(cast.field.data_type(), DataType::Int64 | DataType::Decimal128(10.., 0)) => year_operand(&cast.expr),
        Expr::ScalarFunction(call) if matches!(call.name(), "date_part" | "extract") => match call.args.as_slice() {
            [unit, time] if Unit::parse(text_of(unit)?) == Ok(Unit::Year) => Some(time),
            _ => None,
        },
        _ => None,
    }
}

fn year_of(value: &ScalarValue) -> Option<i64> {
    let year = match value {
        ScalarValue::Int64(Some(year)) => *year,
        ScalarValue::Decimal128(Some(year), _, 0) => i64::try_from(*year).ok()?,
        ScalarValue::Float64(Some(year)) if year.fract() == 0.0 => *year as i64,
        _ => return None,
    };
    (1..=9999).contains(&year).then_some(year)
}
