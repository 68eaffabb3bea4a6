//! Scalar values as text without quotes (query parameters, CSV), and the pieces that JSON output is made of.

use super::decimal::{self, Misfit};
use super::{Value, ValueType, interval, uuid};
use crate::time::{Micros, parse_iso_date};
use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use std::fmt::Write;

/// The length at which a value quoted in a message is truncated.
const MAX_QUOTED_CHARS: usize = 80;
/// The limit up to which a float represents every integer exactly.
const MAX_EXACT_INTEGER: f64 = 9_007_199_254_740_992.0;

/// Standard base64, read with or without padding.
pub const BASE64: GeneralPurpose =
    GeneralPurpose::new(&STANDARD, GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent));

/// The value of the scalar type `ty` in a text without quotes.
pub(super) fn scalar(ty: ValueType, text: &str) -> Result<Value, String> {
    let wrong = || format!("'{}' is not {} {ty}: write {}", shown(text), ty.article(), expected(ty, text));
    Ok(match ty {
        ValueType::String => Value::String(text.to_owned()),
        ValueType::Int64 => Value::Int64(integer(text).ok_or_else(wrong)?),
        ValueType::Float64 => Value::Float64(text.parse().ok().or_else(|| non_finite(text)).ok_or_else(wrong)?),
        ValueType::Bool => Value::Bool(text.parse().map_err(|_| wrong())?),
        ValueType::Timestamp => Value::Timestamp(Micros::parse(text)?),
        ValueType::Date => Value::Date(date(text).ok_or_else(wrong)?),
        ValueType::Bytes => Value::Bytes(BASE64.decode(text).map_err(|_| wrong())?.into()),
        ValueType::Json if is_json(text) => Value::Json(text.trim().to_owned()),
        ValueType::Decimal { precision, scale } => match decimal::parse(text, precision, scale) {
            Ok(units) => Value::Decimal { units, precision, scale },
            Err(Misfit::Syntax) => return Err(wrong()),
            Err(Misfit::Scale) => {
                let number = shown(text);
                return Err(format!("{number} has more than {scale} digits after the point: round it to fit {ty}, or use a larger scale"));
            }
            Err(Misfit::Precision) => {
                let (number, digits) = (shown(text), precision.saturating_sub(scale));
                return Err(format!("{number} is too large for {ty}, which has {digits} digits before the point: use a larger precision"));
            }
        },
        ValueType::Uuid => Value::Uuid(uuid::parse(text).ok_or_else(wrong)?),
        ValueType::Interval => {
            let (months, days, micros) = interval::parse(text).ok_or_else(wrong)?;
            Value::Interval { months, days, micros }
        }
        ValueType::Json | ValueType::List(_) | ValueType::Struct(_) => return Err(wrong()),
    })
}

/// Floats that JSON numbers cannot be.
pub(super) fn non_finite(text: &str) -> Option<f64> {
    match text {
        "NaN" => Some(f64::NAN),
        "Infinity" => Some(f64::INFINITY),
        "-Infinity" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

/// An integer, also one written as `3.0` or `1e3`.
pub(super) fn integer(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| {
        let float: f64 = text.parse().ok()?;
        (float.fract() == 0.0 && float.abs() < MAX_EXACT_INTEGER).then_some(float as i64)
    })
}

fn date(text: &str) -> Option<i32> {
    let date = parse_iso_date(text)?;
    i32::try_from(date.signed_duration_since(chrono::NaiveDate::default()).num_days()).ok()
}

/// What should stand in the place of `found`.
pub(super) fn expected(ty: ValueType, found: &str) -> &'static str {
    let number = found.starts_with(|c: char| c == '-' || c.is_ascii_digit());
    match ty {
        ValueType::Int64 => "a whole number within 64 bits, as in 42",
        ValueType::Float64 => "a number, as in 1.5",
        ValueType::String => "text in quotes",
        ValueType::Bool => "true or false",
        ValueType::Timestamp if number => "RFC 3339 as in \"2026-01-31T12:00:00Z\" (for numbers of a unit of your own, declare int64)",
        ValueType::Timestamp => "RFC 3339, as in \"2026-01-31T12:00:00Z\"",
        ValueType::Date => "a day, as in \"2026-01-31\"",
        ValueType::Bytes => "base64 in quotes",
        ValueType::Json => "a JSON document",
        ValueType::Decimal { .. } => "a number, as in 19.99",
        ValueType::Uuid => "32 hexadecimal digits, as in \"123e4567-e89b-12d3-a456-426614174000\"",
        ValueType::Interval => "\"P1DT2H\" or \"1 day 02:00:00\", in whole microseconds and with a time part below 292 years",
        ValueType::List(_) => "a JSON array",
        ValueType::Struct(_) => "a JSON object",
    }
}

/// A text for messages: cut if it is long.
#[must_use]
pub fn shown(text: &str) -> String {
    match text.char_indices().nth(MAX_QUOTED_CHARS) {
        Some((cut, _)) => format!("{}… ({} bytes)", &text[..cut], text.len()),
        None => text.to_owned(),
    }
}

/// Appends a float so that it reads back as the same; what JSON has no number for is a string.
pub fn write_float(f: f64, out: &mut String) {
    match f {
        f if f.is_nan() => out.push_str("\"NaN\""),
        f if f.is_infinite() => out.push_str(if f > 0.0 { "\"Infinity\"" } else { "\"-Infinity\"" }),
        f => _ = write!(out, "{f:?}"),
    }
}

/// Appends a valid JSON document on one line, as NDJSON needs it. A raw line break in a document is only ever white space.
pub fn write_document(json: &str, out: &mut String) {
    // Without an early exit, the compiler vectorizes this loop.
    let has_line_break = json.bytes().fold(false, |found, byte| found | (byte == b'\n') | (byte == b'\r'));
    if has_line_break { out.extend(json.split(['\n', '\r'])) } else { out.push_str(json) }
}

/// Appends a JSON string.
pub fn write_string(text: &str, out: &mut String) {
    // Without an early exit, the compiler vectorizes this loop.
    let needs_escapes = text.bytes().fold(false, |found, byte| found | (byte < 0x20) | (byte == b'"') | (byte == b'\\'));
    if needs_escapes {
        out.push_str(&serde_json::to_string(text).expect("text always has a JSON form"));
    } else {
        out.push('"');
        out.push_str(text);
        out.push('"');
    }
}

/// `YYYY-MM-DD` of a day counted from 1970-01-01; `…d` outside the calendar.
#[must_use]
pub fn day(days: i32) -> String {
    let date = chrono::NaiveDate::default().checked_add_signed(chrono::TimeDelta::days(i64::from(days)));
    date.map_or_else(|| format!("{days}d"), |d| d.format("%Y-%m-%d").to_string())
}

/// Whether a text is one JSON document.
#[must_use]
pub fn is_json(text: &str) -> bool {
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}
