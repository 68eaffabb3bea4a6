//! Math functions with PostgreSQL's domain and range errors. All but `width_bucket` compute in double precision.

use super::float;
use super::function::{Function, out_of_range, strict_cast, try_zip};
use super::types::{Kind, common_type, greatest_kind, kind};
use crate::error::into_datafusion;
use common::Reason;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int32Array};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int64Type, i256};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::ScalarUDF;
use std::sync::Arc;

/// The reason and the message of a failure.
type Cause = (Reason, &'static str);
type Checked<T> = std::result::Result<T, Cause>;
type Unary = fn(f64) -> Checked<f64>;

const OUT_OF_DOMAIN: Cause = (Reason::NumericValueOutOfRange, "input is out of range");
const OVERFLOW: Cause = (Reason::NumericValueOutOfRange, "value out of range: overflow");
const UNDERFLOW: Cause = (Reason::NumericValueOutOfRange, "value out of range: underflow");
const EQUAL_BOUNDS: Cause = (Reason::InvalidArgumentForWidthBucketFunction, "lower bound cannot equal upper bound");

const UNARY: [(&str, Unary); 24] = [
    ("sqrt", |x| {
        if x < 0.0 { Err((Reason::InvalidArgumentForPowerFunction, "cannot take square root of a negative number")) } else { Ok(x.sqrt()) }
    }),
    ("exp", |x| in_range(x.exp(), x.is_finite())),
    ("ln", |x| positive(x).map(f64::ln)),
    ("log10", |x| positive(x).map(f64::log10)),
    ("log2", |x| positive(x).map(f64::log2)),
    ("sin", |x| defined(x, x.sin())),
    ("cos", |x| defined(x, x.cos())),
    ("tan", |x| defined(x, x.tan())),
    ("sind", |x| defined(x, sine_and_cosine(x).0)),
    ("cosd", |x| defined(x, sine_and_cosine(x).1)),
    ("tand", |x| defined(x, tangent(x))),
    ("asin", |x| defined(x, x.asin())),
    ("acos", |x| defined(x, x.acos())),
    ("acosh", |x| defined(x, x.acosh())),
    ("atanh", |x| defined(x, x.atanh())),
    ("atan", |x| Ok(x.atan())),
    ("asinh", |x| Ok(x.asinh())),
    ("sinh", |x| Ok(x.sinh())),
    ("cosh", |x| Ok(x.cosh())),
    ("tanh", |x| Ok(x.tanh())),
    ("cbrt", |x| Ok(x.cbrt())),
    ("cot", |x| Ok(1.0 / x.tan())),
    ("degrees", |x| in_range(x / RADIANS_PER_DEGREE, x.is_finite() && x != 0.0)),
    ("radians", |x| in_range(x * RADIANS_PER_DEGREE, x.is_finite() && x != 0.0)),
];
const RADIANS_PER_DEGREE: f64 = std::f64::consts::PI / 180.0;

/// The functions whose last argument has a restricted domain.
pub(super) const PARTIAL_FUNCTIONS: [&str; 9] = ["sqrt", "ln", "log", "log10", "log2", "asin", "acos", "acosh", "atanh"];

pub(super) fn functions() -> Vec<ScalarUDF> {
    let mut functions = vec![
        Function::named("power", |types, _| doubles(types, 2), |args, _| binary("power", power, args)),
        Function::named("atan2", |types, _| doubles(types, 2), |args, _| binary("atan2", |y, x| Ok(y.atan2(x)), args)),
        Function::named("log", |types, _| doubles(types, 1).or_else(|| doubles(types, 2)), |args, _| log(args)),
        Function::named("width_bucket", resolve_bucket, |args, _| width_bucket(args)),
    ];
    for (name, op) in UNARY {
        functions.push(Function::named(name, |types, _| doubles(types, 1), move |args, _| unary(name, op, args)));
    }
    functions
}

fn doubles(types: &[DataType], count: usize) -> Option<(Vec<DataType>, DataType)> {
    (types.len() == count && greatest_kind(types).is_some()).then(|| (vec![DataType::Float64; count], DataType::Float64))
}

fn failure(name: &str, args: &[f64], (reason, text): Cause) -> DataFusionError {
    let args: Vec<String> = args.iter().map(|arg| float::to_text(*arg, false)).collect();
    into_datafusion(reason.error(format!("{name}({}): {text}", args.join(", "))))
}

fn unary(name: &str, op: Unary, args: &[ArrayRef]) -> Result<ArrayRef> {
    let values = strict_cast(&args[0], &DataType::Float64)?;
    let checked = |x: f64| op(x).map(float::canonical).map_err(|reason| failure(name, &[x], reason));
    Ok(Arc::new(values.as_primitive::<Float64Type>().try_unary::<_, Float64Type, _>(checked)?))
}

fn binary(name: &str, op: fn(f64, f64) -> Checked<f64>, args: &[ArrayRef]) -> Result<ArrayRef> {
    let (left, right) = (strict_cast(&args[0], &DataType::Float64)?, strict_cast(&args[1], &DataType::Float64)?);
    let checked = |a: f64, b: f64| op(a, b).ok().map(float::canonical);
    let fail = |a: f64, b: f64| failure(name, &[a, b], op(a, b).err().unwrap_or(OUT_OF_DOMAIN));
    Ok(Arc::new(try_zip(left.as_primitive::<Float64Type>(), right.as_primitive::<Float64Type>(), checked, fail)?))
}

/// The sine and the cosine of an angle in degrees. They are exact where they are 0, 0.5 or 1.
fn sine_and_cosine(degrees: f64) -> (f64, f64) {
    let (mut angle, mut sine_sign, mut cosine_sign) = (degrees % 360.0, 1.0, 1.0);
    if angle < 0.0 {
        (angle, sine_sign) = (-angle, -1.0);
    }
    if angle > 180.0 {
        (angle, sine_sign) = (360.0 - angle, -sine_sign);
    }
    if angle > 90.0 {
        (angle, cosine_sign) = (180.0 - angle, -1.0);
    }
    let sine_to_30 = |x: f64| (x * RADIANS_PER_DEGREE).sin() / (30.0 * RADIANS_PER_DEGREE).sin() / 2.0;
    let cosine_to_60 = |x: f64| 1.0 - (1.0 - (x * RADIANS_PER_DEGREE).cos()) / (1.0 - (60.0 * RADIANS_PER_DEGREE).cos()) / 2.0;
    let sine = if angle <= 30.0 { sine_to_30(angle) } else { cosine_to_60(90.0 - angle) };
    let cosine = if angle <= 60.0 { cosine_to_60(angle) } else { sine_to_30(90.0 - angle) };
    (sine_sign * sine, cosine_sign * cosine)
}

fn tangent(degrees: f64) -> f64 {
    let (sine, cosine) = sine_and_cosine(degrees);
    // The sum turns -0 into 0.
    sine / cosine + 0.0
}

fn positive(x: f64) -> Checked<f64> {
    if x == 0.0 {
        return Err((Reason::InvalidArgumentForLogarithm, "cannot take logarithm of zero"));
    }
    if x < 0.0 { Err((Reason::InvalidArgumentForLogarithm, "cannot take logarithm of a negative number")) } else { Ok(x) }
}

fn defined(x: f64, result: f64) -> Checked<f64> {
    if result.is_nan() && !x.is_nan() { Err(OUT_OF_DOMAIN) } else { Ok(result) }
}

/// `is_regular` says that the exact result is neither zero nor infinite.
fn in_range(result: f64, is_regular: bool) -> Checked<f64> {
    if is_regular && result.is_infinite() {
        return Err(OVERFLOW);
    }
    if is_regular && result == 0.0 { Err(UNDERFLOW) } else { Ok(result) }
}

fn power(base: f64, exponent: f64) -> Checked<f64> {
    if base == 0.0 && exponent < 0.0 {
        return Err((Reason::InvalidArgumentForPowerFunction, "zero raised to a negative power is undefined"));
    }
    if base < 0.0 && !exponent.is_nan() && exponent.floor() != exponent {
        return Err((Reason::InvalidArgumentForPowerFunction, "a negative number raised to a non-integer power yields a complex result"));
    }
    in_range(base.powf(exponent), base.is_finite() && exponent.is_finite() && base != 0.0)
}

fn log(args: &[ArrayRef]) -> Result<ArrayRef> {
    if args.len() == 1 { unary("log", |x| positive(x).map(f64::log10), args) } else { binary("log", logarithm, args) }
}

fn logarithm(base: f64, x: f64) -> Checked<f64> {
    let result = positive(x)?.ln() / positive(base)?.ln();
    if base == 1.0 {
        return Err((Reason::DivisionByZero, "division by zero"));
    }
    // The quotient of two rounded logarithms can miss an exact power: it gives 2.9999999999999996 for log(10, 1000).
    Ok(if base.powf(result.round()) == x { result.round() } else { result })
}

fn resolve_bucket(types: &[DataType], _: Option<i64>) -> Option<(Vec<DataType>, DataType)> {
    let [_, _, _, count] = types else { return None };
    let operand = if greatest_kind(&types[..3])? == Kind::Decimal { common_type(&types[..3])? } else { DataType::Float64 };
    (kind(count)? <= Kind::Integer).then(|| (vec![operand.clone(), operand.clone(), operand, DataType::Int64], DataType::Int32))
}

/// `width_bucket(value, low, high, count)`: the number of the equal-width bucket of a value, with 0 and `count + 1` outside the bounds.
fn width_bucket(args: &[ArrayRef]) -> Result<ArrayRef> {
    let counts = args[3].as_primitive::<Int64Type>();
    let mut buckets: Vec<Option<i32>> = Vec::with_capacity(counts.len());
    for row in 0..counts.len() {
        if args.iter().any(|arg| arg.is_null(row)) {
            buckets.push(None);
            continue;
        }
        let bucket = match counts.value(row) {
            ..=0 => Err((Reason::InvalidArgumentForWidthBucketFunction, "count must be greater than zero")),
            count if *args[0].data_type() == DataType::Float64 => {
                float_bucket([0, 1, 2].map(|at: usize| args[at].as_primitive::<Float64Type>().value(row)), count)
            }
            count => decimal_bucket([0, 1, 2].map(|at: usize| args[at].as_primitive::<Decimal128Type>().value(row)), count),
        };
        let bucket = bucket.map_err(|(reason, text)| into_datafusion(reason.error(format!("width_bucket: {text}"))))?;
        buckets.push(Some(i32::try_from(bucket).map_err(|_| out_of_range(&DataType::Int32, format!("bucket {bucket}")))?));
    }
    Ok(Arc::new(Int32Array::from(buckets)))
}

/// The bucket of a value that is outside the bounds, which may be in descending order.
fn outer_bucket<T: PartialOrd>([value, low, high]: [T; 3], count: i64) -> Checked<Option<i64>> {
    if low == high {
        return Err(EQUAL_BOUNDS);
    }
    let (is_before, is_after) = if low < high { (value < low, value >= high) } else { (value > low, value <= high) };
    Ok(if is_before { Some(0) } else { is_after.then_some(count.saturating_add(1)) })
}

fn float_bucket(operands: [f64; 3], count: i64) -> Checked<i64> {
    let [value, low, high] = operands;
    if value.is_nan() || !low.is_finite() || !high.is_finite() {
        return Err((Reason::InvalidArgumentForWidthBucketFunction, "the operand cannot be NaN, and the bounds must be finite"));
    }
    if let Some(bucket) = outer_bucket(operands, count)? {
        return Ok(bucket);
    }
    let position = count as f64 * (value - low) / (high - low);
    if position.is_finite() && (high - low).is_finite() { Ok((position + 1.0) as i64) } else { Err(OVERFLOW) }
}

fn decimal_bucket(operands: [i128; 3], count: i64) -> Checked<i64> {
    if let Some(bucket) = outer_bucket(operands, count)? {
        return Ok(bucket);
    }
    let [value, low, high] = operands.map(i256::from_i128);
    let position = value.wrapping_sub(low).wrapping_mul(i256::from_i128(i128::from(count))).wrapping_div(high.wrapping_sub(low));
    position.to_i128().and_then(|position| i64::try_from(position + 1).ok()).ok_or(OVERFLOW)
}
