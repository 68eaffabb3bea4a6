//! PostgreSQL's types and their text output, as Stele's types and cells.

use chrono::{NaiveDate, NaiveTime};
use common::time::Micros;
use common::value::{MAX_NESTED_VALUES, Value, ValueType, pg_array};
use connector_api::{Datum, Row};
use tokio_postgres::types::Type;

/// The settings that fix the text of values, and that lift the time limits of the role or the server.
///
/// With `row_security` off, a policy is an error and hides no rows. Stele's own commits wait for no standby.
pub(super) const SESSION_SETTINGS: &str = "set datestyle = 'ISO, YMD'; set timezone = 'UTC'; set intervalstyle = iso_8601; \
    set extra_float_digits = 3; set bytea_output = hex; set lc_monetary = 'C'; set row_security = off; set synchronous_commit = local; \
    set statement_timeout = 0; set lock_timeout = 0; set idle_in_transaction_session_timeout = 0; \
    select set_config(name, '0', false) from unnest(array['idle_session_timeout', 'transaction_timeout']) as name \
    where current_setting(name, true) is not null";

/// What is left of a column's type without domains, and without one level of arrays.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BaseType {
    pub oid: u32,
    pub modifier: i32,
    pub is_array: bool,
    pub is_enum: bool,
}

impl BaseType {
    pub fn value_type(self) -> ValueType {
        let scalar = scalar_type(self.oid, self.modifier);
        if self.is_array { ValueType::list(scalar).unwrap_or(ValueType::String) } else { scalar }
    }
}

/// The type that holds all ordinary values of a base type.
fn scalar_type(oid: u32, modifier: i32) -> ValueType {
    match Type::from_oid(oid).unwrap_or(Type::TEXT) {
        Type::INT2 | Type::INT4 | Type::INT8 | Type::OID => ValueType::Int64,
        Type::FLOAT4 | Type::FLOAT8 => ValueType::Float64,
        Type::NUMERIC => decimal_type(modifier).unwrap_or(ValueType::String),
        Type::BOOL => ValueType::Bool,
        Type::TIMESTAMP | Type::TIMESTAMPTZ => ValueType::Timestamp,
        Type::DATE => ValueType::Date,
        Type::INTERVAL => ValueType::Interval,
        Type::BYTEA => ValueType::Bytes,
        Type::JSON | Type::JSONB => ValueType::Json,
        Type::UUID => ValueType::Uuid,
        _ => ValueType::String,
    }
}

/// The modifier is `(precision << 16 | scale) + 4`, or -1.
fn decimal_type(modifier: i32) -> Option<ValueType> {
    let [0, precision, 0, scale] = modifier.checked_sub(4)?.to_be_bytes() else { return None };
    ValueType::decimal(precision, scale).ok()
}

/// Appends a value. One that does not fit `ty`, such as `infinity`, stays text.
pub(super) fn push(row: &mut Row, ty: ValueType, text: &str) {
    if matches!(ty, ValueType::String | ValueType::Json) {
        return row.push(Datum::Cell(text.as_bytes()));
    }
    match parse(ty, text) {
        Some(Value::Int64(number) | Value::Timestamp(Micros(number))) => row.push_i64(number),
        Some(value) => row.push_value(&value),
        None => row.push(Datum::Text(text)),
    }
}

/// Appends a value that is not text in the database's encoding, as a cell that the runtime refuses.
pub(super) fn push_invalid(row: &mut Row, ty: ValueType, bytes: &[u8]) {
    let is_refused = matches!(ty, ValueType::String | ValueType::Json) && str::from_utf8(bytes).is_err();
    row.push(Datum::Cell(if is_refused { bytes } else { &[0xff] }));
}

fn parse(ty: ValueType, text: &str) -> Option<Value> {
    Some(match ty {
        ValueType::Int64 => Value::Int64(text.parse().ok()?),
        ValueType::Bool => Value::Bool(text == "t"),
        ValueType::Bytes => Value::Bytes(hex::decode(text.strip_prefix("\\x")?).ok()?.into()),
        ValueType::Date => Value::Date(date(text)?.signed_duration_since(NaiveDate::default()).num_days().try_into().ok()?),
        ValueType::Timestamp => Value::Timestamp(Micros(date(text)?.and_time(time_of_day(text)?).and_utc().timestamp_micros())),
        ValueType::List(element) => Value::List(ty, elements(*element, text)?),
        _ => Value::parse(ty, text).ok()?,
    })
}

/// The date of `YEAR-MM-DD[ HH:MM:SS[.FRACTION][+00]][ BC]`.
fn date(text: &str) -> Option<NaiveDate> {
    let (year, rest) = text.split_once('-')?;
    let year: i32 = year.parse().ok()?;
    NaiveDate::from_ymd_opt(if text.ends_with(" BC") { 1 - year } else { year }, two_digits(rest, 0)?, two_digits(rest, 3)?)
}

fn time_of_day(text: &str) -> Option<NaiveTime> {
    let time = text.split(' ').nth(1)?;
    let micros = match time.strip_suffix("+00").unwrap_or(time).get(8..)? {
        "" => 0,
        fraction => 10_u32.pow(7_usize.checked_sub(fraction.len())? as u32) * fraction.strip_prefix('.')?.parse::<u32>().ok()?,
    };
    NaiveTime::from_hms_micro_opt(two_digits(time, 0)?, two_digits(time, 3)?, two_digits(time, 6)?, micros)
}

fn two_digits(text: &str, at: usize) -> Option<u32> {
    text.get(at..at + 2)?.parse().ok()
}

/// `None` for an array with several dimensions or explicit bounds, which a list would lose.
fn elements(ty: ValueType, text: &str) -> Option<Vec<Option<Value>>> {
    let element = |text: Option<String>| text.map_or(Some(None), |text| parse(ty, &text).map(Some));
    pg_array::split(text, MAX_NESTED_VALUES)?.into_iter().map(element).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_keep_their_era_and_fraction() {
        for (text, micros) in [
            ("1970-01-01 00:00:01.05+00", 1_050_000),
            ("1969-12-31 23:59:59.999999", -1),
            ("0001-12-31 00:00:00+00 BC", -62_135_683_200_000_000),
            ("10000-01-01 00:00:00", 253_402_300_800_000_000),
        ] {
            assert_eq!(parse(ValueType::Timestamp, text), Some(Value::Timestamp(Micros(micros))), "{text}");
        }
        for text in ["infinity", "-infinity", "2026-01-01 00:00:00+02"] {
            assert_eq!(parse(ValueType::Timestamp, text), None, "{text}");
        }
    }
}
