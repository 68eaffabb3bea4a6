//! Packed rows from a client: checks them against the schema, and formats them as NDJSON.

use super::JsonRows;
use crate::rows::bounded::check_depth;
use crate::rows::values::is_json;
use common::key::PartRef;
use common::row::packed::{PackedColumn, PackedRows};
use common::schema::{KeySchema, ROW_ID, StoredQualifier};
use common::value::{Value, ValueType};
use common::{Error, Result};

impl JsonRows {
    /// Checks that each row has a valid key, the timestamp that its key implies, and valid cells of the table's columns.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the first column or row that does not fit.
    pub fn verify(&self, rows: &PackedRows) -> Result<()> {
        let misfit = |what: String| Error::invalid(format!("the packed rows do not fit table '{}': {what}", self.table.name));
        let type_of =
            |(at, column): (usize, &PackedColumn)| self.cell_type(column).ok_or_else(|| misfit(format!("column {at} is unknown")));
        let types = rows.columns().iter().enumerate().map(type_of).collect::<Result<Vec<_>>>()?;
        let (keys, mut scratch) = (self.table.key_schema(), Vec::new());
        for (row, number) in rows.iter().zip(1_u64..) {
            if !is_key(&keys, row.head.key, &mut scratch) || row.head.timestamp != keys.event_time(row.head.key) {
                return Err(misfit(format!("row {number} has an invalid key or timestamp")));
            }
            if let Some((column, _)) = row.cells().find(|(column, cell)| !is_cell(types[*column], cell)) {
                return Err(misfit(format!("row {number} has an invalid value in column {column}")));
            }
        }
        Ok(())
    }

    /// One JSON object for each row of a table with key parts. Reading the lines gives the same rows.
    ///
    /// # Errors
    /// `Corrupt` if a key or a cell does not decode.
    pub fn to_ndjson(&self, rows: &PackedRows) -> Result<String> {
        let (writer, mut text) = (self.packed_writer(rows)?, Vec::new());
        for row in rows.iter() {
            writer.write(&row, &mut text)?;
            text.push(b'\n');
        }
        Ok(String::from_utf8(text).expect("the writer produces UTF-8"))
    }

    /// The type of a column's cells, which is `None` for the row marker. The outer `None` means that JSON cannot write the column.
    pub(super) fn cell_type(&self, (family, qualifier): &PackedColumn) -> Option<Option<ValueType>> {
        match StoredQualifier::decode(qualifier).ok()? {
            StoredQualifier::Marker => (*family == self.table.marker_family()).then_some(None),
            StoredQualifier::Declared(id) => {
                let column = &self.table.columns[self.index.position(id)?];
                (column.family == *family).then_some(Some(column.ty))
            }
            StoredQualifier::Named(name) => {
                let is_attribute = Some(*family) == self.table.undeclared && !self.roles.contains_key(str::from_utf8(&name).ok()?);
                (is_attribute && !self.index.is_aggregate(*family)).then_some(Some(ValueType::Json))
            }
        }
    }
}

pub(super) fn is_cell(ty: Option<ValueType>, cell: &[u8]) -> bool {
    match ty {
        None => cell.is_empty(),
        Some(ValueType::Int64 | ValueType::Float64 | ValueType::Timestamp) => cell.len() == 8,
        Some(ValueType::Json) => str::from_utf8(cell).is_ok_and(|text| is_json(text) && check_depth(text.trim_start()).is_ok()),
        Some(ty) => Value::check_cell(ty, cell).is_ok(),
    }
}

/// Whether `key` is the encoding of some values of the table's key parts.
pub(super) fn is_key(keys: &KeySchema<'_>, key: &[u8], scratch: &mut Vec<u8>) -> bool {
    // Salts, hidden parts and floats can decode although no values encode to them. Such keys are encoded again.
    if keys.parts().iter().any(|part| part.hidden || part.codec.ty == ValueType::Float64) {
        let Ok(values) = keys.decode(key) else { return false };
        let values = &values[usize::from(keys.salt().is_some())..];
        let hides_nothing = keys.unsalted().iter().zip(values).all(|(part, value)| !part.hidden || value.is_none() || part.name == ROW_ID);
        return hides_nothing && keys.encode_unsalted(values).is_ok_and(|encoded| encoded[..] == *key);
    }
    let mut rest = key;
    let decodes = keys.parts().iter().all(|part| match part.codec.decode_ref(&mut rest, scratch) {
        Ok(Some(PartRef::Int(days))) if part.codec.ty == ValueType::Date => i32::try_from(days).is_ok(),
        decoded => decoded.is_ok(),
    });
    decodes && rest.is_empty()
}
