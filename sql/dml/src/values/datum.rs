//! A datum: a value that a client has sent, and its text format.

use super::{array, numeric};
use bigdecimal::BigDecimal;
use common::value::ValueType;
use common::value::text::{is_json, shown};
use common::{Error, Reason, Result};
use datafusion::arrow::datatypes::IntervalMonthDayNano;
use datafusion::common::ScalarValue;
use query::client::{Constant, PgType, Scalar};
use sql_dialect::client::{self, SessionZone};
use std::num::IntErrorKind;

/// The length of a day in UTC.
pub const MICROS_PER_DAY: i64 = 86_400_000_000;

/// A value. Dates count days from 1970, and times count microseconds.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "the variants are the names of types")]
pub enum Datum {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Numeric(BigDecimal),
    /// Also a UUID, a JSON document, or a literal of unknown type.
    Text(String),
    Bytes(Vec<u8>),
    Date(i64),
    Time(i64),
    WallClock(i64),
    Instant(i64),
    Interval(IntervalMonthDayNano),
    Array(Vec<Datum>),
}

impl Datum {
    /// Reads the text format.
    pub fn parse(ty: PgType, text: &str, zone: SessionZone) -> Result<Self> {
        if ty.is_array {
            let element = |text: Option<String>| text.map_or(Ok(Self::Null), |text| Self::parse(ty.scalar.into(), &text, zone));
            return array::split(text).ok_or_else(|| invalid(ty, text))?.into_iter().map(element).collect::<Result<_>>().map(Self::Array);
        }
        let parsed = match ty.scalar {
            Scalar::Int2 | Scalar::Int4 | Scalar::Int8 => return parse_integer(ty, text).map(Self::Int),
            Scalar::Date => Some(Self::Date(client::parse_date(text)?)),
            Scalar::Time => Some(Self::Time(client::parse_time(text)?)),
            Scalar::Timestamp => Some(Self::WallClock(client::parse_timestamp(text)?)),
            Scalar::Timestamptz => Some(Self::Instant(zone.parse_instant(text)?)),
            Scalar::Interval => Some(Self::Interval(client::parse_interval(text)?)),
            Scalar::Bool => parse_bool(text).map(Self::Bool),
            Scalar::Float4 | Scalar::Float8 => client::parse_float(text, ty.scalar == Scalar::Float4).map(Self::Float),
            Scalar::Numeric => numeric::parse(text.trim_ascii()).map(Self::Numeric),
            Scalar::Text => Some(Self::Text(text.to_owned())),
            Scalar::Bytea => parse_bytes(text).map(Self::Bytes),
            Scalar::Uuid => common::value::uuid::canonical(text.trim_ascii()).map(Self::Text),
            Scalar::Json | Scalar::Jsonb => is_json(text).then(|| Self::Text(text.to_owned())),
        };
        parsed.ok_or_else(|| invalid(ty, text))
    }

    /// The text format, or `None` for null.
    pub fn text(&self, zone: SessionZone) -> Option<String> {
        Some(match self {
            Self::Null => return None,
            Self::Bool(flag) => flag.to_string(),
            Self::Int(number) => number.to_string(),
            Self::Float(number) => client::float_text(*number, false),
            Self::Numeric(number) => number.to_plain_string(),
            Self::Text(text) => text.clone(),
            Self::Bytes(bytes) => format!("\\x{}", hex::encode(bytes)),
            Self::Date(days) => client::date_text(*days),
            Self::Time(micros) => client::time_text(*micros),
            Self::WallClock(micros) => client::timestamp_text(*micros),
            Self::Instant(micros) => zone.instant_text(*micros),
            Self::Interval(interval) => client::interval_text(*interval),
            Self::Array(elements) => {
                let elements: Vec<_> =
                    elements.iter().map(|element| element.text(zone).map_or_else(|| "NULL".into(), |text| array::quoted(&text))).collect();
                format!("{{{}}}", elements.join(","))
            }
        })
    }

    /// Its approximate memory.
    pub fn bytes(&self) -> usize {
        let heap = match self {
            Self::Text(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
            Self::Array(elements) => elements.iter().map(Self::bytes).sum(),
            _ => 0,
        };
        size_of::<Self>() + heap
    }

    /// The argument of a planned query.
    pub fn constant(&self) -> Constant {
        match self {
            Self::Array(elements) => Constant::Array(elements.iter().map(|element| element.text(SessionZone::UTC)).collect()),
            scalar => scalar.text(SessionZone::UTC).map_or(Constant::Null, Constant::Text),
        }
    }

    /// The argument of a key lookup, for a key part of type `ty`. Null leaves the statement to the planner.
    pub fn key(&self, ty: ValueType, zone: SessionZone) -> ScalarValue {
        match (self, ty) {
            (_, ValueType::Timestamp) => ScalarValue::TimestampMicrosecond(self.instant(zone), None),
            (Self::Int(number), _) => (*number).into(),
            (Self::Text(text), _) => text.as_str().into(),
            (Self::Bool(flag), _) => (*flag).into(),
            (Self::Date(days), _) => ScalarValue::Date32(i32::try_from(*days).ok()),
            _ => ScalarValue::Null,
        }
    }

    /// A date or a timestamp as an instant.
    pub fn instant(&self, zone: SessionZone) -> Option<i64> {
        match *self {
            Self::Date(days) => Some(zone.instant(days * MICROS_PER_DAY)),
            Self::WallClock(local) => Some(zone.instant(local)),
            Self::Instant(at) => Some(at),
            _ => None,
        }
    }
}

fn invalid(ty: PgType, text: &str) -> Error {
    Reason::InvalidTextRepresentation.error(format!("invalid input syntax for type {ty}: \"{}\"", shown(text)))
}

fn parse_integer(ty: PgType, text: &str) -> Result<i64> {
    let parsed = match ty.scalar {
        Scalar::Int2 => text.trim_ascii().parse::<i16>().map(i64::from),
        Scalar::Int4 => text.trim_ascii().parse::<i32>().map(i64::from),
        _ => text.trim_ascii().parse(),
    };
    parsed.map_err(|error| match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => {
            Reason::NumericValueOutOfRange.error(format!("value \"{}\" is out of range for type {ty}", shown(text)))
        }
        _ => invalid(ty, text),
    })
}

/// Reads any spelling of a boolean.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text.trim_ascii().to_ascii_lowercase().as_str() {
        "t" | "tr" | "tru" | "true" | "y" | "ye" | "yes" | "on" | "1" => Some(true),
        "f" | "fa" | "fal" | "fals" | "false" | "n" | "no" | "of" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Reads the hex format and the escape format of `bytea`.
fn parse_bytes(text: &str) -> Option<Vec<u8>> {
    if let Some(digits) = text.strip_prefix("\\x") {
        return hex::decode(digits.split_ascii_whitespace().collect::<String>()).ok();
    }
    let (mut rest, mut bytes) = (text.as_bytes(), Vec::new());
    loop {
        let (byte, length) = match rest {
            [] => return Some(bytes),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', ..] => (((a & 7) << 6) | ((b & 7) << 3) | (c & 7), 4),
            [b'\\', ..] => return None,
            [byte, ..] => (*byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}
