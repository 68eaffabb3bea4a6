//! Assignment casts: a datum goes in, and a value of a column's type comes out. Numbers are rounded as in PostgreSQL.

use super::datum::{Datum, MICROS_PER_DAY};
use super::numeric;
use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive};
use common::schema::SqlType;
use common::time::Micros;
use common::value::text::shown;
use common::value::{Value, ValueType};
use common::{Reason, Result};
use datafusion::arrow::datatypes::{DataType, Field};
use query::client::{PgType, Scalar};
use sql_dialect::client::{SessionZone, jsonb_text, parse_time, parse_timestamp, time_text};

/// The value to store, or `None` for null.
pub(crate) fn assign(datum: Datum, ty: ValueType, zone: SessionZone) -> Result<Option<Value>> {
    Ok(Some(match (datum, ty) {
        (Datum::Null, _) => return Ok(None),
        (Datum::Text(text), ValueType::String) => Value::String(text),
        (Datum::Text(text), _) => match Datum::parse(ty.into(), &text, zone)? {
            Datum::Text(text) => Value::parse(ty, &text)?,
            typed => return assign(typed, ty, zone),
        },
        (Datum::Int(number), ValueType::Int64) => Value::Int64(number),
        (Datum::Float(number), ValueType::Float64) => Value::Float64(number),
        (Datum::Bool(flag), ValueType::Bool) => Value::Bool(flag),
        (Datum::Bytes(bytes), ValueType::Bytes) => Value::Bytes(bytes.into()),
        (Datum::Date(days), ValueType::Date) => Value::Date(days as i32),
        (Datum::Interval(span), ValueType::Interval) => {
            Value::Interval { months: span.months, days: span.days, micros: span.nanoseconds / 1000 }
        }
        (Datum::Array(elements), ValueType::List(element)) => {
            Value::List(ty, elements.into_iter().map(|datum| assign(datum, *element, zone)).collect::<Result<_>>()?)
        }
        (Datum::Numeric(number), ValueType::Decimal { scale, .. }) if let Some(value) = exact_decimal(&number, scale, ty) => value,
        (datum, _) => convert(&datum, ty, zone)?,
    }))
}

/// [`assign`] for a column that may have a SQL type.
pub(crate) fn assign_declared(datum: Datum, ty: ValueType, declared: Option<SqlType>, zone: SessionZone) -> Result<Option<Value>> {
    let Some(declared) = declared else { return assign(datum, ty, zone) };
    let unit = 10_i64.pow(6 - u32::from(declared.precision().unwrap_or(6)));
    let rounded = |micros: i64| micros.saturating_add(unit / 2).div_euclid(unit) * unit;
    // Only an instant changes with the zone.
    let datum = match (declared, datum) {
        (SqlType::Timestamp(_), Datum::Text(text)) => Datum::Instant(parse_timestamp(&text)?),
        (SqlType::Timestamp(_), Datum::Instant(at)) => Datum::Instant(zone.wall_clock(at)),
        (SqlType::Timestamp(_), local) => local.instant(SessionZone::UTC).map_or(local, Datum::Instant),
        (SqlType::Time(_), Datum::Instant(at)) => Datum::Time(zone.wall_clock(at).rem_euclid(MICROS_PER_DAY)),
        (SqlType::Time(_), Datum::WallClock(at)) => Datum::Time(at.rem_euclid(MICROS_PER_DAY)),
        (_, other) => other,
    };
    let Some(value) = assign(datum, ty, zone)? else { return Ok(None) };
    Ok(Some(match (declared, value) {
        (_, Value::Timestamp(at)) => Value::Timestamp(Micros(rounded(at.0))),
        (SqlType::Time(_), Value::String(text)) => Value::String(time_text(rounded(parse_time(&text)?))),
        (SqlType::Char(_), Value::String(text)) => Value::String(text.trim_end_matches(' ').to_owned()),
        (SqlType::Jsonb, Value::Json(text)) => Value::Json(jsonb_text(&text).unwrap_or(text)),
        // The shortest digits of the real, which readers of the stored double expect too.
        (SqlType::Real, Value::Float64(number)) if declared.wider_for(&Value::Float64(number)).is_none() => {
            Value::Float64(digits_of_real(number))
        }
        (_, other) => other,
    }))
}

fn digits_of_real(number: f64) -> f64 {
    (number as f32).to_string().parse().unwrap_or(number)
}

/// A `real` becomes a text or a decimal by its own digits, and not by those of the double that holds it.
pub(crate) fn keep_real_digits(datum: &mut Datum, from: &Field, to: PgType) {
    if let Datum::Float(number) = datum
        && *from.data_type() == DataType::Float32
        && to != Scalar::Float8.into()
    {
        *number = digits_of_real(*number);
    }
}

/// A number that fits a decimal type of this scale without rounding.
fn exact_decimal(number: &BigDecimal, scale: u8, ty: ValueType) -> Option<Value> {
    let (digits, places) = number.as_bigint_and_scale();
    let factor = 10_i128.checked_pow(u32::try_from(i64::from(scale) - places).ok()?)?;
    Value::from_slice(ty, &Value::decimal_cell(digits.to_i128()?.checked_mul(factor)?)).ok()
}

fn convert(datum: &Datum, ty: ValueType, zone: SessionZone) -> Result<Value> {
    let text = || datum.text(zone).unwrap_or_default();
    let is_number = matches!(datum, Datum::Int(_) | Datum::Float(_) | Datum::Numeric(_));
    match (ty, datum.instant(zone)) {
        (ValueType::String, _) => Ok(Value::String(text())),
        (ValueType::Timestamp, Some(at)) => Ok(Value::Timestamp(Micros(at))),
        (ValueType::Date, Some(at)) => Ok(Value::Date(zone.wall_clock(at).div_euclid(MICROS_PER_DAY) as i32)),
        (ValueType::Int64 | ValueType::Float64 | ValueType::Decimal { .. }, _) if is_number => {
            let out_of_range = || Reason::NumericValueOutOfRange.error(format!("{} is out of range for {ty}", shown(&text())));
            number(&text(), matches!(datum, Datum::Float(_)), ty).ok_or_else(out_of_range)
        }
        _ => Err(Reason::DatatypeMismatch.error(format!("{} is not of type {}: cast it", shown(&text()), PgType::from(ty)))),
    }
}

fn number(text: &str, is_float: bool, ty: ValueType) -> Option<Value> {
    let rounded = |scale: u8, mode| Some(numeric::parse(text)?.with_scale_round(scale.into(), mode));
    match ty {
        ValueType::Decimal { scale, .. } => Value::parse(ty, &rounded(scale, RoundingMode::HalfUp)?.to_plain_string()).ok(),
        ValueType::Int64 => rounded(0, if is_float { RoundingMode::HalfEven } else { RoundingMode::HalfUp })?.to_i64().map(Value::Int64),
        _ => sql_dialect::client::parse_float(text, false).map(Value::Float64),
    }
}

/// Refuses an expression whose type has no assignment cast to its column's. A plan does not always tell text from JSON or a UUID.
pub(crate) fn check_assignable(expression: &Field, column: &str, to: PgType) -> Result<()> {
    let class = |ty: PgType| match ty.scalar {
        Scalar::Int2 | Scalar::Int4 | Scalar::Int8 | Scalar::Float4 | Scalar::Float8 => Scalar::Numeric,
        Scalar::Date | Scalar::Timestamp => Scalar::Timestamptz,
        Scalar::Uuid | Scalar::Json | Scalar::Jsonb => Scalar::Text,
        other => other,
    };
    let from = PgType::of_field(expression);
    let is_alike = from.is_array == to.is_array && (from.is_array || class(from) == class(to));
    let is_time = to == Scalar::Time.into() && class(from) == Scalar::Timestamptz;
    if is_alike || is_time || to == Scalar::Text.into() || *expression.data_type() == DataType::Null {
        return Ok(());
    }
    Err(Reason::DatatypeMismatch.error(format!("column \"{column}\" is of type {to} but expression is of type {from}: cast it")))
}

/// Whether [`assign`] would drop digits of a number, or the time of a timestamp.
pub(crate) fn is_rounded(datum: &Datum, ty: ValueType, zone: SessionZone) -> bool {
    let scale = match ty {
        ValueType::Int64 => 0,
        ValueType::Decimal { scale, .. } => scale,
        ValueType::Date if !matches!(datum, Datum::Date(_)) => {
            return datum.instant(zone).is_some_and(|at| zone.wall_clock(at) % MICROS_PER_DAY != 0);
        }
        _ => return false,
    };
    datum.text(zone).and_then(|text| numeric::parse(text.trim())).is_some_and(|number| number.with_scale(scale.into()) != number)
}
