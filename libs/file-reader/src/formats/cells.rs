//! Column conversion: an Arrow array goes in, and the cells of a table's column come out, without a text form.
//!
//! A conversion takes only values that the row path converts without a warning and without settling a convention. It must agree with
//! `arrays` and `values` on each of them, and stops at the first other value.

use super::logical::Logical;
use arrow::array::{Array, AsArray};
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, Decimal32Type, Decimal64Type, Decimal128Type, Float64Type, Int8Type, Int16Type, Int32Type,
    Int64Type, TimeUnit, TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType, TimestampSecondType, UInt8Type,
    UInt16Type, UInt32Type, UInt64Type,
};
use common::row::columnar::{CellColumn, Form};
use common::value::ValueType;
use std::ops::RangeInclusive;

/// The years 0 to 9999, in days and in microseconds since 1970.
const DAYS: RangeInclusive<i64> = -719_528..=2_932_896;
const MICROS: RangeInclusive<i64> = -62_167_219_200_000_000..=253_402_300_799_999_999;
/// Below these units, and up to this scale, a decimal and its power of ten are exact floats. Their quotient is then rounded correctly.
const MAX_FLOAT_UNITS: u64 = 1_000_000_000_000_000;
const MAX_FLOAT_SCALE: i8 = 18;
/// The longest text or binary value. A row of a thousand such values is still below the size limit of a row as JSON.
const MAX_VALUE_BYTES: usize = 8 << 10;

/// The options of an input that change how its typed values are read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Readings {
    /// Whether some text means null. Values that the row path reads as text may then be null.
    pub(crate) has_null_markers: bool,
    pub(crate) has_time_zone: bool,
}

/// How the values of an array become cells.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Conversion {
    Integers,
    /// `takes_non_finite` says whether NaN and the infinities are converted too.
    Floats {
        takes_non_finite: bool,
    },
    /// The scale is that of the column, and the magnitude of the units must be below `limit`.
    Decimals {
        limit: u64,
    },
    DecimalsAsFloats {
        divisor: f64,
    },
    Bools,
    Dates,
    Timestamps,
    /// The bytes of a value are its cell.
    Bytes,
}

impl Conversion {
    /// The conversion from an Arrow type to the column type `to`, if there is one.
    pub(super) fn of(from: &DataType, logical: Logical, to: ValueType, readings: Readings) -> Option<Self> {
        use DataType as T;
        let is_literal = !readings.has_null_markers;
        Some(match (from, to) {
            (_, ValueType::Int64) if from.is_integer() => Self::Integers,
            (T::Float64, ValueType::Float64) => Self::Floats { takes_non_finite: is_literal },
            (T::Decimal32(_, stored) | T::Decimal64(_, stored) | T::Decimal128(_, stored), ValueType::Decimal { precision, scale })
                if u8::try_from(*stored) == Ok(scale) =>
            {
                Self::Decimals { limit: 10_u64.checked_pow(precision.into()).unwrap_or(u64::MAX) }
            }
            (T::Decimal32(_, scale) | T::Decimal64(_, scale) | T::Decimal128(_, scale), ValueType::Float64)
                if (0..=MAX_FLOAT_SCALE).contains(scale) =>
            {
                Self::DecimalsAsFloats { divisor: 10_u64.pow(scale.unsigned_abs().into()) as f64 }
            }
            (T::Boolean, ValueType::Bool) => Self::Bools,
            (T::Date32, ValueType::Date) if is_literal => Self::Dates,
            (T::Timestamp(..), ValueType::Timestamp) if is_literal && !readings.has_time_zone => Self::Timestamps,
            (T::Utf8 | T::LargeUtf8 | T::Utf8View, ValueType::String) if logical == Logical::Plain => Self::Bytes,
            (T::Binary | T::LargeBinary | T::BinaryView | T::FixedSizeBinary(_), ValueType::Bytes) if logical == Logical::Plain => {
                Self::Bytes
            }
            (T::FixedSizeBinary(16), ValueType::Uuid) if logical == Logical::Uuid && is_literal => Self::Bytes,
            (T::Dictionary(_, values), _) if !matches!(**values, T::Dictionary(..)) => {
                Self::of(values, logical, to, readings).filter(|conversion| *conversion == Self::Bytes)?
            }
            _ => return None,
        })
    }

    /// Appends the leading values of `array` to `out`, and returns their number. It stops once text and binary values have `max_bytes`.
    pub(super) fn append(self, array: &dyn Array, max_bytes: usize, out: &mut CellColumn) -> usize {
        match self {
            Self::Integers => integers(array, out),
            Self::Floats { takes_non_finite } => words::<Float64Type>(array, Form::Words, out, |value| {
                // The row path keeps no payload of a NaN.
                let value = if value.is_nan() { f64::NAN } else { value };
                (takes_non_finite || value.is_finite()).then_some(value.to_bits().cast_signed())
            }),
            Self::Decimals { limit } => decimals(array, Form::Decimals, out, |units| (units.unsigned_abs() < limit).then_some(units)),
            Self::DecimalsAsFloats { divisor } => decimals(array, Form::Words, out, |units| {
                (units.unsigned_abs() < MAX_FLOAT_UNITS).then_some((units as f64 / divisor).to_bits().cast_signed())
            }),
            Self::Bools => {
                let cell = |flag: bool| -> &'static [u8] { if flag { &[1] } else { &[0] } };
                cells(array.as_boolean().iter().map(|flag| flag.map(cell)), usize::MAX, out)
            }
            Self::Dates => words::<Date32Type>(array, Form::Words, out, |days| Some(i64::from(days)).filter(|days| DAYS.contains(days))),
            Self::Timestamps => timestamps(array, out),
            Self::Bytes => bytes(array, max_bytes, out),
        }
    }
}

/// Appends values up to the first one that `convert` does not take.
fn words<T: ArrowPrimitiveType>(array: &dyn Array, form: Form, out: &mut CellColumn, convert: impl Fn(T::Native) -> Option<i64>) -> usize {
    let values: &[T::Native] = array.as_primitive::<T>().values();
    let stops = |(row, value): (usize, &T::Native)| convert(*value).is_none() && array.is_valid(row);
    let count = values.iter().enumerate().position(stops).unwrap_or(values.len());
    let converted = values[..count].iter().map(|value| convert(*value).unwrap_or(0));
    match array.nulls().filter(|nulls| nulls.null_count() > 0) {
        Some(nulls) => out.extend_words(form, converted, (0..count).map(|row| nulls.is_valid(row))),
        None => out.extend_words(form, converted, std::iter::repeat_n(true, count)),
    }
    count
}

fn integers(array: &dyn Array, out: &mut CellColumn) -> usize {
    let form = Form::Words;
    match array.data_type() {
        DataType::Int8 => words::<Int8Type>(array, form, out, |value| Some(value.into())),
        DataType::Int16 => words::<Int16Type>(array, form, out, |value| Some(value.into())),
        DataType::Int32 => words::<Int32Type>(array, form, out, |value| Some(value.into())),
        DataType::Int64 => words::<Int64Type>(array, form, out, Some),
        DataType::UInt8 => words::<UInt8Type>(array, form, out, |value| Some(value.into())),
        DataType::UInt16 => words::<UInt16Type>(array, form, out, |value| Some(value.into())),
        DataType::UInt32 => words::<UInt32Type>(array, form, out, |value| Some(value.into())),
        DataType::UInt64 => words::<UInt64Type>(array, form, out, |value| i64::try_from(value).ok()),
        _ => 0,
    }
}

/// Converts decimals whose units fit 64 bits.
fn decimals(array: &dyn Array, form: Form, out: &mut CellColumn, convert: impl Fn(i64) -> Option<i64>) -> usize {
    match array.data_type() {
        DataType::Decimal32(..) => words::<Decimal32Type>(array, form, out, |units| convert(units.into())),
        DataType::Decimal64(..) => words::<Decimal64Type>(array, form, out, convert),
        DataType::Decimal128(..) => words::<Decimal128Type>(array, form, out, |units| convert(i64::try_from(units).ok()?)),
        _ => 0,
    }
}

fn timestamps(array: &dyn Array, out: &mut CellColumn) -> usize {
    let DataType::Timestamp(unit, _) = array.data_type() else { return 0 };
    let (form, valid) = (Form::Words, |micros: Option<i64>| micros.filter(|micros| MICROS.contains(micros)));
    match unit {
        TimeUnit::Second => words::<TimestampSecondType>(array, form, out, |time| valid(time.checked_mul(1_000_000))),
        TimeUnit::Millisecond => words::<TimestampMillisecondType>(array, form, out, |time| valid(time.checked_mul(1_000))),
        TimeUnit::Microsecond => words::<TimestampMicrosecondType>(array, form, out, |time| valid(Some(time))),
        TimeUnit::Nanosecond => words::<TimestampNanosecondType>(array, form, out, |time| (time % 1_000 == 0).then_some(time / 1_000)),
    }
}

fn bytes(array: &dyn Array, max_bytes: usize, out: &mut CellColumn) -> usize {
    match array.data_type() {
        DataType::Utf8 => cells(array.as_string::<i32>().iter().map(|text| text.map(str::as_bytes)), max_bytes, out),
        DataType::Utf8View => cells(array.as_string_view().iter().map(|text| text.map(str::as_bytes)), max_bytes, out),
        DataType::Dictionary(..) => {
            let dictionary = array.as_any_dictionary();
            let values = dictionary.values().as_ref();
            // Without values all keys are null, and normalising them would panic.
            let keys = if values.is_empty() { Vec::new() } else { dictionary.normalized_keys() };
            let value = |row: usize| keys.get(row).filter(|_| array.is_valid(row)).and_then(|key| bytes_at(values, *key));
            cells((0..array.len()).map(value), max_bytes, out)
        }
        _ => cells((0..array.len()).map(|row| bytes_at(array, row)), max_bytes, out),
    }
}

/// A value of an array of strings or of binary data.
fn bytes_at(array: &dyn Array, row: usize) -> Option<&[u8]> {
    if array.is_null(row) {
        return None;
    }
    Some(match array.data_type() {
        DataType::Utf8 => array.as_string::<i32>().value(row).as_bytes(),
        DataType::LargeUtf8 => array.as_string::<i64>().value(row).as_bytes(),
        DataType::Utf8View => array.as_string_view().value(row).as_bytes(),
        DataType::Binary => array.as_binary::<i32>().value(row),
        DataType::LargeBinary => array.as_binary::<i64>().value(row),
        DataType::BinaryView => array.as_binary_view().value(row),
        _ => array.as_fixed_size_binary().value(row),
    })
}

fn cells<'a>(values: impl Iterator<Item = Option<&'a [u8]>>, max_bytes: usize, out: &mut CellColumn) -> usize {
    let (mut count, mut bytes) = (0, 0);
    for value in values {
        match value {
            Some(value) if value.len() > MAX_VALUE_BYTES || bytes >= max_bytes => break,
            Some(value) => {
                bytes += value.len();
                out.push(value);
            }
            None => out.push_null(),
        }
        count += 1;
    }
    count
}
