//! The logical types of Avro, Kafka Connect and Debezium, written as the JSON that columns read.

use base64::Engine;
use common::time::Micros;
use common::value::text::{BASE64, day, is_json, write_document, write_float, write_string};
use common::value::{MAX_DECIMAL_PRECISION, Value, ValueType, decimal, write_integer, write_timestamp};
use std::fmt::Write;

/// The size of one decoded key or value. A few bytes of Avro can stand for any number of nulls.
const MAX_DOCUMENT_BYTES: usize = 64 << 20;
/// The conversion of a decimal takes quadratic time.
const MAX_DECIMAL_BYTES: usize = 1024;
const MAX_DECIMAL_SCALE: i64 = 2048;
/// Debezium's numbers for PostgreSQL's infinite timestamps.
const INFINITY: i64 = 9_223_372_036_825_200_000;
const NEGATIVE_INFINITY: i64 = -9_223_372_036_832_400_000;
const NANOS: i128 = 1_000_000_000;
/// What discovery proposes for a decimal whose scale varies.
pub(crate) const ANY_DECIMAL: ValueType = ValueType::Decimal { precision: MAX_DECIMAL_PRECISION, scale: 9 };

/// The result of writing a value. The error is the reason of a dead letter, and quotes no value.
pub(super) type Written = Result<(), &'static str>;

/// The unit of a number, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Millis = 1_000_000,
    Micros = 1_000,
    Nanos = 1,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Logical {
    /// Days since 1970, or ISO 8601 with an optional `Z`.
    Date,
    Time(Unit),
    /// A number, or ISO 8601.
    Timestamp(Unit),
    /// Microseconds, ISO 8601, or Avro's months, days and milliseconds.
    Interval,
    Decimal {
        precision: Option<i64>,
        scale: i64,
    },
    /// A decimal whose value has its scale.
    VariableDecimal,
    Uuid,
    Json,
}

impl Logical {
    /// The type of a Kafka Connect schema with this name and these parameters.
    pub fn of_connect(name: &str, parameters: &serde_json::Value) -> Option<Self> {
        let packages = ["org.apache.kafka.connect.data.", "io.debezium.time.", "io.debezium.data."];
        let number = |name: &str| parameters[name].as_str().and_then(|text| text.parse::<i64>().ok()).or(parameters[name].as_i64());
        match packages.iter().find_map(|package| name.strip_prefix(package))? {
            "Decimal" => Some(Self::Decimal { precision: number("connect.decimal.precision"), scale: number("scale")? }),
            other => Self::named(other),
        }
    }

    /// A type of Kafka Connect or Debezium that has no parameters.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "Date" | "IsoDate" => Self::Date,
            "Time" => Self::Time(Unit::Millis),
            "MicroTime" => Self::Time(Unit::Micros),
            "NanoTime" => Self::Time(Unit::Nanos),
            "Timestamp" | "ZonedTimestamp" | "IsoTimestamp" => Self::Timestamp(Unit::Millis),
            "MicroTimestamp" => Self::Timestamp(Unit::Micros),
            "NanoTimestamp" => Self::Timestamp(Unit::Nanos),
            "MicroDuration" | "Interval" => Self::Interval,
            "VariableScaleDecimal" => Self::VariableDecimal,
            "Uuid" => Self::Uuid,
            "Json" => Self::Json,
            _ => return None,
        })
    }

    pub fn ty(self) -> ValueType {
        match self {
            Self::Date => ValueType::Date,
            Self::Time(_) => ValueType::String,
            Self::Timestamp(_) => ValueType::Timestamp,
            Self::Interval => ValueType::Interval,
            Self::Decimal { precision, scale } => {
                let digits = u8::try_from(precision.unwrap_or(MAX_DECIMAL_PRECISION.into())).ok().zip(u8::try_from(scale).ok());
                digits.and_then(|(precision, scale)| ValueType::decimal(precision, scale).ok()).unwrap_or(ValueType::String)
            }
            Self::VariableDecimal => ANY_DECIMAL,
            Self::Uuid => ValueType::Uuid,
            Self::Json => ValueType::Json,
        }
    }
}

pub(super) fn check_size(out: &str) -> Written {
    if out.len() > MAX_DOCUMENT_BYTES { Err("it has more than 64 MiB as JSON") } else { Ok(()) }
}

/// Ends an object or an array whose entries each end with a comma.
pub(super) fn close(bracket: char, out: &mut String) {
    if out.ends_with(',') {
        out.pop();
    }
    out.push(bracket);
}

pub(super) fn write_name(name: &str, out: &mut String) {
    write_string(name, out);
    out.push(':');
}

/// Writes the shortest digits that give this `f32`, so that 0.1 stays 0.1 in a wider column.
pub(super) fn write_single(number: f32, out: &mut String) {
    if number.is_finite() {
        _ = write!(out, "{number:?}");
    } else {
        write_float(number.into(), out);
    }
}

pub(super) fn write_number(logical: Option<Logical>, number: i64, out: &mut String) {
    match logical {
        Some(Logical::Date) => write_string(&i32::try_from(number).map_or_else(|_| format!("{number}d"), day), out),
        Some(Logical::Time(unit)) => write_time(i128::from(number) * unit as i128, out),
        Some(Logical::Timestamp(_)) if number == INFINITY => write_string("infinity", out),
        Some(Logical::Timestamp(_)) if number == NEGATIVE_INFINITY => write_string("-infinity", out),
        Some(Logical::Timestamp(unit)) => write_instant(i128::from(number) * unit as i128, out),
        Some(Logical::Interval) => Value::Interval { months: 0, days: 0, micros: number }.write_json(out),
        _ => write_integer(number, out),
    }
}

/// Writes nanoseconds since 1970 as RFC 3339.
pub(super) fn write_instant(nanos: i128, out: &mut String) {
    let Ok(micros) = i64::try_from(nanos.div_euclid(1000)) else { return write_string(&format!("{nanos}ns"), out) };
    if nanos % 1000 == 0 {
        return write_timestamp(Micros(micros), out);
    }
    let second = Micros(micros.saturating_sub(micros.rem_euclid(1_000_000))).to_rfc3339();
    _ = write!(out, "\"{}.{:09}Z\"", second.trim_end_matches('Z'), nanos.rem_euclid(NANOS));
}

/// Writes `HH:MM:SS` with any fraction. MySQL's times can be negative, and longer than a day.
pub(super) fn write_time(nanos: i128, out: &mut String) {
    let (sign, seconds, fraction) = (if nanos < 0 { "-" } else { "" }, nanos.abs() / NANOS, format!(".{:09}", nanos.abs() % NANOS));
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    _ = write!(out, "\"{sign}{:02}:{:02}:{:02}{fraction}\"", seconds / 3600, seconds / 60 % 60, seconds % 60);
}

pub(super) fn write_text(logical: Option<Logical>, text: &str, out: &mut String) {
    match logical {
        Some(Logical::Json) if is_json(text) => write_document(text, out),
        Some(Logical::Date) => write_string(text.trim_end_matches('Z'), out),
        _ => write_string(text, out),
    }
}

pub(super) fn write_bytes(logical: Option<Logical>, bytes: &[u8], out: &mut String) -> Written {
    match (logical, <[u8; 16]>::try_from(bytes), bytes.as_chunks::<4>()) {
        (Some(Logical::Decimal { scale, .. }), ..) => return write_decimal(bytes, scale, out),
        (Some(Logical::Uuid), Ok(uuid), _) => Value::Uuid(uuid).write_json(out),
        (Some(Logical::Interval), _, ([months, days, millis], [])) => {
            let [months, days, millis] = [months, days, millis].map(|word| u32::from_le_bytes(*word));
            let (Ok(months), Ok(days)) = (i32::try_from(months), i32::try_from(days)) else { return Err("a duration is too long") };
            Value::Interval { months, days, micros: i64::from(millis) * 1000 }.write_json(out);
        }
        _ => {
            out.push('"');
            BASE64.encode_string(bytes, out);
            out.push('"');
        }
    }
    Ok(())
}

/// Writes a big-endian two's complement integer of any width, divided by 10 to the power of `scale`.
pub(super) fn write_decimal(bytes: &[u8], scale: i64, out: &mut String) -> Written {
    const LIMB: u64 = 1_000_000_000;
    if bytes.len() > MAX_DECIMAL_BYTES || !(-MAX_DECIMAL_SCALE..=MAX_DECIMAL_SCALE).contains(&scale) {
        return Err("a decimal has more than 2,048 digits");
    }
    let is_negative = bytes.first().is_some_and(|first| *first >= 0x80);
    // The magnitude of a negative number is its complement plus 1.
    let steps = bytes.iter().map(|byte| (256, u64::from(if is_negative { !byte } else { *byte }))).chain([(1, u64::from(is_negative))]);
    let mut limbs = vec![0_u64];
    for (factor, mut carry) in steps {
        for limb in &mut limbs {
            let sum = *limb * factor + carry;
            (*limb, carry) = (sum % LIMB, sum / LIMB);
        }
        limbs.extend((carry > 0).then_some(carry));
    }
    let mut digits = format!("{}{}", if is_negative { "-" } else { "" }, limbs.pop().unwrap_or(0));
    for limb in limbs.iter().rev() {
        _ = write!(digits, "{limb:09}");
    }
    decimal::write(digits, scale as i32, out);
    Ok(())
}
