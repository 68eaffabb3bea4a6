//! Typed access to one output column of a query, cast to the type that the table stores.

use super::interval::intervals;
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, MapArray, RecordBatch, StringArray, StructArray};
use arrow::buffer::{BooleanBuffer, NullBuffer, ScalarBuffer};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Date32Type, Decimal128Type, Field, Float64Type, Int64Type, TimestampMicrosecondType};
use arrow::json::writer::{EncoderOptions, make_encoder};
use bytes::Bytes;
use common::schema::arrow_type;
use common::time::Micros;
use common::value::{Value, ValueType};
use common::{Error, Result};
use std::borrow::Cow;
use std::sync::Arc;

/// An output column, cast to what its target stores.
pub struct TypedColumn {
    values: Values,
    nulls: Option<NullBuffer>,
}

/// By [`ValueType`].
enum Values {
    Int64(ScalarBuffer<i64>),
    Float64(ScalarBuffer<f64>),
    String(StringArray),
    Json(StringArray),
    Bool(BooleanBuffer),
    Timestamp(ScalarBuffer<i64>),
    Date(ScalarBuffer<i32>),
    Bytes(BinaryArray),
    /// Decimals, UUIDs, intervals, lists and structs.
    Other(Vec<Option<Value>>),
}

impl TypedColumn {
    /// The column of this name, cast to `ty`.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the column, if it is missing or as [`Self::cast`].
    pub fn of(batch: &RecordBatch, name: &str, ty: ValueType, first_row: usize) -> Result<Self> {
        let array = batch.column_by_name(name).ok_or_else(|| {
            let has: Vec<_> = batch.schema().fields().iter().map(|f| f.name().clone()).collect();
            Error::invalid(format!("the query gives no column '{name}'; it gives {}", has.join(", ")))
        })?;
        Self::cast(array, ty, first_row).map_err(|e| e.context(format!("column '{name}'")))
    }

    /// Casts `array` to `ty`. `first_row` is the number of its first row, for messages.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the row and the value that does not fit.
    pub fn cast(array: &ArrayRef, ty: ValueType, first_row: usize) -> Result<Self> {
        let array = match (array.data_type(), ty) {
            (DataType::Null, _) => return Ok(Self::holding(vec![None; array.len()])),
            (DataType::Dictionary(_, values), _) => return Self::cast(&cast_rows(array, values, ty, first_row)?, ty, first_row),
            (_, ValueType::Interval | ValueType::List(_) | ValueType::Struct(_)) => Arc::clone(array),
            (from, _) if *from == arrow_type(ty) => Arc::clone(array),
            (nested, ValueType::Json) if nested.is_nested() => to_json(array)?,
            // Through text, because Arrow's direct cast rounds twice and can miss the nearest float.
            (from, ValueType::Float64) if from.is_decimal() => {
                return Self::cast(&cast_rows(array, &DataType::Utf8, ty, first_row)?, ty, first_row);
            }
            _ => cast_rows(array, &arrow_type(ty), ty, first_row)?,
        };
        let values = match ty {
            ValueType::Int64 => Values::Int64(array.as_primitive::<Int64Type>().values().clone()),
            ValueType::Float64 => Values::Float64(array.as_primitive::<Float64Type>().values().clone()),
            ValueType::String => Values::String(array.as_string().clone()),
            ValueType::Json => Values::Json(array.as_string().clone()),
            ValueType::Bool => Values::Bool(array.as_boolean().values().clone()),
            ValueType::Timestamp => Values::Timestamp(array.as_primitive::<TimestampMicrosecondType>().values().clone()),
            ValueType::Date => Values::Date(array.as_primitive::<Date32Type>().values().clone()),
            ValueType::Bytes => Values::Bytes(array.as_binary().clone()),
            ValueType::Decimal { precision, scale } => Values::Other(decimals(&array, precision, scale, first_row)?),
            ValueType::Uuid => Values::Other(uuids(array.as_string(), first_row)?),
            ValueType::Interval => Values::Other(intervals(&array)?),
            ValueType::List(element) => Values::Other(lists(&array, ty, *element, first_row)?),
            ValueType::Struct(members) => Values::Other(structs(&array, ty, members, first_row)?),
        };
        Ok(Self { values, nulls: array.nulls().cloned() })
    }

    fn holding(values: Vec<Option<Value>>) -> Self {
        Self { values: Values::Other(values), nulls: None }
    }

    /// The value in `row`, counted within this batch.
    #[must_use]
    pub fn value(&self, row: usize) -> Option<Value> {
        Some(match self.present(row)? {
            Values::Int64(values) => Value::Int64(values[row]),
            Values::Float64(values) => Value::Float64(values[row]),
            Values::String(values) => Value::String(values.value(row).to_owned()),
            Values::Json(values) => Value::Json(values.value(row).to_owned()),
            Values::Bool(values) => Value::Bool(values.value(row)),
            Values::Timestamp(values) => Value::Timestamp(Micros(values[row])),
            Values::Date(values) => Value::Date(values[row]),
            Values::Bytes(values) => Value::Bytes(Bytes::copy_from_slice(values.value(row))),
            Values::Other(values) => values[row].clone()?,
        })
    }

    /// The same as [a cell holds it](Value::to_cell). A number lies in `room`, so that the common types need no allocation.
    pub(super) fn cell<'a>(&'a self, row: usize, room: &'a mut [u8; 8]) -> Option<Cow<'a, [u8]>> {
        *room = match self.present(row)? {
            Values::Int64(values) | Values::Timestamp(values) => values[row].to_be_bytes(),
            Values::Float64(values) => values[row].to_be_bytes(),
            Values::Date(values) => i64::from(values[row]).to_be_bytes(),
            Values::String(values) | Values::Json(values) => return Some(Cow::Borrowed(values.value(row).as_bytes())),
            Values::Bool(values) => return Some(Cow::Borrowed(if values.value(row) { b"\x01".as_slice() } else { b"\x00".as_slice() })),
            Values::Bytes(values) => return Some(Cow::Borrowed(values.value(row))),
            Values::Other(values) => return Some(Cow::Owned(Vec::from(values[row].as_ref()?.to_cell()))),
        };
        Some(Cow::Borrowed(&room[..]))
    }

    fn present(&self, row: usize) -> Option<&Values> {
        self.nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)).then_some(&self.values)
    }
}

/// Arrow does not check that the result of arithmetic is within the precision of its type.
fn decimals(array: &ArrayRef, precision: u8, scale: u8, first_row: usize) -> Result<Vec<Option<Value>>> {
    let (numbers, limit) = (array.as_primitive::<Decimal128Type>(), 10_u128.pow(u32::from(precision)));
    match numbers.iter().position(|units| units.is_some_and(|units| units.unsigned_abs() >= limit)) {
        Some(row) => Err(Error::invalid(format!("row {}: the value does not fit into decimal({precision},{scale})", first_row + row))),
        None => Ok(numbers.iter().map(|units| units.map(|units| Value::Decimal { units, precision, scale })).collect()),
    }
}

fn uuids(texts: &StringArray, first_row: usize) -> Result<Vec<Option<Value>>> {
    let parse = |row: usize, text: &str| Value::parse(ValueType::Uuid, text).map_err(|e| e.context(format!("row {}", first_row + row)));
    texts.iter().enumerate().map(|(row, text)| text.map(|text| parse(row, text)).transpose()).collect()
}

fn lists(array: &ArrayRef, ty: ValueType, element: ValueType, first_row: usize) -> Result<Vec<Option<Value>>> {
    let list = |row: usize| -> Result<Value> {
        let items = match array.data_type() {
            DataType::List(_) => array.as_list::<i32>().value(row),
            DataType::LargeList(_) => array.as_list::<i64>().value(row),
            DataType::FixedSizeList(..) => array.as_fixed_size_list().value(row),
            DataType::ListView(_) => array.as_list_view::<i32>().value(row),
            DataType::LargeListView(_) => array.as_list_view::<i64>().value(row),
            other => return Err(Error::invalid(format!("{other} cannot be converted to {ty}"))),
        };
        let column = TypedColumn::cast(&items, element, 1).map_err(|e| e.context(format!("the list in row {}", first_row + row)))?;
        Ok(Value::List(ty, (0..items.len()).map(|at| column.value(at)).collect()))
    };
    (0..array.len()).map(|row| array.is_valid(row).then(|| list(row)).transpose()).collect()
}

fn structs(array: &ArrayRef, ty: ValueType, members: &[(String, ValueType)], first_row: usize) -> Result<Vec<Option<Value>>> {
    let fitting: Option<&StructArray> = array.as_struct_opt().filter(|structs| structs.num_columns() == members.len());
    let structs = fitting.ok_or_else(|| Error::invalid(format!("{} cannot be converted to {ty}", array.data_type())))?;
    let mut columns = Vec::with_capacity(members.len());
    for ((name, member), values) in members.iter().zip(structs.columns()) {
        columns.push(TypedColumn::cast(values, *member, first_row).map_err(|e| e.context(format!("field '{name}'")))?);
    }
    let value = |row: usize| Value::Struct(ty, columns.iter().map(|column| column.value(row)).collect());
    Ok((0..array.len()).map(|row| array.is_valid(row).then(|| value(row))).collect())
}

/// A cast to `to`, on the way to `ty`, that can name the first row that does not fit.
fn cast_rows(array: &ArrayRef, to: &DataType, ty: ValueType, first_row: usize) -> Result<ArrayRef> {
    let lossy = CastOptions { safe: true, ..CastOptions::default() };
    let wrong = |e| Error::invalid(format!("{} cannot be converted to {ty}: {e}", array.data_type()));
    let cast = cast_with_options(array, to, &lossy).map_err(wrong)?;
    if cast.logical_null_count() == array.logical_null_count() {
        return Ok(cast);
    }
    let nulls = array.logical_nulls();
    let was_null = |row: usize| nulls.as_ref().is_some_and(|n| n.is_null(row));
    match (0..array.len()).find(|&row| cast.is_null(row) && !was_null(row)) {
        None => Ok(cast),
        Some(row) => {
            let value = arrow::util::display::array_value_to_string(array, row).unwrap_or_else(|_| "?".into());
            Err(Error::invalid(format!("row {}: '{value}' does not fit into {ty}", first_row + row)))
        }
    }
}

/// Lists, structs and maps as JSON text. A map of text to text is one of undeclared attributes: its values are JSON already.
fn to_json(array: &ArrayRef) -> Result<ArrayRef> {
    if let DataType::Map(entries, _) = array.data_type()
        && let DataType::Struct(fields) = entries.data_type()
        && fields.iter().all(|f| *f.data_type() == DataType::Utf8)
    {
        return Ok(Arc::new(attributes_to_json(array.as_map())));
    }
    let options = EncoderOptions::default().with_explicit_nulls(true);
    let field = Arc::new(Field::new("value", array.data_type().clone(), true));
    let mut encoder = make_encoder(&field, array, &options)
        .map_err(|e| Error::invalid(format!("{} cannot be converted to json: {e}", array.data_type())))?;
    let mut texts = Vec::with_capacity(array.len());
    for row in 0..array.len() {
        let mut text = Vec::new();
        if !array.is_null(row) {
            encoder.encode(row, &mut text);
        }
        let text = String::from_utf8(text).map_err(|_| Error::internal("the JSON encoder produced invalid UTF-8"))?;
        texts.push((!array.is_null(row)).then_some(text));
    }
    Ok(Arc::new(StringArray::from(texts)))
}

fn attributes_to_json(map: &MapArray) -> StringArray {
    let one = |row: usize| {
        let entries = map.value(row);
        let (keys, values) = (entries.column(0).as_string::<i32>(), entries.column(1).as_string::<i32>());
        let member = |i: usize| {
            let value = if values.is_null(i) { "null" } else { values.value(i) };
            format!("{}:{value}", serde_json::Value::from(keys.value(i)))
        };
        format!("{{{}}}", (0..entries.len()).map(member).collect::<Vec<_>>().join(","))
    };
    (0..map.len()).map(|row| (!map.is_null(row)).then(|| one(row))).collect()
}
