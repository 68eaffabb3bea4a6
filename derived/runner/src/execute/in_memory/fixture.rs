//! Fixture rows of unit tests: converts input rows to record batches, and expected rows to the form in which they are compared.

use crate::table::encode::json_text;
use cluster_client::rows::values::from_json;
use common::schema::Table;
use common::value::{Value, ValueType, to_array};
use common::{Error, Result};
use datafusion::arrow::array::{ArrayRef, MapBuilder, MapFieldNames, RecordBatch, StringBuilder, new_null_array};
use datafusion::arrow::datatypes::Field;
use datafusion::arrow::error::ArrowError;
use derived::definition::unit_test::FixtureRow;
use serde_json::Value as Json;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A row by column, each value as JSON text; null is left out. A decimal is in quotes, so that it is not compared like a float.
pub type ShownRow = BTreeMap<String, String>;

/// The form of a column's JSON text in a [`ShownRow`].
pub(super) fn shown_value(table: &Table, name: &str, json: &str) -> String {
    if matches!(type_of(table, name), Some(ValueType::Decimal { .. })) { format!("\"{json}\"") } else { json.to_owned() }
}

/// An expected row in the form of the computed rows. An unquoted number with more digits than YAML keeps is compared like a float.
///
/// # Errors
/// `InvalidArgument`, naming the field that the table does not have or whose value is of another type.
pub fn expected(table: &Table, row: &FixtureRow) -> Result<ShownRow> {
    let mut out = ShownRow::new();
    for (name, value) in row {
        let ty = type_of(table, name).ok_or_else(|| {
            let names =
                table.key.iter().filter(|p| !p.hidden).map(|p| p.name.as_str()).chain(table.columns.iter().map(|c| c.name.as_str()));
            Error::invalid(format!("'{name}' is not a column; there are {}", names.collect::<Vec<_>>().join(", ")))
        })?;
        if value.is_number() && has_rounded_decimal(ty, value) {
            out.insert(name.clone(), value.to_string());
        } else if let Some(value) = typed(name, ty, value)? {
            out.insert(name.clone(), shown_value(table, name, &json_text(&value)));
        }
    }
    Ok(out)
}

fn type_of(table: &Table, name: &str) -> Option<ValueType> {
    let part = table.key_part(name).filter(|(_, p)| !p.hidden).map(|(_, p)| p.codec.ty);
    part.or_else(|| table.column(name).map(|c| c.ty))
}

fn typed(name: &str, ty: ValueType, value: &Json) -> Result<Option<Value>> {
    let wrong = |e: String| Error::invalid(format!("field '{name}': {e}"));
    if has_rounded_decimal(ty, value) {
        return Err(wrong(format!("YAML keeps only {} digits of the number in {value}: write it in quotes", f64::DIGITS)));
    }
    let raw = RawValue::from_string(value.to_string()).map_err(|e| wrong(e.to_string()))?;
    from_json(ty, &raw).map_err(wrong)
}

/// Whether a decimal was read as a float that may differ from the digits in the file.
fn has_rounded_decimal(ty: ValueType, value: &Json) -> bool {
    match (ty, value) {
        (ValueType::Decimal { .. }, Json::Number(number)) if number.is_f64() => {
            let digits = number.as_f64().unwrap_or_default().to_string().replace(['-', '.'], "");
            digits.trim_matches('0').len() > f64::DIGITS as usize
        }
        (ValueType::List(element), Json::Array(items)) => items.iter().any(|item| has_rounded_decimal(*element, item)),
        (ValueType::Struct(members), _) => members.iter().any(|(name, ty)| value.get(name).is_some_and(|v| has_rounded_decimal(*ty, v))),
        _ => false,
    }
}

/// The rows of a table, whose members are key parts, columns and undeclared attributes by their names.
pub(super) fn batch(table: &Table, rows: &[FixtureRow]) -> Result<RecordBatch> {
    let in_row = |(at, row): (usize, &FixtureRow)| check(table, row).map_err(|e| e.context(format!("row {}", at + 1)));
    rows.iter().enumerate().try_for_each(in_row)?;
    let schema = table.arrow_schema();
    let columns = schema.fields().iter().map(|field| column(table, field, rows)).collect::<Result<Vec<_>>>()?;
    RecordBatch::try_new(schema, columns).map_err(misfit)
}

fn check(table: &Table, row: &FixtureRow) -> Result<()> {
    if let Some(name) = row.keys().find(|name| table.undeclared.is_none() && type_of(table, name).is_none()) {
        return Err(Error::invalid(format!("the table has no column '{name}' and takes no undeclared attributes")));
    }
    match table.key.iter().find(|p| !p.hidden && !p.codec.nullable && row.get(&p.name).is_none_or(Json::is_null)) {
        Some(part) => Err(Error::invalid(format!("field '{}' is part of the key and missing", part.name))),
        None => Ok(()),
    }
}

fn column(table: &Table, field: &Field, rows: &[FixtureRow]) -> Result<ArrayRef> {
    let name = field.name();
    if let Some(ty) = type_of(table, name) {
        let value = |(at, row): (usize, &FixtureRow)| {
            typed(name, ty, row.get(name).unwrap_or(&Json::Null)).map_err(|e| e.context(format!("row {}", at + 1)))
        };
        return to_array(ty, &rows.iter().enumerate().map(value).collect::<Result<Vec<_>>>()?);
    }
    match table.undeclared.and_then(|id| table.family_by_id(id)).is_some_and(|family| family.name == *name) {
        true => attributes(table, rows),
        false => Ok(new_null_array(field.data_type(), rows.len())),
    }
}

/// The undeclared attributes of each row, as a map from name to JSON text.
fn attributes(table: &Table, rows: &[FixtureRow]) -> Result<ArrayRef> {
    let names = MapFieldNames { entry: "entries".into(), key: "keys".into(), value: "values".into() };
    let mut maps = MapBuilder::new(Some(names), StringBuilder::new(), StringBuilder::new());
    for row in rows {
        for (name, value) in row.iter().filter(|(name, _)| type_of(table, name).is_none()) {
            maps.keys().append_value(name);
            maps.values().append_value(value.to_string());
        }
        maps.append(true).map_err(misfit)?;
    }
    Ok(Arc::new(maps.finish()))
}

fn misfit(error: ArrowError) -> Error {
    Error::invalid(format!("its rows do not fit: {error}"))
}
