//! Decoding of parameters and `COPY` fields, with the binary format.

use super::numeric;
use super::oid::type_of;
use crate::error::{PgError, Result};
use crate::limits::MAX_VALUES;
use bytes::Buf;
use common::Reason;
use common::value::Value;
use datafusion::arrow::datatypes::IntervalMonthDayNano;
use postgres_protocol::types as codec;
use query::client::{PgType, Scalar};
use sql_dialect::client::SessionZone;
use sql_dml::values::{Datum, MICROS_PER_DAY};
use std::ops::RangeInclusive;

/// The binary format counts from 2000-01-01.
pub(super) const EPOCH_DAYS: i64 = 10_957;
pub(super) const EPOCH_MICROS: i64 = EPOCH_DAYS * MICROS_PER_DAY;
/// The first byte of a binary `jsonb`.
pub(super) const JSONB_VERSION: u8 = 1;
/// The years 1 to 9999, in days from 1970.
const DAYS: RangeInclusive<i64> = -719_162..=2_932_896;

/// Decodes a value in either format. `None` is null.
pub(crate) fn decode(ty: PgType, bytes: Option<&[u8]>, is_binary: bool, zone: SessionZone) -> Result<Datum> {
    let Some(bytes) = bytes else { return Ok(Datum::Null) };
    if !is_binary || ty == Scalar::Text.into() {
        let invalid = || PgError::new(Reason::CharacterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\"");
        return Ok(Datum::parse(ty, utf8(bytes).ok_or_else(invalid)?, zone)?);
    }
    let decoded = if ty.is_array { array(ty.scalar, bytes) } else { scalar(ty.scalar, bytes) };
    decoded.ok_or_else(|| PgError::new(Reason::InvalidBinaryRepresentation, format!("the binary {ty} is invalid or out of range")))
}

/// A field of `COPY`. Its client has the binary format of the column's SQL type, or that of the stored type `ty`.
pub(crate) fn decode_field(ty: PgType, bytes: Option<&[u8]>, is_binary: bool, zone: SessionZone) -> Result<Datum> {
    // An array names the type of its elements.
    let element =
        bytes.filter(|_| is_binary && ty.is_array).and_then(|bytes| Some(type_of(bytes.get(8..)?.try_get_u32().ok()?).ok()??.scalar));
    let scalar = match (ty.scalar, bytes.filter(|_| is_binary && !ty.is_array)) {
        (Scalar::Int8, Some([_, _])) => Scalar::Int2,
        (Scalar::Int8, Some([_, _, _, _])) => Scalar::Int4,
        (Scalar::Float8, Some([_, _, _, _])) => Scalar::Float4,
        (Scalar::Jsonb, Some([first, ..])) if *first != JSONB_VERSION => Scalar::Json,
        (stored, _) => match (stored, element) {
            (Scalar::Int8, Some(sent @ (Scalar::Int2 | Scalar::Int4))) | (Scalar::Float8, Some(sent @ Scalar::Float4)) => sent,
            _ => stored,
        },
    };
    decode(PgType { scalar, ..ty }, bytes, is_binary, zone)
}

fn utf8(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|_| !bytes.contains(&0))
}

fn scalar(ty: Scalar, mut bytes: &[u8]) -> Option<Datum> {
    let timestamp =
        |bytes| codec::timestamp_from_sql(bytes).ok()?.checked_add(EPOCH_MICROS).filter(|at| DAYS.contains(&at.div_euclid(MICROS_PER_DAY)));
    Some(match ty {
        Scalar::Bool => Datum::Bool(codec::bool_from_sql(bytes).ok()?),
        Scalar::Int2 => Datum::Int(codec::int2_from_sql(bytes).ok()?.into()),
        Scalar::Int4 => Datum::Int(codec::int4_from_sql(bytes).ok()?.into()),
        Scalar::Int8 => Datum::Int(codec::int8_from_sql(bytes).ok()?),
        Scalar::Float4 => Datum::Float(codec::float4_from_sql(bytes).ok()?.into()),
        Scalar::Float8 => Datum::Float(codec::float8_from_sql(bytes).ok()?),
        Scalar::Numeric => Datum::Numeric(numeric::decode(bytes)?),
        Scalar::Text | Scalar::Json => Datum::parse(ty.into(), utf8(bytes)?, SessionZone::UTC).ok()?,
        Scalar::Jsonb => scalar(Scalar::Json, bytes.strip_prefix(&[JSONB_VERSION])?)?,
        Scalar::Bytea => Datum::Bytes(bytes.to_vec()),
        Scalar::Uuid => Datum::Text(Value::Uuid(codec::uuid_from_sql(bytes).ok()?).to_text()),
        Scalar::Date => Datum::Date(Some(i64::from(codec::date_from_sql(bytes).ok()?) + EPOCH_DAYS).filter(|day| DAYS.contains(day))?),
        Scalar::Time => Datum::Time(codec::time_from_sql(bytes).ok().filter(|time| (0..MICROS_PER_DAY).contains(time))?),
        Scalar::Timestamp => Datum::WallClock(timestamp(bytes)?),
        Scalar::Timestamptz => Datum::Instant(timestamp(bytes)?),
        Scalar::Interval => {
            let (micros, days, months) = (bytes.try_get_i64().ok()?, bytes.try_get_i32().ok()?, codec::int4_from_sql(bytes).ok()?);
            Datum::Interval(IntervalMonthDayNano::new(months, days, micros.checked_mul(1000)?))
        }
    })
}

fn array(ty: Scalar, mut bytes: &[u8]) -> Option<Datum> {
    let (dimensions, _has_nulls, oid) = (bytes.try_get_u32().ok()?, bytes.try_get_u32().ok()?, bytes.try_get_u32().ok()?);
    let (count, _lower_bound) = if dimensions == 0 { (0, 1) } else { (bytes.try_get_u32().ok()? as usize, bytes.try_get_i32().ok()?) };
    if dimensions > 1 || count > MAX_VALUES || (count > 0 && type_of(oid).ok()?? != ty.into()) {
        return None;
    }
    let element = |_| match bytes.try_get_i32().ok()? {
        -1 => Some(Datum::Null),
        length => scalar(ty, bytes.split_off(..usize::try_from(length).ok()?)?),
    };
    let elements = (0..count).map(element).collect::<Option<_>>()?;
    bytes.is_empty().then_some(Datum::Array(elements))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(ty: PgType, digits: &str) -> Option<String> {
        decode(ty, Some(&hex::decode(digits).unwrap()), true, SessionZone::UTC).ok()?.text(SessionZone::UTC)
    }

    #[test]
    fn a_binary_value_needs_exactly_its_bytes() {
        for (ty, digits, expected) in [
            (Scalar::Int2.into(), "fffe", "-2"),
            (Scalar::Float4.into(), "3fc00000", "1.5"),
            (Scalar::Numeric.into(), "0002000040000002000c0d48", "-12.34"),
            (Scalar::Date.into(), "ffffffff", "1999-12-31"),
            (Scalar::Timestamptz.into(), "00000000000f4240", "2000-01-01 00:00:01+00"),
            (Scalar::Interval.into(), "00000000000f42400000000200000003", "3 mons 2 days 00:00:01"),
            (Scalar::Jsonb.into(), "017b7d", "{}"),
            (PgType { is_array: true, ..Scalar::Int2.into() }, "0000000100000001000000150000000200000001000000020007ffffffff", "{7,NULL}"),
        ] {
            assert_eq!(text(ty, digits).as_deref(), Some(expected));
            assert_eq!(text(ty, &format!("{digits}00")), None, "{ty}");
            assert!((0..digits.len()).step_by(2).all(|cut| text(ty, &digits[..cut]).is_none()), "{ty}");
        }
    }

    #[test]
    fn values_that_no_column_holds_are_refused() {
        for (ty, digits) in
            [(Scalar::Timestamp, "7fffffffffffffff"), (Scalar::Numeric, "00000000c0000000"), (Scalar::Text, "ff"), (Scalar::Text, "6100")]
        {
            assert_eq!(text(ty.into(), digits), None, "{digits}");
        }
    }
}
