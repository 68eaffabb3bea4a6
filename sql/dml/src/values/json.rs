//! JSON output for maps, structs and lists of lists.

use common::Result;
use common::value::text::{is_json, write_string};
use common::value::{Value, ValueType, arrow_type, value_at};
use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field};

/// Appends one value of `array`, which has the type of `field`.
pub(super) fn write(field: &Field, array: &dyn Array, row: usize, out: &mut String) -> Result<()> {
    if array.is_null(row) {
        out.push_str("null");
        return Ok(());
    }
    match array.data_type() {
        DataType::List(element) => list(element, &array.as_list::<i32>().value(row), out),
        DataType::LargeList(element) => list(element, &array.as_list::<i64>().value(row), out),
        DataType::FixedSizeList(element, _) => list(element, &array.as_fixed_size_list().value(row), out),
        DataType::Struct(fields) => sequence(['{', '}'], fields.len(), out, |at, out| {
            write_string(fields[at].name(), out);
            out.push(':');
            write(&fields[at], array.as_struct().column(at), row, out)
        }),
        DataType::Map(..) => {
            let entries = array.as_map().value(row);
            sequence(['{', '}'], entries.len(), out, |at, out| {
                let key = scalar(&entries.fields()[0], entries.column(0), at)?;
                write_string(&key.map(|key| readable(key).to_text()).unwrap_or_default(), out);
                out.push(':');
                map_value(&entries.fields()[1], entries.column(1), at, out)
            })
        }
        _ => {
            write_scalar(scalar(field, array, row)?, out);
            Ok(())
        }
    }
}

/// The values of the map of undeclared attributes are JSON text.
fn map_value(field: &Field, values: &dyn Array, at: usize, out: &mut String) -> Result<()> {
    if values.data_type().is_nested() {
        return write(field, values, at, out);
    }
    match scalar(field, values, at)? {
        Some(Value::String(text)) if is_json(&text) => out.push_str(&text),
        other => write_scalar(other.map(readable), out),
    }
    Ok(())
}

/// The qualifiers and cells of a column family are bytes. They are shown as text if they are, or else as a `bytea`.
fn readable(value: Value) -> Value {
    let Value::Bytes(bytes) = &value else { return value };
    let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0') && !text.starts_with("\\x"));
    Value::String(text.map_or_else(|| format!("\\x{}", hex::encode(bytes)), str::to_owned))
}

fn write_scalar(value: Option<Value>, out: &mut String) {
    match value {
        Some(value) => value.write_json(out),
        None => out.push_str("null"),
    }
}

fn scalar(field: &Field, array: &dyn Array, row: usize) -> Result<Option<Value>> {
    let ty = ValueType::of_field(field).unwrap_or(ValueType::String);
    value_at(ty, &cast(&array.slice(row, 1), &arrow_type(ty)).map_err(|e| query::from_datafusion(&e.into()))?, 0)
}

fn list(element: &Field, elements: &dyn Array, out: &mut String) -> Result<()> {
    sequence(['[', ']'], elements.len(), out, |at, out| write(element, elements, at, out))
}

fn sequence([open, close]: [char; 2], count: usize, out: &mut String, item: impl Fn(usize, &mut String) -> Result<()>) -> Result<()> {
    out.push(open);
    for at in 0..count {
        if at > 0 {
            out.push(',');
        }
        item(at, out)?;
    }
    out.push(close);
    Ok(())
}
