//! Primary and foreign keys. The row key is the primary key, and there are no foreign keys.

use super::objects::Readable;
use crate::tables::CATALOG;
use arrow::array::{ArrayRef, Int32Array, RecordBatch, StringArray};
use arrow::datatypes::{DataType, Field, Schema};
use arrow_flight::error::Result;
use arrow_flight::sql::CommandGetPrimaryKeys;
use common::schema::Table;
use std::sync::Arc;

pub fn primary(command: &CommandGetPrimaryKeys, tables: &[Readable]) -> Result<RecordBatch> {
    let matches = |wanted: &Option<String>, name: &str| wanted.as_deref().is_none_or(|wanted| wanted == name);
    let (mut rows, mut positions) = (Vec::new(), Vec::new());
    let key_name = format!("{}_pkey", command.table);
    for table in tables {
        let (dataset, name) = table.path();
        if name == command.table && matches(&command.db_schema, dataset) && matches(&command.catalog, CATALOG) {
            for (position, column) in (1..).zip(key_columns(table)) {
                rows.push([CATALOG, dataset, name, column, &key_name]);
                positions.push(position);
            }
        }
    }
    let texts = (0..5).map(|at| Arc::new(StringArray::from_iter_values(rows.iter().map(|row| row[at]))) as ArrayRef);
    let columns = texts.chain([Arc::new(Int32Array::from(positions)) as ArrayRef]).collect();
    let fields =
        [column_fields(""), vec![Field::new("key_name", DataType::Utf8, true), Field::new("key_sequence", DataType::Int32, false)]];
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields.concat())), columns)?)
}

/// Empty if the caller sees only a part of the key, which is not unique.
fn key_columns(readable: &Readable) -> Vec<&str> {
    let (spec, visible) = (&readable.table.spec, readable.columns());
    let names = if spec.key.is_empty() { vec![Table::ROW_KEY] } else { spec.unsalted_key().map(|part| part.name.as_str()).collect() };
    if names.iter().all(|name| visible.column_with_name(name).is_some()) { names } else { Vec::new() }
}

pub fn foreign() -> RecordBatch {
    let constraint = vec![
        Field::new("key_sequence", DataType::Int32, false),
        Field::new("fk_key_name", DataType::Utf8, true),
        Field::new("pk_key_name", DataType::Utf8, true),
        Field::new("update_rule", DataType::UInt8, false),
        Field::new("delete_rule", DataType::UInt8, false),
    ];
    RecordBatch::new_empty(Arc::new(Schema::new([column_fields("pk_"), column_fields("fk_"), constraint].concat())))
}

/// The fields that name a column.
fn column_fields(prefix: &str) -> Vec<Field> {
    let levels = [("catalog", true), ("db_schema", true), ("table", false), ("column", false)];
    levels.map(|(level, is_nullable)| Field::new(format!("{prefix}{level}_name"), DataType::Utf8, is_nullable)).into()
}
