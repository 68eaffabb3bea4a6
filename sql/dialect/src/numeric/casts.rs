//! Casts between numbers and text, where Arrow's differ from PostgreSQL's in rounding, syntax or range checks.

use super::decimal::{self, Digits};
use super::float;
use super::function::{Function, Notation, Typing, out_of_range, strict_cast};
use super::types::{Kind, UNCONSTRAINED, as_decimal, integer_range, is_decimal, is_text, kind, scale, sql_name};
use crate::error::sql_error;
use datafusion::arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray, PrimitiveBuilder, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Float32Type, Float64Type, Int64Type};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::ScalarUDF;
use std::sync::Arc;

/// The function that `::numeric` without a precision is rewritten to.
pub(super) const TO_NUMERIC: &str = "numeric";
/// The start of the name of the functions that cast text to a number.
pub(super) const PARSE_NUMBER: &str = "parse_number";

/// The replacement of a cast, or `None` if Arrow's cast is right. With `is_try`, a value that fails becomes null.
pub(super) fn checked(from: &DataType, to: &DataType, is_try: bool) -> Option<Function> {
    let to_number = to.is_signed_integer() || kind(to) > Some(Kind::Integer);
    let differs = match kind(from) {
        Some(Kind::Float) => is_text(to) || (to_number && *to != DataType::Float64 && to != from),
        // DataFusion would drop the cast from a comparison, and with it the nulls for values that are out of range.
        Some(Kind::Integer | Kind::Decimal) if is_try => to_number && to != from,
        // A widening cast stays, so that DataFusion can move it from a column to the literal of a comparison.
        Some(Kind::Decimal) => to_number && !(is_decimal(to) && scale(to) >= scale(from)),
        _ => is_text(from) && to_number,
    };
    differs.then(|| conversion(to, is_try, is_text(from)))
}

/// Every function that [`checked`] can return for this target.
pub(super) fn all_to(to: &DataType) -> [Function; 3] {
    [conversion(to, true, false), conversion(to, false, true), conversion(to, false, false)]
}

fn conversion(to: &DataType, is_try: bool, from_text: bool) -> Function {
    let (name, notation) = match (is_try, from_text) {
        (true, _) => ("checked_try_cast", Notation::TryCast),
        (false, true) => (PARSE_NUMBER, Notation::Cast),
        (false, false) => ("checked_cast", Notation::Cast),
    };
    Function::new(name, notation, Typing::Fixed(to.clone()), move |args, ty| convert(&args[0], ty, is_try))
}

/// `numeric(x)`: integers and decimals keep their scale.
pub(super) fn to_numeric() -> ScalarUDF {
    Function::named(TO_NUMERIC, resolve_numeric, |args, ty| convert(&args[0], ty, false))
}

fn resolve_numeric(types: &[DataType], _: Option<i64>) -> Option<(Vec<DataType>, DataType)> {
    let [ty] = types else { return None };
    match kind(ty) {
        Some(Kind::Null | Kind::Integer | Kind::Decimal) => Some((vec![as_decimal(ty)], as_decimal(ty))),
        Some(Kind::Float) => Some((vec![ty.clone()], UNCONSTRAINED)),
        None => is_text(ty).then(|| (vec![ty.clone()], UNCONSTRAINED)),
    }
}

fn convert(array: &ArrayRef, to: &DataType, is_try: bool) -> Result<ArrayRef> {
    match array.data_type() {
        from if from == to => Ok(Arc::clone(array)),
        DataType::Float64 => build(array.as_primitive::<Float64Type>().iter().map(|value| value.map(Source::Double)), to, is_try),
        DataType::Float32 => build(array.as_primitive::<Float32Type>().iter().map(|value| value.map(Source::Real)), to, is_try),
        from if is_decimal(from) => {
            let scale = scale(from);
            build(array.as_primitive::<Decimal128Type>().iter().map(|units| units.map(|units| Source::Decimal(units, scale))), to, is_try)
        }
        from if is_text(from) => {
            let texts = strict_cast(array, &DataType::Utf8)?;
            build(texts.as_string::<i32>().iter().map(|text| text.map(Source::Text)), to, is_try)
        }
        _ if is_try => Ok(cast(array, to)?),
        _ => strict_cast(array, to),
    }
}

fn build<'a>(values: impl Iterator<Item = Option<Source<'a>>>, to: &DataType, is_try: bool) -> Result<ArrayRef> {
    let result: ArrayRef = match kind(to) {
        Some(Kind::Integer) => {
            let range = integer_range(to);
            Arc::new(collect::<Int64Type>(values, to, is_try, |value| value.integer().filter(|n| range.contains(n)))?)
        }
        Some(Kind::Decimal) => {
            let (scale, fits) = (scale(to), decimal::within(to));
            Arc::new(collect::<Decimal128Type>(values, to, is_try, |value| value.units(scale).filter(fits))?.with_data_type(to.clone()))
        }
        Some(Kind::Float) => {
            let is_real = *to == DataType::Float32;
            Arc::new(collect::<Float64Type>(values, to, is_try, |value| value.float(is_real))?)
        }
        _ => Arc::new(values.map(|value| value.map(Source::text)).collect::<StringArray>()),
    };
    strict_cast(&result, to)
}

fn collect<'a, T: ArrowPrimitiveType>(
    values: impl Iterator<Item = Option<Source<'a>>>,
    to: &DataType,
    is_try: bool,
    convert: impl Fn(Source<'a>) -> Option<T::Native>,
) -> Result<PrimitiveArray<T>> {
    let mut builder = PrimitiveBuilder::<T>::with_capacity(values.size_hint().0);
    for value in values {
        match (value, value.and_then(&convert)) {
            (Some(value), None) if !is_try => return Err(value.failure(to)),
            (_, converted) => builder.append_option(converted),
        }
    }
    Ok(builder.finish())
}

/// A value to be cast. Each conversion returns `None` if it is invalid or out of range.
#[derive(Clone, Copy)]
enum Source<'a> {
    Double(f64),
    Real(f32),
    /// Units and scale.
    Decimal(i128, i32),
    Text(&'a str),
}

impl Source<'_> {
    fn integer(self) -> Option<i64> {
        match self {
            Self::Double(value) => {
                let (rounded, limit) = (value.round_ties_even(), -(i64::MIN as f64));
                (-limit..limit).contains(&rounded).then_some(rounded as i64)
            }
            Self::Real(value) => Self::Double(f64::from(value)).integer(),
            Self::Decimal(units, scale) => i64::try_from(decimal::rescale(units, scale, 0)?).ok(),
            Self::Text(text) => text.trim_ascii().parse().ok(),
        }
    }

    /// As in PostgreSQL, a double has 15 significant digits and a real has 6.
    fn units(self, to_scale: i32) -> Option<i128> {
        match self {
            Self::Double(value) => Digits::parse(&format!("{value:.14e}"))?.units(to_scale),
            Self::Real(value) => Digits::parse(&format!("{value:.5e}"))?.units(to_scale),
            Self::Decimal(units, scale) => decimal::rescale(units, scale, to_scale),
            Self::Text(text) => Digits::parse(text)?.units(to_scale),
        }
    }

    fn float(self, is_real: bool) -> Option<f64> {
        let value = match self {
            Self::Double(value) => value,
            Self::Real(value) => f64::from(value),
            Self::Decimal(units, scale) => decimal::to_float(units, scale),
            Self::Text(text) => float::parse(text, is_real)?,
        };
        if is_real { float::to_real(value) } else { Some(value) }
    }

    fn text(self) -> String {
        match self {
            Self::Double(value) => float::to_text(value, false),
            Self::Real(value) => float::to_text(f64::from(value), true),
            Self::Decimal(units, scale) => decimal::to_text(units, scale),
            Self::Text(text) => text.to_owned(),
        }
    }

    fn failure(self, to: &DataType) -> DataFusionError {
        match self {
            Self::Text(text) if to.is_decimal() && float::parse(text, false).is_some_and(|x| !x.is_finite()) => {
                sql_error!(FeatureNotSupported, "a numeric cannot be NaN or infinite: use double precision, or try_cast to get null")
            }
            Self::Text(text) if Digits::parse(text).is_none() || (to.is_integer() && text.contains(['.', 'e', 'E'])) => {
                let shown: String = text.chars().take(SHOWN_CHARS).collect();
                sql_error!(
                    InvalidTextRepresentation,
                    "invalid input syntax for type {}: '{shown}'; use try_cast to get null instead",
                    sql_name(to)
                )
            }
            _ => out_of_range(to, self.text().chars().take(SHOWN_CHARS).collect::<String>()),
        }
    }
}

/// The most characters of a value that an error message repeats.
const SHOWN_CHARS: usize = 100;
