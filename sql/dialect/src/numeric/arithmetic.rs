//! Checked arithmetic: `+ - * / %`, negation, `mod` and `div`. Overflow and division by zero are errors.

use super::function::{Function, Notation, Typing, out_of_range, strict_cast, try_zip};
use super::types::{self, Kind, as_decimal, common_type, greatest_kind, integer_range, kind, product_type, quotient_type, scale};
use super::{decimal, float};
use crate::error::sql_error;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, Float64Array};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int64Type, i256};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::{Operator, ScalarUDF};
use std::sync::Arc;

/// The functions whose last argument is a divisor.
pub(super) const DIVISIONS: [&str; 5] = ["checked_divide", "checked_modulo", "decimal_divide", "mod", "div"];

pub(super) fn is_arithmetic(op: Operator) -> bool {
    matches!(op, Operator::Plus | Operator::Minus | Operator::Multiply | Operator::Divide | Operator::Modulo)
}

pub(super) fn functions() -> Vec<ScalarUDF> {
    vec![Function::named("mod", resolve_mod, |args, ty| apply(Operator::Modulo, args, ty)), Function::named("div", resolve_div, truncated)]
}

/// An arithmetic operator whose result has this type.
pub(super) fn checked(op: Operator, result: DataType) -> Function {
    let name = match op {
        Operator::Plus => "checked_add",
        Operator::Minus => "checked_subtract",
        Operator::Multiply => "checked_multiply",
        Operator::Divide => "checked_divide",
        _ => "checked_modulo",
    };
    Function::new(name, Notation::Infix(op), Typing::Fixed(result), move |args, ty| apply(op, args, ty))
}

/// Unary minus on an integer or a float of this type.
pub(super) fn negation(result: DataType) -> Function {
    Function::new("checked_negate", Notation::Negation, Typing::Fixed(result), negate)
}

/// Division with a fractional result, even for two integers.
pub(super) fn fractional_division() -> Function {
    let typing = Typing::Resolved(|types, _| resolve_fractional(types, quotient_type));
    Function::new("decimal_divide", Notation::Infix(Operator::Divide), typing, |args, ty| apply(Operator::Divide, args, ty))
}

/// The replacement of a decimal operator whose result needs another scale than Arrow gives it.
pub(super) fn rescaling_operator(op: Operator, operands: &[DataType; 2]) -> Option<Function> {
    let [left, right] = operands;
    match (op, greatest_kind(operands)?) {
        (Operator::Divide, Kind::Decimal) => Some(fractional_division()),
        (Operator::Multiply, Kind::Decimal) if scale(&product_type(left, right)) < scale(left) + scale(right) => Some(rounded_product()),
        _ => None,
    }
}

/// Multiplication of decimals whose exact product has too many fractional digits.
pub(super) fn rounded_product() -> Function {
    let typing = Typing::Resolved(|types, _| resolve_fractional(types, product_type));
    Function::new("decimal_multiply", Notation::Infix(Operator::Multiply), typing, |args, ty| apply(Operator::Multiply, args, ty))
}

/// Floats are accepted because an operand that was planned as a decimal can become a float during type coercion.
fn resolve_fractional(types: &[DataType], result: fn(&DataType, &DataType) -> DataType) -> Option<(Vec<DataType>, DataType)> {
    let [left, right] = types else { return None };
    if greatest_kind(types)? == Kind::Float {
        return Some((vec![DataType::Float64; 2], DataType::Float64));
    }
    Some((vec![as_decimal(left), as_decimal(right)], result(left, right)))
}

fn resolve_mod(types: &[DataType], _: Option<i64>) -> Option<(Vec<DataType>, DataType)> {
    let [left, right] = types else { return None };
    match greatest_kind(types)? {
        Kind::Null | Kind::Integer => Some((vec![DataType::Int64; 2], DataType::Int64)),
        Kind::Decimal => Some((vec![as_decimal(left), as_decimal(right)], common_type(types)?)),
        Kind::Float => Some((vec![DataType::Float64; 2], DataType::Float64)),
    }
}

fn resolve_div(types: &[DataType], _: Option<i64>) -> Option<(Vec<DataType>, DataType)> {
    let [left, right] = types else { return None };
    let result = types::decimal_type(types::whole_digits(left) + scale(right), 0);
    (greatest_kind(types)? != Kind::Float).then(|| (vec![as_decimal(left), as_decimal(right)], result))
}

fn apply(op: Operator, args: &[ArrayRef], ty: &DataType) -> Result<ArrayRef> {
    match kind(ty) {
        Some(Kind::Decimal) => decimals(op, args, ty),
        Some(Kind::Float) => floats(op, args, ty),
        _ => integers(op, args, ty),
    }
}

fn failure(op: Operator, ty: &DataType, operands: [String; 2], is_divisor_zero: bool) -> DataFusionError {
    let [left, right] = operands;
    if is_divisor_zero && matches!(op, Operator::Divide | Operator::Modulo) {
        return sql_error!(DivisionByZero, "division by zero: {left} {op} {right}; write nullif(divisor, 0) to get null instead");
    }
    out_of_range(ty, format!("{left} {op} {right}"))
}

fn integers(op: Operator, args: &[ArrayRef], ty: &DataType) -> Result<ArrayRef> {
    let (left, right) = (strict_cast(&args[0], &DataType::Int64)?, strict_cast(&args[1], &DataType::Int64)?);
    let (left, right) = (left.as_primitive::<Int64Type>(), right.as_primitive::<Int64Type>());
    let range = integer_range(ty);
    let fits = |value: &i64| range.contains(value);
    let fail = |a: i64, b: i64| failure(op, ty, [a.to_string(), b.to_string()], b == 0);
    let result: ArrayRef = Arc::new(match op {
        Operator::Plus => try_zip(left, right, |a: i64, b: i64| a.checked_add(b).filter(fits), fail)?,
        Operator::Minus => try_zip(left, right, |a: i64, b: i64| a.checked_sub(b).filter(fits), fail)?,
        Operator::Multiply => try_zip(left, right, |a: i64, b: i64| a.checked_mul(b).filter(fits), fail)?,
        Operator::Divide => try_zip(left, right, |a: i64, b: i64| a.checked_div(b).filter(fits), fail)?,
        _ => try_zip(left, right, |a: i64, b: i64| (b != 0).then(|| a.wrapping_rem(b)), fail)?,
    });
    strict_cast(&result, ty)
}

fn floats(op: Operator, args: &[ArrayRef], ty: &DataType) -> Result<ArrayRef> {
    let (left, right) = (strict_cast(&args[0], &DataType::Float64)?, strict_cast(&args[1], &DataType::Float64)?);
    let (left, right) = (left.as_primitive::<Float64Type>(), right.as_primitive::<Float64Type>());
    let is_real = *ty == DataType::Float32;
    if !is_real && let Some(result) = ordinary_floats(op, left, right) {
        return Ok(Arc::new(result));
    }
    let check = |a: f64, b: f64, value: f64| {
        let value = if value.is_normal() { value } else { special_result(op, a, b, value)? };
        if is_real { float::to_real(value) } else { Some(value) }
    };
    let fail = |a: f64, b: f64| failure(op, ty, [float::to_text(a, is_real), float::to_text(b, is_real)], b == 0.0);
    let result: ArrayRef = Arc::new(match op {
        Operator::Plus => try_zip(left, right, |a: f64, b: f64| check(a, b, a + b), fail)?,
        Operator::Minus => try_zip(left, right, |a: f64, b: f64| check(a, b, a - b), fail)?,
        Operator::Multiply => try_zip(left, right, |a: f64, b: f64| check(a, b, a * b), fail)?,
        Operator::Divide => try_zip(left, right, |a: f64, b: f64| check(a, b, a / b), fail)?,
        _ => try_zip(left, right, |a: f64, b: f64| check(a, b, a % b), fail)?,
    });
    strict_cast(&result, ty)
}

/// The result in loops that are vectorized. `None` if a row, even a null, may need [`special_result`].
fn ordinary_floats(op: Operator, left: &Float64Array, right: &Float64Array) -> Option<Float64Array> {
    let pairs = || left.values().iter().zip(right.values().iter());
    let values: Vec<f64> = match op {
        Operator::Plus => pairs().map(|(a, b)| a + b).collect(),
        Operator::Minus => pairs().map(|(a, b)| a - b).collect(),
        Operator::Multiply => pairs().map(|(a, b)| a * b).collect(),
        Operator::Divide => pairs().map(|(a, b)| a / b).collect(),
        _ => return None,
    };
    let may_underflow = matches!(op, Operator::Multiply | Operator::Divide);
    let is_special = |a: f64, b: f64, value: f64| (value * 0.0 != 0.0) | (may_underflow & (value == 0.0) & (a != 0.0) & (b != 0.0));
    let special: u64 = pairs().zip(&values).map(|((a, b), value)| u64::from(is_special(*a, *b, *value))).sum();
    (special == 0).then(|| Float64Array::new(values.into(), NullBuffer::union(left.nulls(), right.nulls())))
}

/// Checks a result that is zero, subnormal, infinite or NaN. `None` for overflow, underflow and division by zero.
fn special_result(op: Operator, a: f64, b: f64, value: f64) -> Option<f64> {
    let divides_by_zero = matches!(op, Operator::Divide | Operator::Modulo) && b == 0.0 && !a.is_nan();
    let overflows = value.is_infinite() && a.is_finite() && b.is_finite();
    let underflows = matches!(op, Operator::Multiply | Operator::Divide) && value == 0.0 && a != 0.0 && b != 0.0 && b.is_finite();
    (!divides_by_zero && !overflows && !underflows).then_some(float::canonical(value))
}

fn decimal_operand(array: &ArrayRef) -> Result<(Decimal128Array, i32)> {
    let ty = as_decimal(array.data_type());
    Ok((strict_cast(array, &ty)?.as_primitive::<Decimal128Type>().clone(), scale(&ty)))
}

fn decimals(op: Operator, args: &[ArrayRef], ty: &DataType) -> Result<ArrayRef> {
    let ((left, left_scale), (right, right_scale)) = (decimal_operand(&args[0])?, decimal_operand(&args[1])?);
    let (fits, wide) = (decimal::within(ty), i256::from_i128);
    let fail = |a: i128, b: i128| failure(op, ty, [decimal::to_text(a, left_scale), decimal::to_text(b, right_scale)], b == 0);
    let result = match op {
        Operator::Multiply if scale(ty) == left_scale + right_scale => {
            try_zip(&left, &right, |a: i128, b: i128| multiply(a, b).filter(fits), fail)?
        }
        Operator::Multiply => {
            let unit = decimal::wide_power(left_scale + right_scale - scale(ty));
            try_zip(&left, &right, |a: i128, b: i128| decimal::divide_wide(wide(a).wrapping_mul(wide(b)), unit).filter(fits), fail)?
        }
        Operator::Divide => {
            let factor = decimal::wide_power(scale(ty) + right_scale - left_scale);
            try_zip(&left, &right, |a: i128, b: i128| decimal::divide_wide(wide(a).checked_mul(factor)?, wide(b)).filter(fits), fail)?
        }
        _ => {
            let factors = (decimal::power(scale(ty) - left_scale), decimal::power(scale(ty) - right_scale));
            try_zip(&left, &right, |a: i128, b: i128| aligned(op, (a, b), factors).filter(fits), fail)?
        }
    };
    Ok(Arc::new(result.with_data_type(ty.clone())))
}

/// A checked product. Most operands fit 64 bits, which needs no overflow check.
fn multiply(a: i128, b: i128) -> Option<i128> {
    match (i64::try_from(a), i64::try_from(b)) {
        (Ok(a), Ok(b)) => Some(i128::from(a) * i128::from(b)),
        _ => a.checked_mul(b),
    }
}

/// A sum, difference or remainder of two values, after `factors` have brought them to one scale.
fn aligned(op: Operator, (a, b): (i128, i128), factors: (i128, i128)) -> Option<i128> {
    if op == Operator::Modulo {
        let wide = |units: i128, factor: i128| i256::from_i128(units).wrapping_mul(i256::from_i128(factor));
        return wide(a, factors.0).checked_rem(wide(b, factors.1))?.to_i128();
    }
    let (a, b) = (multiply(a, factors.0)?, multiply(b, factors.1)?);
    if op == Operator::Plus { a.checked_add(b) } else { a.checked_sub(b) }
}

/// `div(a, b)`: the quotient, truncated toward zero.
fn truncated(args: &[ArrayRef], ty: &DataType) -> Result<ArrayRef> {
    let ((left, left_scale), (right, right_scale)) = (decimal_operand(&args[0])?, decimal_operand(&args[1])?);
    let wide = |units: i128, shift: i32| i256::from_i128(units).wrapping_mul(i256::from_i128(decimal::power(shift)));
    let fits = decimal::within(ty);
    let divide = |a: i128, b: i128| wide(a, right_scale).checked_div(wide(b, left_scale))?.to_i128().filter(fits);
    let fail =
        |a: i128, b: i128| failure(Operator::Divide, ty, [decimal::to_text(a, left_scale), decimal::to_text(b, right_scale)], b == 0);
    Ok(Arc::new(try_zip(&left, &right, divide, fail)?.with_data_type(ty.clone())))
}

fn negate(args: &[ArrayRef], ty: &DataType) -> Result<ArrayRef> {
    let result: ArrayRef = if ty.is_floating() {
        let values = strict_cast(&args[0], &DataType::Float64)?;
        let negated: Float64Array = values.as_primitive::<Float64Type>().unary(|value: f64| float::canonical(-value));
        Arc::new(negated)
    } else {
        let (values, range) = (strict_cast(&args[0], &DataType::Int64)?, integer_range(ty));
        let negated = |value: i64| value.checked_neg().filter(|n| range.contains(n)).ok_or_else(|| out_of_range(ty, format!("-({value})")));
        Arc::new(values.as_primitive::<Int64Type>().try_unary::<_, Int64Type, _>(negated)?)
    };
    strict_cast(&result, ty)
}
