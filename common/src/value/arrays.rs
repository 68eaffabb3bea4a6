//! Value conversion between Stele and Arrow: cells or values go into arrays, and single values come out of them.

use super::cell::{date, each_entry, fixed, flag, interval_parts, units, utf8};
use super::fields::{arrow_type, element_field, struct_fields};
use super::{Value, ValueType, decimal, text, uuid};
use crate::time::Micros;
use crate::{Error, Result};
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, BooleanArray, ListArray, PrimitiveArray, StringBuilder, StructArray};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, Decimal128Type, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType,
    TimestampMicrosecondType,
};
use arrow::error::ArrowError;
use bytes::Bytes;
use std::sync::Arc;

/// Bytes of cells in one array. Arrow's offsets have 31 bits, and the text of a UUID is 2.25 times as long as its cell.
const MAX_ARRAY_BYTES: usize = 900 << 20;

/// An array of [`arrow_type`] with these values.
///
/// # Errors
/// `InvalidArgument` for a value that is not of type `ty`, and for more than 900 MiB of values.
pub fn to_array(ty: ValueType, values: &[Option<Value>]) -> Result<ArrayRef> {
    if let Some(other) = values.iter().flatten().find(|value| value.ty() != ty) {
        return Err(Error::invalid(format!("a column of type {ty} cannot hold a value of type {}", other.ty())));
    }
    let owned: Vec<Option<Bytes>> = values.iter().map(|value| value.as_ref().map(Value::to_cell)).collect();
    let cells: Vec<Option<&[u8]>> = owned.iter().map(|cell| cell.as_deref()).collect();
    array_of_cells(ty, &cells).map_err(|e| Error::invalid(e.message))
}

/// An array of [`arrow_type`] with the values in these cells.
///
/// # Errors
/// `Corrupt` for a cell that is not of type `ty`; `InvalidArgument` for more than 900 MiB of cells.
pub fn array_of_cells(ty: ValueType, cells: &[Option<&[u8]>]) -> Result<ArrayRef> {
    let bytes: usize = cells.iter().flatten().map(|cell| cell.len()).sum();
    if bytes > MAX_ARRAY_BYTES {
        return Err(Error::invalid(format!("one batch has {bytes} bytes of {ty} values; at most {MAX_ARRAY_BYTES} are allowed")));
    }
    let long = |cell: &[u8]| fixed(ty, cell).map(i64::from_be_bytes);
    match ty {
        ValueType::Int64 => primitives::<Int64Type>(ty, cells, long),
        ValueType::Timestamp => primitives::<TimestampMicrosecondType>(ty, cells, long),
        ValueType::Float64 => primitives::<Float64Type>(ty, cells, |cell| fixed(ty, cell).map(f64::from_be_bytes)),
        ValueType::Date => primitives::<Date32Type>(ty, cells, date),
        ValueType::Decimal { precision, scale } => primitives::<Decimal128Type>(ty, cells, |cell| units(precision, scale, cell)),
        ValueType::Interval => primitives::<IntervalMonthDayNanoType>(ty, cells, |cell| {
            interval_parts(cell).map(|(months, days, micros)| IntervalMonthDayNano::new(months, days, micros * 1_000))
        }),
        ValueType::Bool => {
            let flags = cells.iter().map(|cell| cell.map(flag).transpose()).collect::<Result<Vec<Option<bool>>>>()?;
            Ok(Arc::new(BooleanArray::from(flags)))
        }
        ValueType::String | ValueType::Json | ValueType::Uuid => texts(ty, cells, bytes),
        ValueType::Bytes => Ok(Arc::new(cells.iter().copied().collect::<BinaryArray>())),
        ValueType::List(element) => lists(ty, *element, cells),
        ValueType::Struct(fields) => structs(ty, fields, cells),
    }
}

fn nulls(cells: &[Option<&[u8]>]) -> Option<NullBuffer> {
    cells.iter().any(Option::is_none).then(|| cells.iter().map(Option::is_some).collect())
}

fn internal(e: &ArrowError) -> Error {
    Error::internal(format!("arrow: {e}"))
}

fn primitives<T: ArrowPrimitiveType>(
    ty: ValueType,
    cells: &[Option<&[u8]>],
    read: impl Fn(&[u8]) -> Result<T::Native>,
) -> Result<ArrayRef> {
    let mut values: Vec<T::Native> = Vec::with_capacity(cells.len());
    for cell in cells {
        values.push(match *cell {
            Some(cell) => read(cell)?,
            None => T::Native::default(),
        });
    }
    Ok(Arc::new(PrimitiveArray::<T>::new(values.into(), nulls(cells)).with_data_type(arrow_type(ty))))
}

fn texts(ty: ValueType, cells: &[Option<&[u8]>], bytes: usize) -> Result<ArrayRef> {
    let (mut builder, mut scratch) = (StringBuilder::with_capacity(cells.len(), bytes), String::new());
    for cell in cells {
        match *cell {
            None => builder.append_null(),
            Some(cell) if ty == ValueType::Uuid => {
                scratch.clear();
                uuid::write(&fixed(ty, cell)?, &mut scratch);
                builder.append_value(&scratch);
            }
            Some(cell) => builder.append_value(utf8(ty, cell)?),
        }
    }
    Ok(Arc::new(builder.finish()))
}

fn lists(ty: ValueType, element: ValueType, cells: &[Option<&[u8]>]) -> Result<ArrayRef> {
    let (mut elements, mut lengths) = (Vec::new(), Vec::with_capacity(cells.len()));
    for cell in cells {
        let before = elements.len();
        each_entry(ty, cell.unwrap_or_default(), |_, _, entry| {
            elements.push(entry);
            Ok(())
        })?;
        lengths.push(elements.len() - before);
    }
    let (offsets, values) = (OffsetBuffer::<i32>::from_lengths(lengths), array_of_cells(element, &elements)?);
    Ok(Arc::new(ListArray::try_new(element_field(element), offsets, values, nulls(cells)).map_err(|e| internal(&e))?))
}

fn structs(ty: ValueType, fields: &[(String, ValueType)], cells: &[Option<&[u8]>]) -> Result<ArrayRef> {
    let mut columns: Vec<Vec<Option<&[u8]>>> = vec![vec![None; cells.len()]; fields.len()];
    for (row, cell) in cells.iter().enumerate() {
        let Some(cell) = *cell else { continue };
        each_entry(ty, cell, |field, _, entry| {
            columns[field][row] = entry;
            Ok(())
        })?;
    }
    let arrays = fields.iter().zip(&columns).map(|((_, ty), column)| array_of_cells(*ty, column)).collect::<Result<Vec<_>>>()?;
    Ok(Arc::new(StructArray::try_new(struct_fields(fields), arrays, nulls(cells)).map_err(|e| internal(&e))?))
}

/// The value in a row of an array of [`arrow_type`]. The names and the metadata of nested fields are ignored.
///
/// # Errors
/// `InvalidArgument` for a value that `ty` cannot hold: a decimal with too many digits, text that is no UUID, or an interval with
/// a fraction of a microsecond. `Internal` for an array of another type, and for a row outside the array.
pub fn value_at(ty: ValueType, array: &dyn Array, row: usize) -> Result<Option<Value>> {
    if row >= array.len() {
        return Err(Error::internal(format!("row {row} of an array of {} rows", array.len())));
    }
    if array.is_null(row) || *array.data_type() == DataType::Null {
        return Ok(None);
    }
    let other = || Error::internal(format!("an array of {} is read as {ty}", array.data_type()));
    let string = || array.as_string_opt::<i32>().map(|texts| texts.value(row)).ok_or_else(other);
    Ok(Some(match ty {
        ValueType::Int64 => Value::Int64(primitive::<Int64Type>(array, row).ok_or_else(other)?),
        ValueType::Float64 => Value::Float64(primitive::<Float64Type>(array, row).ok_or_else(other)?),
        ValueType::Timestamp => Value::Timestamp(Micros(primitive::<TimestampMicrosecondType>(array, row).ok_or_else(other)?)),
        ValueType::Date => Value::Date(primitive::<Date32Type>(array, row).ok_or_else(other)?),
        ValueType::Bool => Value::Bool(array.as_boolean_opt().ok_or_else(other)?.value(row)),
        ValueType::String => Value::String(string()?.to_owned()),
        ValueType::Json => Value::Json(string()?.to_owned()),
        ValueType::Uuid => text::scalar(ty, string()?).map_err(Error::invalid)?,
        ValueType::Bytes => Value::Bytes(Bytes::copy_from_slice(array.as_binary_opt::<i32>().ok_or_else(other)?.value(row))),
        ValueType::Decimal { precision, scale } => {
            let decimals = array.as_primitive_opt::<Decimal128Type>().filter(|decimals| decimals.scale() == scale.cast_signed());
            decimal_value(decimals.ok_or_else(other)?.value(row), precision, scale)?
        }
        ValueType::Interval => interval_value(primitive::<IntervalMonthDayNanoType>(array, row).ok_or_else(other)?)?,
        ValueType::List(element) => {
            let elements = array.as_list_opt::<i32>().ok_or_else(other)?.value(row);
            Value::List(ty, (0..elements.len()).map(|i| value_at(*element, elements.as_ref(), i)).collect::<Result<_>>()?)
        }
        ValueType::Struct(fields) => {
            let columns = array.as_struct_opt().filter(|found| found.num_columns() == fields.len()).ok_or_else(other)?.columns();
            let entries = fields.iter().zip(columns).map(|((_, ty), column)| value_at(*ty, column.as_ref(), row));
            Value::Struct(ty, entries.collect::<Result<_>>()?)
        }
    }))
}

fn primitive<T: ArrowPrimitiveType>(array: &dyn Array, row: usize) -> Option<T::Native> {
    array.as_primitive_opt::<T>().map(|values| values.value(row))
}

fn decimal_value(units: i128, precision: u8, scale: u8) -> Result<Value> {
    if decimal::fits(units, precision) {
        return Ok(Value::Decimal { units, precision, scale });
    }
    let mut number = String::new();
    decimal::write(units, scale, &mut number);
    Err(Error::invalid(format!("{number} is too large for decimal({precision},{scale}): use a larger precision")))
}

fn interval_value(interval: IntervalMonthDayNano) -> Result<Value> {
    let IntervalMonthDayNano { months, days, nanoseconds } = interval;
    if nanoseconds % 1_000 != 0 {
        return Err(Error::invalid(format!("an interval has a time part of {nanoseconds} ns: round it to whole microseconds")));
    }
    Ok(Value::Interval { months, days, micros: nanoseconds / 1_000 })
}
