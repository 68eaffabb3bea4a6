//! Monotone expressions: recognizes the comparisons and computed keys that a range of one column decides.

use super::builder::{Builder, positional};
use crate::clock::{self, has_clock};
use crate::spans::is_ordinal;
use crate::threshold::Threshold;
use crate::tree::{ClockUse, column, position_of};
use common::time::DAY_MICROS;
use datafusion::arrow::datatypes::{DataType, Field, SchemaRef};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, binary_expr};
use sql_dialect::plan_traversal::TreeNode;
use std::sync::Arc;

/// The longest step back of a time zone's clock, which happened at the date line.
const ZONE_SLACK: i64 = DAY_MICROS;
/// Adding a month maps up to four days to the last day of February.
const MONTH_SLACK: i64 = 4 * DAY_MICROS;

/// How some expressions depend on the clock.
pub(super) fn clock_uses(builder: &Builder<'_>, exprs: &[&Expr], input: &DFSchema) -> Result<Vec<ClockUse>> {
    let (mut uses, clock_only) = (Vec::new(), DFSchema::empty());
    for expr in exprs {
        expr.apply(|part| {
            if !has_clock(part) {
                return Ok(TreeNodeRecursion::Jump);
            }
            let threshold = comparison(builder, part, input);
            if threshold.is_none() && part.any_column_refs() {
                return Ok(TreeNodeRecursion::Continue);
            }
            let mut terms = Vec::new();
            part.apply(|term| {
                if term.any_column_refs() {
                    return Ok(TreeNodeRecursion::Continue);
                }
                terms.extend(has_clock(term).then(|| builder.compile(term.clone(), &clock_only)).transpose()?.map(|term| term.physical));
                Ok(TreeNodeRecursion::Jump)
            })?;
            uses.push(ClockUse { terms, threshold });
            Ok(TreeNodeRecursion::Jump)
        })?;
    }
    Ok(uses)
}

/// The threshold of a comparison, with the clock as its parameter.
fn comparison(builder: &Builder<'_>, expr: &Expr, input: &DFSchema) -> Option<Threshold> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = expr else { return None };
    let operators = match op {
        Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => vec![*op],
        Operator::Eq | Operator::NotEq => vec![Operator::Lt, Operator::LtEq],
        _ => return None,
    };
    let (_, moving) = only_variable(&[left, right])?;
    let [left, right] = [left, right].map(|side| clock::replaced(&on_first_column(side)?, &column(1)).ok());
    threshold(builder, moving, input, (left?, &operators, right?), clock::TYPE)
}

/// The threshold that finds the input rows of a computed key, which is its parameter.
pub(super) fn inverse(builder: &Builder<'_>, key: &Expr, input: &DFSchema) -> Option<Threshold> {
    let ty = key.get_type(input).ok().filter(|ty| !ty.is_floating() && position_of(key).is_none() && !has_clock(key))?;
    threshold(builder, key, input, (on_first_column(key)?, &[Operator::Lt, Operator::LtEq], column(1)), ty)
}

fn threshold(
    builder: &Builder<'_>,
    moving: &Expr,
    input: &DFSchema,
    (left, operators, right): (Expr, &[Operator], Expr),
    parameter: DataType,
) -> Option<Threshold> {
    let (column, slack) = source(moving, input)?;
    let ty = Some(input.field(column).data_type().clone()).filter(is_ordinal)?;
    let slack = match ty {
        DataType::Int64 if slack > 0 => return None,
        DataType::Date32 => slack / DAY_MICROS,
        _ => slack,
    };
    let schema: SchemaRef = positional(&[ty, parameter].map(|ty| Arc::new(Field::new("", ty, true))));
    let pair = DFSchema::try_from(schema.clone()).ok()?;
    let test = |op: &Operator| Some(builder.compile(binary_expr(left.clone(), *op, right.clone()), &pair).ok()?.physical);
    Some(Threshold { column, schema, tests: operators.iter().map(test).collect::<Option<_>>()?, slack })
}

fn on_first_column(expr: &Expr) -> Option<Expr> {
    let renamed = expr
        .clone()
        .transform_up(|part| Ok(if position_of(&part).is_some() { Transformed::yes(column(0)) } else { Transformed::no(part) }));
    Some(renamed.ok()?.data)
}

/// The one operand that has columns, with its position.
fn only_variable<'e>(operands: &[&'e Expr]) -> Option<(usize, &'e Expr)> {
    let mut variables = operands.iter().copied().enumerate().filter(|(_, operand)| operand.any_column_refs());
    variables.next().filter(|_| variables.next().is_none())
}

/// The column with which an expression only rises or only falls, and its slack in µs. The expression is null only where that column is.
fn source(expr: &Expr, input: &DFSchema) -> Option<(usize, i64)> {
    let is_time = |expr: &Expr| expr.get_type(input).is_ok_and(|ty| matches!(ty, DataType::Date32 | DataType::Timestamp(_, None)));
    let is_number = |expr: &Expr| expr.get_type(input).is_ok_and(|ty| ty.is_numeric());
    let (operand, slack) = match expr {
        Expr::Cast(cast) if (is_time(expr) && is_time(&cast.expr)) || (is_number(expr) && is_number(&cast.expr)) => (cast.expr.as_ref(), 0),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Plus | Operator::Minus, right }) => {
            let (at, operand) = only_variable(&[left, right]).filter(|(_, operand)| is_time(operand))?;
            match [right, left][at].as_ref() {
                Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(shift)), _) if shift.months == 0 => (operand, 0),
                other => (operand, if is_time(other) { 0 } else { MONTH_SLACK }),
            }
        }
        Expr::ScalarFunction(call) => {
            let (at, operand) = only_variable(&call.args.iter().collect::<Vec<_>>())?;
            let unit = call.args[0].as_literal().and_then(|unit| unit.try_as_str().flatten()).unwrap_or_default();
            let slack = match (call.name(), at) {
                ("checked_add" | "checked_subtract" | "checked_multiply", _)
                | ("checked_divide" | "decimal_divide" | "floor" | "ceil", 0) => is_number(operand).then_some(0),
                ("to_timestamp" | "checked_cast<Int64>", 0) => is_number(operand).then_some(0),
                ("day_of" | "add_days" | "subtract_days", 0) | ("date_bin", 1) | ("time_difference", _) => is_time(operand).then_some(0),
                ("date_trunc", 1) if call.args.len() == 2 => is_time(operand).then_some(0),
                ("date_trunc" | "timezone", 1) => is_time(operand).then_some(ZONE_SLACK),
                ("extract" | "date_part", 1) => unit.eq_ignore_ascii_case("epoch").then_some(0),
                ("interval_length", 0) => Some(0),
                _ => None,
            };
            (operand, slack?)
        }
        other => return Some((position_of(other)?, 0)),
    };
    // A slack is a distance in the column, which arithmetic on numbers would scale.
    let is_scaled = || operand.exists(|part| Ok(part.any_column_refs() && is_number(part))).unwrap_or(true);
    source(operand, input).filter(|_| slack == 0 || !is_scaled()).map(|(column, inner)| (column, inner + slack))
}
