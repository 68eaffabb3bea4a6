//! Deviations of integers, decimals and floats.

use crate::trace::{Scope, Source, Step, call, is_text, json_operands, rounded_operand, text_operands};
use common::schema::SqlType;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};

/// A constant divisor above this, or a constant dividend below its inverse, leaves a quotient few significant digits.
const LARGE_DIVISOR: f64 = 1e12;
/// The type of a cast to `numeric` without a precision.
const UNCONSTRAINED: DataType = DataType::Decimal128(38, 18);

pub(super) fn node_rule(scope: &Scope<'_>) -> Option<&'static str> {
    let LogicalPlan::RecursiveQuery(query) = scope.node else { return None };
    query.static_term.schema().fields().iter().any(|field| is_decimal(field.data_type())).then_some("recursive-decimal")
}

/// The deviations that rounding the result does not remove.
pub(super) fn rule(expr: &Expr, scope: &Scope<'_>) -> Option<&'static str> {
    if let Expr::BinaryExpr(binary) = expr
        && matches!(binary.op, Operator::BitwiseShiftLeft | Operator::BitwiseShiftRight)
    {
        return (is_narrow(&binary.left, scope) && !is_safe_shift(&binary.left, binary.op, &binary.right)).then_some("integer-shift");
    }
    match call(expr)? {
        ("to_hex", [value]) => (is_narrow(value, scope) && integer(value).is_none_or(|value| value < 0)).then_some("integer-hex"),
        ("sum", [value]) => (scope.type_of(value) == DataType::Float32).then_some("real-sum"),
        ("decimal_divide", [dividend, divisor]) => {
            let is_small = magnitude(divisor).is_some_and(|value| value > LARGE_DIVISOR)
                || magnitude(dividend).is_some_and(|value| value > 0.0 && value < 1.0 / LARGE_DIVISOR);
            is_small.then_some("small-quotient")
        }
        _ => None,
    }
}

/// The deviations that affect only the last digits of a result.
pub(super) fn precision_rule(expr: &Expr, scope: &Scope<'_>) -> Option<&'static str> {
    if is_inexact_cast(expr, scope) {
        return Some("numeric-cast");
    }
    let (name, args) = call(expr)?;
    let has = |is: fn(&DataType) -> bool| args.iter().any(|arg| is(&scope.type_of(arg)));
    match name {
        // An operand that is rounded already has no exact digits to lose.
        "decimal_multiply" => (!args.iter().any(|arg| scope.traces(arg, rounded_value))).then_some("rounded-product"),
        "power" | "sqrt" | "exp" | "ln" | "log" | "log10" => (has(is_decimal) && !has(DataType::is_floating)).then_some("double-result"),
        "var" | "var_pop" | "stddev" | "stddev_pop" => (has(is_decimal) || has(DataType::is_integer)).then_some("double-result"),
        _ => None,
    }
}

pub(super) fn text_rule(expr: &Expr, scope: &Scope<'_>) -> Option<&'static str> {
    let mut operands = text_operands(expr).iter().chain(json_operands(expr));
    operands.any(|operand| scope.traces(operand, common_scale) || scope.traces(operand, integer_quotient)).then_some("decimal-text")
}

/// Finds a quotient of integers that becomes a decimal during analysis, such as `sum(x) / 3`.
fn integer_quotient(source: Source<'_>) -> Step {
    match source {
        Source::Computed(expr, scope) if !scope.type_of(expr).is_integer() || !crate::numeric::is_numeric(expr, &scope.node.inputs()) => {
            Step::Stop
        }
        Source::Computed(Expr::BinaryExpr(binary), _) if binary.op == Operator::Divide => Step::Found,
        _ => Step::Follow,
    }
}

fn is_decimal(ty: &DataType) -> bool {
    matches!(ty, DataType::Decimal128(..))
}

fn integer(expr: &Expr) -> Option<i64> {
    if let Expr::Literal(ScalarValue::Int64(value), _) = expr { *value } else { None }
}

/// The absolute value of a numeric literal.
fn magnitude(expr: &Expr) -> Option<f64> {
    let Expr::Literal(value, _) = expr else { return None };
    if let ScalarValue::Float64(value) = value.cast_to(&DataType::Float64).ok()? { value.map(f64::abs) } else { None }
}

/// Whether a shift has the same result in 32 and in 64 bits.
fn is_safe_shift(value: &Expr, op: Operator, count: &Expr) -> bool {
    let Some(count @ 0..32) = integer(count) else { return false };
    op == Operator::BitwiseShiftRight || integer(value).is_some_and(|value| i32::try_from(value << count).is_ok())
}

/// Whether an expression is an integer of at most 32 bits in PostgreSQL.
fn is_narrow(expr: &Expr, scope: &Scope<'_>) -> bool {
    scope.type_of(expr).is_integer() && !scope.traces(expr, wide_value)
}

fn wide_value(source: Source<'_>) -> Step {
    match source {
        Source::Computed(expr, _) if integer(expr).is_some_and(|value| i32::try_from(value).is_ok()) => Step::Stop,
        Source::Computed(expr, scope) if matches!(scope.type_of(expr), DataType::Int8 | DataType::Int16 | DataType::Int32) => Step::Stop,
        Source::Computed(Expr::Column(_) | Expr::Alias(_) | Expr::Negative(_) | Expr::BinaryExpr(_) | Expr::Case(_), _)
        | Source::Branches => Step::Follow,
        Source::Stored { ty: Some(SqlType::Smallint | SqlType::Integer), .. } => Step::Stop,
        _ => Step::Found,
    }
}

/// Whether an expression casts a float or text to `numeric` without a precision.
fn is_inexact_cast(expr: &Expr, scope: &Scope<'_>) -> bool {
    let operand: &Expr = match (expr, call(expr)) {
        (Expr::TryCast(cast), _) if *cast.field.data_type() == UNCONSTRAINED => &cast.expr,
        (_, Some(("numeric", [operand]))) => operand,
        _ => return false,
    };
    let ty = scope.type_of(operand);
    ty.is_floating() || is_text(&ty)
}

/// Finds a decimal that has been rounded to the scale of its type.
fn rounded_value(source: Source<'_>) -> Step {
    let Source::Computed(expr, scope) = source else { return Step::Follow };
    if !is_decimal(&scope.type_of(expr)) || rounded_operand(expr).is_some() {
        return Step::Stop;
    }
    let is_rounded = matches!(call(expr), Some(("avg" | "decimal_divide" | "decimal_multiply", _))) || is_inexact_cast(expr, scope);
    if is_rounded { Step::Found } else { Step::Follow }
}

/// Finds a decimal whose scale is one for all rows here, and depends on the value in PostgreSQL.
fn common_scale(source: Source<'_>) -> Step {
    let expr = match source {
        Source::Computed(expr, _) => expr,
        Source::Branches | Source::Stored { is_exact: false, .. } => return Step::Found,
        Source::Unnested | Source::Stored { .. } => return Step::Stop,
    };
    let is_choice = matches!(expr, Expr::Case(_)) || matches!(call(expr), Some(("coalesce" | "nvl" | "greatest" | "least", _)));
    match rounded_value(source) {
        Step::Follow if is_choice || matches!(call(expr), Some(("to_number", _))) => Step::Found,
        step => step,
    }
}
