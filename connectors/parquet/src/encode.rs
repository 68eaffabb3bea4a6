//! Changes as Parquet files. A row has the table's columns, the stamp of its pass, and a flag for deletes.

use arrow::array::{ArrayRef, BooleanArray, Int64Array, RecordBatch, RecordBatchReader};
use arrow::datatypes::{DataType, Field, Schema as ArrowSchema, SchemaRef};
use bytes::Bytes;
use common::value::{Value, ValueType, arrow_field, to_array};
use connector_api::export::{RowChange, Schema};
use connector_api::{Failure, Result};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_reader::ParquetRecordBatchReader;
use parquet::basic::{Compression, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use std::sync::Arc;

pub const STAMP_COLUMN: &str = "_stele_stamp";
pub const DELETED_COLUMN: &str = "_stele_deleted";
/// Rows that a merge decodes at a time. Large values can come from a small file.
const MERGE_BATCH_ROWS: usize = 64;

pub fn record_batch(schema: &Schema, changes: &[RowChange], stamp: i64) -> Result<RecordBatch> {
    let (mut fields, mut arrays) = (Vec::new(), Vec::<ArrayRef>::new());
    for (i, (name, ty)) in schema.columns.iter().enumerate() {
        let ty = stored_type(*ty)?;
        let value = |change: &RowChange| {
            let (RowChange::Upsert { row, .. } | RowChange::Delete(row)) = change;
            stored_value(row.get(i)?.as_ref(), ty)
        };
        arrays.push(to_array(ty, &changes.iter().map(value).collect::<Vec<_>>())?);
        fields.push(arrow_field(name, ty, true));
    }
    let deleted: Vec<_> = changes.iter().map(|change| matches!(change, RowChange::Delete(_))).collect();
    fields.extend([Field::new(STAMP_COLUMN, DataType::Int64, false), Field::new(DELETED_COLUMN, DataType::Boolean, false)]);
    arrays.push(Arc::new(Int64Array::from_value(stamp, changes.len())));
    arrays.push(Arc::new(BooleanArray::from(deleted)));
    RecordBatch::try_new(Arc::new(ArrowSchema::new(fields)), arrays).map_err(Failure::transient)
}

pub fn file(rows: &RecordBatch) -> Result<Vec<u8>, ParquetError> {
    let mut writer = writer(rows.schema())?;
    writer.write(rows)?;
    writer.into_inner()
}

/// Concatenates files of one schema.
pub fn merge(files: Vec<Bytes>) -> Result<Vec<u8>, ParquetError> {
    let readers = files.into_iter().map(|file| ParquetRecordBatchReader::try_new(file, MERGE_BATCH_ROWS)).collect::<Result<Vec<_>, _>>()?;
    let mut writer = writer(readers.first().ok_or_else(|| ParquetError::General("no files to merge".into()))?.schema())?;
    for rows in readers.into_iter().flatten() {
        writer.write(&rows?)?;
    }
    writer.into_inner()
}

fn writer(schema: SchemaRef) -> Result<ArrowWriter<Vec<u8>>, ParquetError> {
    let properties = WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default())).build();
    ArrowWriter::try_new(Vec::new(), schema, Some(properties))
}

/// Intervals become ISO 8601 text, because Parquet's own have neither a sign nor microseconds.
fn stored_type(ty: ValueType) -> common::Result<ValueType> {
    match ty {
        ValueType::Interval => Ok(ValueType::String),
        ValueType::List(element) => ValueType::list(stored_type(*element)?),
        ValueType::Struct(fields) => {
            ValueType::structure(fields.iter().map(|(name, ty)| Ok((name.clone(), stored_type(*ty)?))).collect::<common::Result<_>>()?)
        }
        _ => Ok(ty),
    }
}

fn stored_value(value: Option<&Value>, ty: ValueType) -> Option<Value> {
    Some(match (value?, ty) {
        (interval @ Value::Interval { .. }, _) => Value::String(interval.to_text()),
        (Value::List(_, entries), ValueType::List(element)) => {
            Value::List(ty, entries.iter().map(|entry| stored_value(entry.as_ref(), *element)).collect())
        }
        (Value::Struct(_, entries), ValueType::Struct(fields)) => {
            Value::Struct(ty, entries.iter().zip(fields).map(|(entry, field)| stored_value(entry.as_ref(), field.1)).collect())
        }
        (value, _) => value.clone(),
    })
}
