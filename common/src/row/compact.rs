//! Compact batches: the wire form of a scan's record batches, with frame-of-reference numbers and dictionary-encoded strings.
//!
//! Queries run in other processes than tablets, and a byte is copied about seven times on its way there. Narrowing a value and
//! widening it again costs less than that.
//!
//! A compact batch is itself a record batch of one row, so it travels in an ordinary Arrow IPC stream:
//!
//! | Column | Content |
//! |---|---|
//! | First | Binary: the number of rows (little-endian `u32`), then a tag and its data for each original column |
//! | One for each original column | A list of the original field: the values of `PLAIN`, the entries of `DICTIONARY`, else empty |
//!
//! The encoder also accepts a `Dictionary(UInt32, _)` array for a string column and a `Decimal64` array for a decimal column.
//! The decoder returns the types of the schema.

mod numbers;
#[cfg(test)]
mod tests;

use crate::{Error, Result};
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, Date32Array, Decimal128Array, Float64Array, Int64Array, ListArray, RecordBatch,
    RecordBatchOptions, TimestampMicrosecondArray, UInt32Array, new_empty_array,
};
use arrow::buffer::{Buffer, OffsetBuffer};
use arrow::compute::{TakeOptions, take};
use arrow::datatypes::{
    DataType, Date32Type, Decimal64Type, Decimal128Type, Field, FieldRef, Float64Type, Int64Type, Schema, SchemaRef, TimeUnit,
    TimestampMicrosecondType, UInt32Type,
};
use arrow::error::ArrowError;
use numbers::{FLOAT_SCALES, Input, float_of, float_scale, put, units_of};
use std::collections::HashMap;
use std::sync::Arc;

/// The key in the metadata of a schema that marks its batches as compact.
const MARKER: &str = "stele.compact";

/// The values are in the column's list.
const PLAIN: u8 = 0;
/// The values follow as [numbers].
const INTEGERS: u8 = 1;
/// Positions in the column's list follow as [numbers].
const DICTIONARY: u8 = 2;
/// A position in [`FLOAT_SCALES`] follows, and then the values times that scale as [numbers].
const SCALED_FLOATS: u8 = 3;

/// The schema of the compact form of batches with this schema.
#[must_use]
pub fn compact_schema(schema: &Schema) -> SchemaRef {
    let list = |field: &FieldRef| Field::new("", DataType::List(field.clone()), false);
    let fields: Vec<Field> = std::iter::once(Field::new("", DataType::Binary, false)).chain(schema.fields().iter().map(list)).collect();
    Arc::new(Schema::new_with_metadata(fields, HashMap::from([(MARKER.to_owned(), String::new())])))
}

/// The inverse of [`compact_schema`]. `None` for the schema of plain batches.
#[must_use]
pub fn original_schema(compact: &Schema) -> Option<SchemaRef> {
    if !compact.metadata().contains_key(MARKER) {
        return None;
    }
    let fields: Option<Vec<FieldRef>> = compact.fields().iter().skip(1).map(|list| item(list).cloned()).collect();
    Some(Arc::new(Schema::new(fields?)))
}

fn item(list: &Field) -> Option<&FieldRef> {
    if let DataType::List(item) = list.data_type() { Some(item) } else { None }
}

/// The compact form of `batch`. `schema` comes from [`compact_schema`].
///
/// # Errors
/// `Internal` if the batch does not fit the schema, or exceeds 2 GiB.
pub fn encode(schema: &SchemaRef, batch: &RecordBatch) -> Result<RecordBatch> {
    let too_large = |_| Error::internal("a batch is too large to be sent");
    let mut packed = Vec::with_capacity(batch.num_columns() * (32 + 2 * batch.num_rows()) + 4);
    packed.extend(i32::try_from(batch.num_rows()).map_err(too_large)?.to_le_bytes());
    let mut columns: Vec<ArrayRef> = Vec::with_capacity(schema.fields().len());
    for (field, column) in schema.fields().iter().filter_map(|list| item(list)).zip(batch.columns()) {
        let listed = put_column(column, &mut packed).unwrap_or_else(|| new_empty_array(field.data_type()));
        let list = ListArray::try_new(field.clone(), OffsetBuffer::from_lengths([listed.len()]), listed, None).map_err(unfit)?;
        columns.push(Arc::new(list));
    }
    let offsets = OffsetBuffer::new(vec![0, i32::try_from(packed.len()).map_err(too_large)?].into());
    columns.insert(0, Arc::new(BinaryArray::try_new(offsets, Buffer::from_vec(packed), None).map_err(unfit)?));
    RecordBatch::try_new(schema.clone(), columns).map_err(unfit)
}

fn unfit(e: ArrowError) -> Error {
    Error::internal(format!("a batch does not fit the schema of its scan: {e}"))
}

/// Appends a column's tag and data. Returns the content of its list, if it has any.
fn put_column(column: &ArrayRef, out: &mut Vec<u8>) -> Option<ArrayRef> {
    if let Some(dictionary) = column.as_dictionary_opt::<UInt32Type>() {
        out.push(DICTIONARY);
        put(dictionary.keys().values().iter().map(|code| i64::from(*code)).collect(), dictionary.keys().nulls(), out);
        return Some(dictionary.values().clone());
    }
    if let Some(values) = integers(column.as_ref()) {
        out.push(INTEGERS);
        put(values, column.nulls(), out);
        return None;
    }
    if let Some((scale, units)) = column.as_primitive_opt::<Float64Type>().and_then(|floats| scaled(floats.values())) {
        out.extend([SCALED_FLOATS, scale as u8]);
        put(units, column.nulls(), out);
        return None;
    }
    out.push(PLAIN);
    Some(column.clone())
}

/// The values of a column, if they are integers of up to 64 bits.
fn integers(column: &dyn Array) -> Option<Vec<i64>> {
    Some(match column.data_type() {
        DataType::Int64 => column.as_primitive::<Int64Type>().values().to_vec(),
        DataType::Timestamp(TimeUnit::Microsecond, None) => column.as_primitive::<TimestampMicrosecondType>().values().to_vec(),
        DataType::Decimal64(..) => column.as_primitive::<Decimal64Type>().values().to_vec(),
        DataType::Date32 => column.as_primitive::<Date32Type>().values().iter().map(|days| i64::from(*days)).collect(),
        DataType::Decimal128(..) => {
            let units = column.as_primitive::<Decimal128Type>().values();
            let lost_bits = units.iter().fold(0_i128, |lost, units| lost | (*units ^ i128::from(*units as i64)));
            (lost_bits == 0).then(|| units.iter().map(|units| *units as i64).collect())?
        }
        _ => return None,
    })
}

fn scaled(floats: &[f64]) -> Option<(usize, Vec<i64>)> {
    let at = float_scale(floats)?;
    Some((at, floats.iter().map(|float| units_of(*float, FLOAT_SCALES[at])).collect()))
}

/// The original batch, and about how many bytes less its compact form has. `schema` comes from [`original_schema`].
///
/// # Errors
/// `Unavailable` if the batch is damaged.
pub fn decode(schema: &SchemaRef, compact: &RecordBatch) -> Result<(RecordBatch, usize)> {
    try_decode(schema, compact).ok_or_else(|| Error::unavailable("a compact batch of a scan is damaged"))
}

fn try_decode(schema: &SchemaRef, compact: &RecordBatch) -> Option<(RecordBatch, usize)> {
    let (packed, lists) = compact.columns().split_first().filter(|_| compact.num_rows() == 1)?;
    let packed = packed.as_binary_opt::<i32>()?.value(0);
    let (mut input, mut columns, mut expanded) = (Input::new(packed)?, Vec::with_capacity(lists.len()), 0);
    for (field, list) in schema.fields().iter().zip(lists) {
        let (tag, list) = (input.byte()?, list.as_list_opt::<i32>()?);
        let column = take_column(tag, field.data_type(), list, &mut input)?;
        expanded += if tag == PLAIN { 0 } else { column.get_buffer_memory_size() };
        columns.push(column);
    }
    let options = RecordBatchOptions::new().with_row_count(Some(input.rows));
    let batch = RecordBatch::try_new_with_options(schema.clone(), columns, &options).ok().filter(|_| input.is_done())?;
    Some((batch, expanded.saturating_sub(packed.len())))
}

fn take_column(tag: u8, ty: &DataType, list: &ListArray, input: &mut Input<'_>) -> Option<ArrayRef> {
    let column: ArrayRef = match (tag, ty) {
        (PLAIN, _) => list.value(0),
        (DICTIONARY, _) => {
            let (codes, nulls) = input.numbers(|code| code as u32)?;
            take(&list.value(0), &UInt32Array::new(codes, nulls), Some(TakeOptions { check_bounds: true })).ok()?
        }
        (INTEGERS, DataType::Int64) => {
            let (values, nulls) = input.numbers(|value| value)?;
            Arc::new(Int64Array::new(values, nulls))
        }
        (INTEGERS, DataType::Timestamp(TimeUnit::Microsecond, None)) => {
            let (values, nulls) = input.numbers(|value| value)?;
            Arc::new(TimestampMicrosecondArray::new(values, nulls))
        }
        (INTEGERS, DataType::Date32) => {
            let (days, nulls) = input.numbers(|days| days as i32)?;
            Arc::new(Date32Array::new(days, nulls))
        }
        (INTEGERS, DataType::Decimal128(..)) => {
            let (units, nulls) = input.numbers(i128::from)?;
            Arc::new(Decimal128Array::new(units, nulls).with_data_type(ty.clone()))
        }
        (SCALED_FLOATS, DataType::Float64) => {
            let scale = *FLOAT_SCALES.get(usize::from(input.byte()?))?;
            let (values, nulls) = input.numbers(move |units| float_of(units, scale))?;
            Arc::new(Float64Array::new(values, nulls))
        }
        _ => return None,
    };
    Some(column)
}
