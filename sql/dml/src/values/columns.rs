//! Result columns: an Arrow array goes in, and datums come out.

use super::datum::Datum;
use super::json;
use common::schema::SqlType;
use common::value::{ValueType, arrow_type};
use common::{Error, Reason, Result};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch, StringArray};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Field, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, IntervalMonthDayNanoType, IntervalUnit,
    Time64MicrosecondType, TimeUnit, TimestampMicrosecondType,
};
use datafusion::arrow::error::ArrowError;
use query::client::{PgType, Scalar};
use sql_dialect::client::{SessionZone, jsonb_text};
use std::sync::Arc;

pub(crate) fn from_arrow(error: ArrowError) -> Error {
    query::from_datafusion(&error.into())
}

pub(crate) fn array_bytes(array: &ArrayRef) -> usize {
    array.to_data().get_slice_memory_size().unwrap_or_default()
}

/// The values of each row of a batch.
pub fn rows_of(batch: &RecordBatch) -> Result<Vec<Vec<Datum>>> {
    let mut rows: Vec<_> = (0..batch.num_rows()).map(|_| Vec::with_capacity(batch.num_columns())).collect();
    for (field, array) in batch.schema_ref().fields().iter().zip(batch.columns()) {
        rows.iter_mut().zip(datums_of(field, array)?).for_each(|(row, datum)| row.push(datum));
    }
    Ok(rows)
}

/// The values of a result column. A `numeric` loses the zeros that storage has added.
pub fn datums_of(field: &Field, array: &ArrayRef) -> Result<Vec<Datum>> {
    let mut all = datums(PgType::of_field(field), array)?;
    let Some(SqlType::Numeric(scale)) = SqlType::of_field(field) else { return Ok(all) };
    for datum in &mut all {
        if let Datum::Numeric(number) = datum
            && number.fractional_digit_count() > scale.into()
        {
            *number = number.with_scale(number.normalized().fractional_digit_count().max(scale.into()));
        }
    }
    Ok(all)
}

/// A result column in the Arrow type of a stored one.
pub fn stored_array(array: &ArrayRef, ty: ValueType) -> Result<ArrayRef> {
    if matches!(array.data_type(), DataType::Time32(_) | DataType::Time64(_)) {
        return Ok(Arc::new(StringArray::from_iter(datums(Scalar::Time.into(), array)?.iter().map(|time| time.text(SessionZone::UTC)))));
    }
    cast(array, &arrow_type(ty)).map_err(|e| Reason::DataException.error(format!("a value does not fit the type {ty}: {e}")))
}

/// The values of an array of type `ty`.
pub fn datums(ty: PgType, array: &ArrayRef) -> Result<Vec<Datum>> {
    match array.data_type() {
        DataType::Null => Ok(vec![Datum::Null; array.len()]),
        DataType::List(element) | DataType::LargeList(element) | DataType::FixedSizeList(element, _) if ty.is_array => {
            let list = |list: Option<ArrayRef>| list.map_or(Ok(Datum::Null), |list| datums(ty.scalar.into(), &list).map(Datum::Array));
            cast(array, &DataType::List(element.clone()))?.as_list::<i32>().iter().map(list).collect()
        }
        _ => {
            let array = conform(ty.scalar, array)?;
            (0..array.len()).map(|row| if array.is_null(row) { Ok(Datum::Null) } else { datum(ty.scalar, &array, row) }).collect()
        }
    }
}

fn datum(ty: Scalar, array: &ArrayRef, row: usize) -> Result<Datum> {
    let text = || array.as_string::<i32>().value(row);
    Ok(match ty {
        Scalar::Bool => Datum::Bool(array.as_boolean().value(row)),
        Scalar::Int2 => Datum::Int(array.as_primitive::<Int16Type>().value(row).into()),
        Scalar::Int4 => Datum::Int(array.as_primitive::<Int32Type>().value(row).into()),
        Scalar::Int8 => Datum::Int(array.as_primitive::<Int64Type>().value(row)),
        Scalar::Float4 => Datum::Float(array.as_primitive::<Float32Type>().value(row).into()),
        Scalar::Float8 => Datum::Float(array.as_primitive::<Float64Type>().value(row)),
        Scalar::Numeric => Datum::parse(ty.into(), text(), SessionZone::UTC)?,
        Scalar::Text | Scalar::Uuid | Scalar::Json => Datum::Text(text().to_owned()),
        Scalar::Jsonb => Datum::Text(jsonb_text(text()).as_deref().unwrap_or(text()).to_owned()),
        Scalar::Bytea => Datum::Bytes(array.as_binary::<i32>().value(row).to_vec()),
        Scalar::Date => Datum::Date(array.as_primitive::<Date32Type>().value(row).into()),
        Scalar::Time => Datum::Time(array.as_primitive::<Time64MicrosecondType>().value(row)),
        Scalar::Timestamp => Datum::WallClock(array.as_primitive::<TimestampMicrosecondType>().value(row)),
        Scalar::Timestamptz => Datum::Instant(array.as_primitive::<TimestampMicrosecondType>().value(row)),
        Scalar::Interval => Datum::Interval(array.as_primitive::<IntervalMonthDayNanoType>().value(row)),
    })
}

/// A cast that fails for a value that does not fit.
pub fn cast(array: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    if array.data_type() == to {
        return Ok(array.clone());
    }
    cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() }).map_err(from_arrow)
}

/// Casts an array to the one Arrow type that stands for `ty`.
pub fn conform(ty: Scalar, array: &ArrayRef) -> Result<ArrayRef> {
    let to = match ty {
        Scalar::Json | Scalar::Jsonb if array.data_type().is_nested() => return documents(array),
        // A literal of more than 38 digits is a float, whose text can have an exponent.
        Scalar::Numeric if array.data_type().is_floating() => return conform(ty, &cast(array, &DataType::Decimal128(38, 18))?),
        Scalar::Bool => DataType::Boolean,
        Scalar::Int2 => DataType::Int16,
        Scalar::Int4 => DataType::Int32,
        Scalar::Int8 => DataType::Int64,
        Scalar::Float4 => DataType::Float32,
        Scalar::Float8 => DataType::Float64,
        Scalar::Numeric | Scalar::Text | Scalar::Uuid | Scalar::Json | Scalar::Jsonb => DataType::Utf8,
        Scalar::Bytea => DataType::Binary,
        Scalar::Date => DataType::Date32,
        Scalar::Time => DataType::Time64(TimeUnit::Microsecond),
        Scalar::Timestamp | Scalar::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, None),
        Scalar::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
    };
    cast(array, &to)
}

fn documents(array: &ArrayRef) -> Result<ArrayRef> {
    let field = Field::new("", array.data_type().clone(), true);
    let document = |row| {
        let mut text = String::new();
        json::write(&field, array, row, &mut text).map(|()| text)
    };
    Ok(Arc::new((0..array.len()).map(|row| array.is_valid(row).then(|| document(row)).transpose()).collect::<Result<StringArray>>()?))
}
