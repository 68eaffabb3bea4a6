//! Arrow values as fields and as JSON, without loss.

use super::Kind;
use super::json::{is_valid, write_document, write_string};
use super::logical::Logical;
use arrow::array::{Array, AsArray, downcast_run_array};
use arrow::datatypes::{
    DataType, Date32Type, Date64Type, Decimal32Type, Decimal64Type, Decimal128Type, Decimal256Type, DurationMicrosecondType,
    DurationMillisecondType, DurationNanosecondType, DurationSecondType, Field, Float16Type, Float32Type, Float64Type, Int8Type, Int16Type,
    Int32Type, Int64Type, IntervalDayTimeType, IntervalMonthDayNanoType, IntervalUnit, IntervalYearMonthType, TimeUnit,
    TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType, TimestampSecondType, UInt8Type, UInt16Type, UInt32Type,
    UInt64Type,
};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, NaiveDateTime};
use common::limits::MAX_INGEST_LINE_BYTES;
use std::fmt;
use std::io::Write;

const NANOS_PER_SECOND: i128 = 1_000_000_000;
/// The Julian day of 1970-01-01.
const EPOCH_JULIAN_DAY: i128 = 2_440_588;

/// Appends a value in the form of the returned kind.
pub(super) fn write_field(array: &dyn Array, row: usize, logical: Logical, out: &mut Vec<u8>) -> Result<Kind, String> {
    if out.len() > MAX_INGEST_LINE_BYTES {
        return Err(format!("a row of more than {MAX_INGEST_LINE_BYTES} bytes"));
    }
    if *array.data_type() == DataType::Null || array.is_null(row) {
        return Ok(Kind::Null);
    }
    Ok(match array.data_type() {
        DataType::Utf8 => text(array.as_string::<i32>().value(row), logical == Logical::Json, out),
        DataType::LargeUtf8 => text(array.as_string::<i64>().value(row), logical == Logical::Json, out),
        DataType::Utf8View => text(array.as_string_view().value(row), logical == Logical::Json, out),
        DataType::Binary => binary(array.as_binary::<i32>().value(row), out),
        DataType::LargeBinary => binary(array.as_binary::<i64>().value(row), out),
        DataType::BinaryView => binary(array.as_binary_view().value(row), out),
        DataType::FixedSizeBinary(_) => fixed(array.as_fixed_size_binary().value(row), logical, out)?,
        DataType::Decimal32(_, scale) => scaled(array.as_primitive::<Decimal32Type>().value(row).into(), *scale, out),
        DataType::Decimal64(_, scale) => scaled(array.as_primitive::<Decimal64Type>().value(row).into(), *scale, out),
        DataType::Decimal128(_, scale) => scaled(array.as_primitive::<Decimal128Type>().value(row), *scale, out),
        DataType::Decimal256(_, scale) => decimal(array.as_primitive::<Decimal256Type>().value(row), *scale, out),
        DataType::Boolean => put(Kind::Json, format_args!("{}", array.as_boolean().value(row)), out),
        DataType::Float16 => float(array.as_primitive::<Float16Type>().value(row).to_f32(), out),
        DataType::Float32 => float(array.as_primitive::<Float32Type>().value(row), out),
        DataType::Float64 => float(array.as_primitive::<Float64Type>().value(row), out),
        DataType::Date32 => {
            let seconds = i128::from(array.as_primitive::<Date32Type>().value(row)) * 86_400;
            put(Kind::Text, format_args!("{:?}", calendar(seconds * NANOS_PER_SECOND)?.date()), out)
        }
        DataType::Date64 => {
            let millis = i128::from(array.as_primitive::<Date64Type>().value(row));
            put(Kind::Text, format_args!("{:?}", calendar(millis * 1_000_000)?), out)
        }
        DataType::Timestamp(unit, zone) => {
            let time = calendar(timestamp_nanos(array, *unit, row))?;
            put(Kind::Text, format_args!("{time:?}{}", if zone.is_some() { "Z" } else { "" }), out)
        }
        DataType::Duration(unit) => interval((0, 0, duration_nanos(array, *unit, row)), out),
        DataType::Interval(unit) => interval(interval_parts(array, *unit, row), out),
        DataType::Dictionary(..) => {
            let dictionary = array.as_any_dictionary();
            let key = integer(dictionary.keys(), row).and_then(|key| usize::try_from(key).ok()).ok_or("an invalid dictionary key")?;
            write_field(dictionary.values().as_ref(), key, logical, out)?
        }
        DataType::RunEndEncoded(_, values) => downcast_run_array! {
            array => write_field(array.values().as_ref(), array.get_physical_index(row), Logical::of(values), out)?,
            _ => return Err("invalid run ends".into())
        },
        DataType::Union(fields, _) => {
            let union = array.as_union();
            let (id, field) = fields.iter().find(|(id, _)| *id == union.type_id(row)).ok_or("an invalid union type")?;
            write_json(union.child(id).as_ref(), union.value_offset(row), Logical::of(field), out)?;
            Kind::Json
        }
        DataType::List(item) => list(array.as_list::<i32>().value(row).as_ref(), item, out)?,
        DataType::LargeList(item) => list(array.as_list::<i64>().value(row).as_ref(), item, out)?,
        DataType::ListView(item) => list(array.as_list_view::<i32>().value(row).as_ref(), item, out)?,
        DataType::LargeListView(item) => list(array.as_list_view::<i64>().value(row).as_ref(), item, out)?,
        DataType::FixedSizeList(item, _) => list(array.as_fixed_size_list().value(row).as_ref(), item, out)?,
        DataType::Struct(_) => structure(array, row, out)?,
        DataType::Map(..) => map(array, row, logical, out)?,
        _ => match integer(array, row) {
            Some(number) => scaled(number, 0, out),
            None => {
                let options = FormatOptions::default();
                let formatter = ArrayFormatter::try_new(array, &options).map_err(|e| e.to_string())?;
                out.extend_from_slice(formatter.value(row).try_to_string().map_err(|e| e.to_string())?.as_bytes());
                Kind::Text
            }
        },
    })
}

/// Appends a value as JSON.
pub(super) fn write_json(array: &dyn Array, row: usize, logical: Logical, out: &mut Vec<u8>) -> Result<(), String> {
    let from = out.len();
    match write_field(array, row, logical, out)? {
        Kind::Json => {}
        Kind::Null => out.extend_from_slice(b"null"),
        _ => quote_from(from, out),
    }
    Ok(())
}

/// Turns the text at the end of `out` into a JSON string.
fn quote_from(from: usize, out: &mut Vec<u8>) {
    if out[from..].iter().any(|byte| *byte < b' ' || matches!(byte, b'"' | b'\\')) {
        let text = out.split_off(from);
        write_string(&String::from_utf8_lossy(&text), out);
    } else {
        out.insert(from, b'"');
        out.push(b'"');
    }
}

fn put(kind: Kind, value: fmt::Arguments<'_>, out: &mut Vec<u8>) -> Kind {
    _ = out.write_fmt(value);
    kind
}

fn text(text: &str, is_document: bool, out: &mut Vec<u8>) -> Kind {
    if is_document && is_valid(text) {
        write_document(text.trim(), out);
        return Kind::Json;
    }
    out.extend_from_slice(text.as_bytes());
    Kind::Text
}

fn binary(bytes: &[u8], out: &mut Vec<u8>) -> Kind {
    out.extend_from_slice(STANDARD.encode(bytes).as_bytes());
    Kind::Binary
}

/// Fixed-size bytes, as their logical type says.
fn fixed(bytes: &[u8], logical: Logical, out: &mut Vec<u8>) -> Result<Kind, String> {
    let word = |at: usize| [bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]];
    let (signed, unsigned) = (|at: usize| i32::from_le_bytes(word(at)), |at: usize| u32::from_le_bytes(word(at)));
    Ok(match (logical, bytes.len()) {
        (Logical::Uuid, 16) => {
            for (at, byte) in bytes.iter().enumerate() {
                _ = write!(out, "{}{byte:02x}", if matches!(at, 4 | 6 | 8 | 10) { "-" } else { "" });
            }
            Kind::Text
        }
        (Logical::Interval { is_signed }, 12) => {
            let millis = if is_signed { i128::from(signed(8)) } else { i128::from(unsigned(8)) };
            interval((signed(0), signed(4), millis * 1_000_000), out)
        }
        (Logical::Int96 { is_utc }, 12) => {
            let nanos = (i128::from(signed(4)) << 32) + i128::from(unsigned(0));
            let time = calendar((i128::from(signed(8)) - EPOCH_JULIAN_DAY) * 86_400 * NANOS_PER_SECOND + nanos)?;
            put(Kind::Text, format_args!("{time:?}{}", if is_utc { "Z" } else { "" }), out)
        }
        _ => binary(bytes, out),
    })
}

/// A decimal with all digits of `units`, even if they exceed the declared precision.
fn decimal(units: impl fmt::Display, scale: i8, out: &mut Vec<u8>) -> Kind {
    out.extend_from_slice(common::value::decimal::to_text(units, scale).as_bytes());
    Kind::Json
}

/// [`decimal`] without the formatting machinery, which would dominate the sampling of a file.
fn scaled(units: i128, scale: i8, out: &mut Vec<u8>) -> Kind {
    let (Ok(mut rest), Ok(fraction @ 0..=19)) = (u64::try_from(units.unsigned_abs()), usize::try_from(scale)) else {
        return decimal(units, scale, out);
    };
    let (mut digits, mut start) = ([b'0'; 20], 20_usize);
    while rest > 0 {
        start -= 1;
        digits[start] += (rest % 10) as u8;
        rest /= 10;
    }
    let point = digits.len() - fraction;
    out.extend((units < 0).then_some(b'-'));
    out.extend_from_slice(&digits[start.min(point - 1)..point]);
    if fraction > 0 {
        out.push(b'.');
        out.extend_from_slice(&digits[point..]);
    }
    Kind::Json
}

/// A float in the shortest form that identifies it in its own width.
fn float<F: Copy + fmt::Debug + Into<f64>>(value: F, out: &mut Vec<u8>) -> Kind {
    let wide: f64 = value.into();
    if wide.is_finite() {
        return put(Kind::Json, format_args!("{value:?}"), out);
    }
    let infinity = if wide > 0.0 { "Infinity" } else { "-Infinity" };
    text(if wide.is_nan() { "NaN" } else { infinity }, false, out)
}

fn integer(array: &dyn Array, row: usize) -> Option<i128> {
    Some(match array.data_type() {
        DataType::Int8 => array.as_primitive::<Int8Type>().value(row).into(),
        DataType::Int16 => array.as_primitive::<Int16Type>().value(row).into(),
        DataType::Int32 => array.as_primitive::<Int32Type>().value(row).into(),
        DataType::Int64 => array.as_primitive::<Int64Type>().value(row).into(),
        DataType::UInt8 => array.as_primitive::<UInt8Type>().value(row).into(),
        DataType::UInt16 => array.as_primitive::<UInt16Type>().value(row).into(),
        DataType::UInt32 => array.as_primitive::<UInt32Type>().value(row).into(),
        DataType::UInt64 => array.as_primitive::<UInt64Type>().value(row).into(),
        _ => return None,
    })
}

fn calendar(nanos: i128) -> Result<NaiveDateTime, String> {
    let seconds = i64::try_from(nanos.div_euclid(NANOS_PER_SECOND)).ok();
    let time = seconds.and_then(|seconds| DateTime::from_timestamp(seconds, nanos.rem_euclid(NANOS_PER_SECOND) as u32));
    time.map(|time| time.naive_utc()).ok_or_else(|| "the time is outside the calendar".to_owned())
}

fn timestamp_nanos(array: &dyn Array, unit: TimeUnit, row: usize) -> i128 {
    match unit {
        TimeUnit::Second => i128::from(array.as_primitive::<TimestampSecondType>().value(row)) * NANOS_PER_SECOND,
        TimeUnit::Millisecond => i128::from(array.as_primitive::<TimestampMillisecondType>().value(row)) * 1_000_000,
        TimeUnit::Microsecond => i128::from(array.as_primitive::<TimestampMicrosecondType>().value(row)) * 1_000,
        TimeUnit::Nanosecond => i128::from(array.as_primitive::<TimestampNanosecondType>().value(row)),
    }
}

fn duration_nanos(array: &dyn Array, unit: TimeUnit, row: usize) -> i128 {
    match unit {
        TimeUnit::Second => i128::from(array.as_primitive::<DurationSecondType>().value(row)) * NANOS_PER_SECOND,
        TimeUnit::Millisecond => i128::from(array.as_primitive::<DurationMillisecondType>().value(row)) * 1_000_000,
        TimeUnit::Microsecond => i128::from(array.as_primitive::<DurationMicrosecondType>().value(row)) * 1_000,
        TimeUnit::Nanosecond => i128::from(array.as_primitive::<DurationNanosecondType>().value(row)),
    }
}

/// Months, days and nanoseconds.
fn interval_parts(array: &dyn Array, unit: IntervalUnit, row: usize) -> (i32, i32, i128) {
    match unit {
        IntervalUnit::YearMonth => (array.as_primitive::<IntervalYearMonthType>().value(row), 0, 0),
        IntervalUnit::DayTime => {
            let value = array.as_primitive::<IntervalDayTimeType>().value(row);
            (0, value.days, i128::from(value.milliseconds) * 1_000_000)
        }
        IntervalUnit::MonthDayNano => {
            let value = array.as_primitive::<IntervalMonthDayNanoType>().value(row);
            (value.months, value.days, i128::from(value.nanoseconds))
        }
    }
}

/// An interval in ISO 8601. It has nine fractional digits only if it needs them.
fn interval((months, days, nanos): (i32, i32, i128), out: &mut Vec<u8>) -> Kind {
    let (sign, seconds, fraction) = (if nanos < 0 { "-" } else { "" }, nanos.abs() / NANOS_PER_SECOND, nanos.abs() % NANOS_PER_SECOND);
    let (fraction, digits) = if fraction % 1_000 == 0 { (fraction / 1_000, 6_usize) } else { (fraction, 9) };
    put(Kind::Text, format_args!("P{months}M{days}DT{sign}{seconds}.{fraction:0digits$}S"), out)
}

fn list(items: &dyn Array, item: &Field, out: &mut Vec<u8>) -> Result<Kind, String> {
    let logical = Logical::of(item);
    out.push(b'[');
    for at in 0..items.len() {
        out.extend((at > 0).then_some(b','));
        write_json(items, at, logical, out)?;
    }
    out.push(b']');
    Ok(Kind::Json)
}

fn structure(array: &dyn Array, row: usize, out: &mut Vec<u8>) -> Result<Kind, String> {
    let array = array.as_struct();
    out.push(b'{');
    for (at, (field, column)) in array.fields().iter().zip(array.columns()).enumerate() {
        out.extend((at > 0).then_some(b','));
        write_string(field.name(), out);
        out.push(b':');
        write_json(column.as_ref(), row, Logical::of(field), out)?;
    }
    out.push(b'}');
    Ok(Kind::Json)
}

fn map(array: &dyn Array, row: usize, logical: Logical, out: &mut Vec<u8>) -> Result<Kind, String> {
    let entries = array.as_map().value(row);
    let (key, value) = (Logical::of(&entries.fields()[0]), Logical::of(&entries.fields()[1]));
    let value = if value == Logical::Plain { logical } else { value };
    out.push(b'{');
    for at in 0..entries.len() {
        out.extend((at > 0).then_some(b','));
        let from = out.len();
        write_field(entries.column(0).as_ref(), at, key, out)?;
        quote_from(from, out);
        out.push(b':');
        write_json(entries.column(1).as_ref(), at, value, out)?;
    }
    out.push(b'}');
    Ok(Kind::Json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_numbers_are_written_as_all_others() {
        for units in [0, 5, -5, 120, -100, i128::from(i64::MIN), i128::from(u64::MAX), i128::from(u64::MAX) + 1] {
            for scale in [-2, 0, 1, 3, 19, 20] {
                let (mut fast, mut general) = (Vec::new(), Vec::new());
                assert_eq!(scaled(units, scale, &mut fast), decimal(units, scale, &mut general));
                assert_eq!(String::from_utf8(fast), String::from_utf8(general));
            }
        }
    }
}
