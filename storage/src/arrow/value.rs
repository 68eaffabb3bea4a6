//! Single values of cells, and what to say of those that are not of their column's type.

use common::key::PartRef;
use common::schema::Table;
use common::value::{Value, ValueType};
use common::{Error, Result};

/// The value of type `ty` in a cell's bytes.
///
/// # Errors
/// `Corrupt` if it is not one.
pub(super) fn cell_ref(ty: ValueType, cell: &[u8]) -> Result<PartRef<'_>> {
    Ok(match ty {
        ValueType::Int64 | ValueType::Timestamp => PartRef::Int(i64::from_be_bytes(eight(cell, ty.name())?)),
        ValueType::Date => PartRef::Int(i64::from(day(i64::from_be_bytes(eight(cell, ty.name())?))?)),
        ValueType::Float64 => PartRef::Float(f64::from_be_bytes(eight(cell, ty.name())?)),
        ValueType::Bool => PartRef::Bool(flag(cell)?),
        ValueType::String | ValueType::Json => PartRef::Text(text(cell)?),
        ValueType::Bytes => PartRef::Bytes(cell),
        ValueType::Decimal { .. } | ValueType::Uuid | ValueType::Interval | ValueType::List(_) | ValueType::Struct(_) => {
            Value::check_cell(ty, cell)?;
            PartRef::Bytes(cell)
        }
    })
}

pub(super) fn eight(cell: &[u8], ty: &str) -> Result<[u8; 8]> {
    cell.try_into().map_err(|_| Error::corrupt(format!("a value of {} bytes is not a {ty}", cell.len())))
}

pub(super) fn day(days: i64) -> Result<i32> {
    i32::try_from(days).map_err(|_| Error::corrupt(format!("{days} days since 1970 are not a date")))
}

pub(super) fn flag(cell: &[u8]) -> Result<bool> {
    match cell {
        [0] => Ok(false),
        [1] => Ok(true),
        _ => Err(Error::corrupt(format!("a value of {} bytes is not a bool", cell.len()))),
    }
}

pub(super) fn text(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).map_err(|e| Error::corrupt(format!("{} bytes are not text: {e}", bytes.len())))
}

/// A row key behind its table's prefix.
///
/// # Errors
/// `Corrupt` if it has another one.
pub(super) fn behind_prefix<'k>(table: &Table, key: &'k [u8], prefix: &[u8]) -> Result<&'k [u8]> {
    // An empty one lies nowhere. To compare with it reads nothing, but by an instruction that some processors take 60 ns for where there is
    // no memory, which was a third of what a scan cost.
    if prefix.is_empty() {
        return Ok(key);
    }
    key.strip_prefix(prefix).ok_or_else(|| {
        let first = table.key.first().map_or(Table::ROW_KEY, |p| p.name.as_str());
        wrong(table, first, key, &Error::corrupt("the key lacks its table's prefix"))
    })
}

/// An error that names table, column and key.
pub(super) fn wrong(table: &Table, column: &str, key: &[u8], e: &Error) -> Error {
    Error::new(e.kind, format!("table '{}', column '{column}', row {}: {}", table.name, show_key(table, key), e.message))
}

/// A row key as people know it: its parts, or its bytes if it has none or does not decode.
fn show_key(table: &Table, key: &[u8]) -> String {
    match table.key_schema().decode(key) {
        Ok(values) if !values.is_empty() => {
            let part = |(part, value): (&common::schema::KeyPart, _)| format!("{}={value:?}", part.name);
            table.key.iter().zip(values).map(part).collect::<Vec<_>>().join(", ")
        }
        _ => format!("'{}'", key.escape_ascii()),
    }
}
