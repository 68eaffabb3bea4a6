//! Conversion between row images and Arrow batches.

use super::image::{named_cells, position};
use crate::values::{cast, from_arrow, stored_array};
use bytes::Bytes;
use common::ids::FamilyId;
use common::row::Row;
use common::schema::Table;
use common::value::{Value, array_of_cells, to_array, value_at};
use common::{Error, Result};
use datafusion::arrow::array::{ArrayRef, AsArray, BinaryArray, BinaryBuilder, BooleanArray, MapBuilder, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use query::client::{EXISTS_COLUMN, keyed_schema};
use std::sync::Arc;

/// Rows with the table's [`keyed_schema`].
pub(crate) fn batch_of(table: &Table, rows: &[Row]) -> Result<RecordBatch> {
    let typed = rows.iter().filter(|_| !table.key.is_empty());
    let (schema, keys) = (keyed_schema(table), typed.map(|row| table.key_schema().decode(&row.key)).collect::<Result<Vec<_>>>()?);
    let columns = schema.fields().iter().map(|field| column(table, field, rows, &keys)).collect::<Result<_>>()?;
    RecordBatch::try_new(schema, columns).map_err(from_arrow)
}

/// Changed rows as the input of a query.
pub(crate) fn overlay_of(table: &Table, images: Vec<(Bytes, Option<Row>)>) -> Result<RecordBatch> {
    let exists = BooleanArray::from(images.iter().map(|(_, row)| row.is_some()).collect::<Vec<_>>());
    let rows: Vec<_> = images.into_iter().map(|(key, row)| row.unwrap_or(Row { key, cells: Vec::new() })).collect();
    let (schema, mut columns, _) = batch_of(table, &rows)?.into_parts();
    let mut fields = schema.fields().to_vec();
    fields.push(Arc::new(Field::new(EXISTS_COLUMN, DataType::Boolean, false)));
    columns.push(Arc::new(exists));
    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(from_arrow)
}

fn column(table: &Table, field: &Field, rows: &[Row], keys: &[Vec<Option<Value>>]) -> Result<ArrayRef> {
    let name = field.name();
    if let Some((at, part)) = table.key_part(name) {
        return to_array(part.codec.ty, &keys.iter().map(|key| key[at].clone()).collect::<Vec<_>>());
    }
    if table.key.is_empty() && name == Table::ROW_KEY {
        return Ok(Arc::new(BinaryArray::from_iter_values(rows.iter().map(|row| &row.key))));
    }
    if let Some(column) = table.column(name) {
        let cells = rows.iter().map(|row| position(&row.cells, column.family, &column.stored()).ok().map(|at| &row.cells[at].value[..]));
        return array_of_cells(column.ty, &cells.collect::<Vec<_>>());
    }
    let family = table.family(name).ok_or_else(|| Error::internal(format!("table '{}' has no column '{name}'", table.name)))?;
    cast(&maps(rows, family.id)?, field.data_type())
}

/// A row without undeclared cells has null.
fn maps(rows: &[Row], family: FamilyId) -> Result<ArrayRef> {
    let mut maps = MapBuilder::new(None, BinaryBuilder::new(), BinaryBuilder::new());
    for row in rows {
        for (name, cell) in named_cells(row, family) {
            maps.keys().append_value(name);
            maps.values().append_value(&cell.value);
        }
        maps.append(named_cells(row, family).next().is_some()).map_err(from_arrow)?;
    }
    Ok(Arc::new(maps.finish()))
}

/// The row keys of a batch that starts with the table's key columns.
pub(crate) fn keys_of(table: &Table, batch: &RecordBatch) -> Result<Vec<Bytes>> {
    if table.key.is_empty() {
        let keys = cast(batch.column(0), &DataType::Binary)?;
        return Ok(keys.as_binary::<i32>().iter().map(|key| Bytes::copy_from_slice(key.unwrap_or_default())).collect());
    }
    let schema = table.key_schema();
    let arrays = schema
        .unsalted()
        .iter()
        .zip(batch.columns())
        .map(|(part, array)| stored_array(array, part.codec.ty))
        .collect::<Result<Vec<_>>>()?;
    let key = |row| {
        let parts = schema.unsalted().iter().zip(&arrays).map(|(part, array)| value_at(part.codec.ty, array, row));
        schema.encode_unsalted(&parts.collect::<Result<Vec<_>>>()?)
    };
    (0..batch.num_rows()).map(key).collect()
}
