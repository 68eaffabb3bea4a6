//! Stele's types and values as PostgreSQL's types and their text input, and the values that PostgreSQL cannot store.

use chrono::{DateTime, Datelike, Utc};
use common::value::{Value, ValueType};
use std::borrow::Cow;

/// The data of a B-tree entry, if it does not compress.
const MAX_KEY_BYTES: usize = 2_696;
/// An upper bound for the header and the padding of a key column, and for a value of fixed size.
const KEY_COLUMN_BYTES: usize = 32;
/// 4713 BC.
const MIN_YEAR: i32 = -4_712;
const SECONDS_PER_DAY: i64 = 86_400;
/// The digits that `numeric` has after the point. It has more before it.
const MAX_JSON_DIGITS: usize = 16_383;
/// Well within the default `max_stack_depth`.
const MAX_JSON_DEPTH: usize = 1_000;
const HAS_NUL: &str = "PostgreSQL cannot store the character U+0000";

/// The type as `format_type` prints it.
pub(crate) fn sql_type(ty: ValueType) -> String {
    match ty {
        ValueType::Int64 => "bigint".into(),
        ValueType::Float64 => "double precision".into(),
        ValueType::String => "text".into(),
        ValueType::Bool => "boolean".into(),
        ValueType::Timestamp => "timestamp with time zone".into(),
        ValueType::Date => "date".into(),
        ValueType::Bytes => "bytea".into(),
        ValueType::Decimal { precision, scale } => format!("numeric({precision},{scale})"),
        ValueType::Uuid => "uuid".into(),
        ValueType::Interval => "interval".into(),
        ValueType::List(element) if !element.is_nested() => format!("{}[]", sql_type(*element)),
        ValueType::Json | ValueType::List(_) | ValueType::Struct(_) => "jsonb".into(),
    }
}

/// The text input of a value, which no session setting affects. Fails with the reason why it has none.
pub(crate) fn text(value: &Value) -> Result<Cow<'_, str>, &'static str> {
    Ok(Cow::Owned(match value {
        Value::String(text) => return if text.contains('\0') { Err(HAS_NUL) } else { Ok(text.into()) },
        Value::Bytes(bytes) => format!("\\x{}", hex::encode(bytes)),
        Value::Timestamp(time) => calendar(DateTime::from_timestamp_micros(time.0))?,
        Value::Date(days) => calendar(DateTime::from_timestamp(i64::from(*days) * SECONDS_PER_DAY, 0))?,
        Value::Interval { months, days, micros } => {
            let (hours, seconds, micros) = (micros / 3_600_000_000, micros / 1_000_000 % 3_600, micros % 1_000_000);
            format!("{months:+} months {days:+} days {hours:+} hours {seconds:+} seconds {micros:+} microseconds")
        }
        Value::List(ValueType::List(element), elements) if !element.is_nested() => array(elements)?,
        Value::Json(_) | Value::List(..) | Value::Struct(..) => {
            let mut json = String::new();
            value.write_json(&mut json);
            check_jsonb(&json).map(|()| json)?
        }
        Value::Int64(_) | Value::Float64(_) | Value::Bool(_) | Value::Decimal { .. } | Value::Uuid(_) => value.to_text(),
    }))
}

pub(crate) fn refusal(value: &Value) -> Option<&'static str> {
    match value {
        Value::Int64(_) | Value::Float64(_) | Value::Bool(_) | Value::Decimal { .. } | Value::Uuid(_) | Value::Bytes(_) => None,
        _ => text(value).err(),
    }
}

pub(crate) fn key_refusal(key: &[Option<Value>]) -> Option<String> {
    let variable_bytes = |value: &Value| match value {
        Value::String(text) | Value::Json(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        _ => 0,
    };
    let bytes = key.len() * KEY_COLUMN_BYTES + key.iter().flatten().map(variable_bytes).sum::<usize>();
    (bytes > MAX_KEY_BYTES).then(|| format!("the key needs {bytes} bytes, and a primary key holds {MAX_KEY_BYTES}"))
}

/// The input of `date` ignores the time of day.
fn calendar(time: Option<DateTime<Utc>>) -> Result<String, &'static str> {
    let time = time.filter(|time| time.year() >= MIN_YEAR).ok_or("the year is not between 4713 BC and 262142")?;
    let (is_common_era, year) = time.year_ce();
    Ok(format!("{year:04}-{:02}-{:02} {}+00{}", time.month(), time.day(), time.time(), if is_common_era { "" } else { " BC" }))
}

fn array(elements: &[Option<Value>]) -> Result<String, &'static str> {
    let quoted = |element: &Option<Value>| match element {
        Some(value) => text(value).map(|text| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))),
        None => Ok("NULL".to_owned()),
    };
    Ok(format!("{{{}}}", elements.iter().map(quoted).collect::<Result<Vec<_>, _>>()?.join(",")))
}

/// Finds what `jsonb` rejects in valid JSON.
fn check_jsonb(mut json: &str) -> Result<(), &'static str> {
    let mut depth = 0_usize;
    while let Some(at) = json.find(|c: char| c.is_ascii_digit() || "\"[]{}".contains(c)) {
        let (first, rest) = (json.as_bytes()[at], &json[at + 1..]);
        (json, depth) = match first {
            b'"' => (skip_string(rest)?, depth),
            b'[' | b'{' if depth == MAX_JSON_DEPTH => return Err("the JSON is nested too deeply for jsonb"),
            b'[' | b'{' => (rest, depth + 1),
            b']' | b'}' => (rest, depth.saturating_sub(1)),
            _ => (skip_number(rest)?, depth),
        };
    }
    Ok(())
}

fn skip_number(json: &str) -> Result<&str, &'static str> {
    let rest = json.trim_start_matches(|c: char| c.is_ascii_digit() || ".eE+-".contains(c));
    let number = &json[..json.len() - rest.len()];
    let (digits, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let fits = exponent.parse::<i16>().is_ok_and(|exponent| digits.len() + usize::from(exponent.unsigned_abs()) <= MAX_JSON_DIGITS);
    if fits { Ok(rest) } else { Err("a JSON number has too many digits for jsonb") }
}

fn skip_string(mut json: &str) -> Result<&str, &'static str> {
    let code_unit = |text: &str| u16::from_str_radix(text.strip_prefix("\\u")?.get(..4)?, 16).ok();
    while let Some(at) = json.find(['"', '\\']) {
        let escape = &json[at..];
        json = match code_unit(escape) {
            Some(0) => return Err(HAS_NUL),
            Some(0xD800..=0xDBFF) if matches!(code_unit(&escape[6..]), Some(0xDC00..=0xDFFF)) => &escape[12..],
            Some(0xD800..=0xDFFF) => return Err("a JSON string has an unpaired surrogate"),
            _ if escape.starts_with('"') => return Ok(&escape[1..]),
            _ => escape.get(2..).unwrap_or_default(),
        };
    }
    Ok("")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jsonb_limits_tell_strings_from_numbers_and_escapes_from_text() {
        for json in [r#"["\\u0000", "\"1e999999", "\ud83d\ude00é"]"#, r#"{"a": -1.5E+300, "b": [true, 0]}"#] {
            assert_eq!(check_jsonb(json), Ok(()), "{json}");
        }
        for json in [r#"{"\u0000": 1}"#, r#""\ud83d""#, r#""\ude00""#, r#"["\\", 1e999999]"#, "1e-16384", &"[".repeat(1_001)] {
            assert!(check_jsonb(json).is_err(), "{json}");
        }
    }

    #[test]
    fn dates_keep_their_era() {
        assert_eq!(text(&Value::Date(-719_163)).unwrap(), "0001-12-31 00:00:00+00 BC");
        assert!(refusal(&Value::Date(-3_000_000)).is_some());
    }
}
