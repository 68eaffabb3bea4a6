//! Stored rows of a derived table: separates visible from hidden cells, decodes values, and computes the row checksum.

use super::encode::{OutputCell, instant};
use bytes::Bytes;
use common::edit::EditCell;
use common::ids::FamilyId;
use common::row::{Cell, Row};
use common::schema::Table;
use common::time::Micros;
use common::value::Value;
use common::{Error, Result};
use derived::artifact::OutputWindow;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// A stored row's cells, the shown ones apart from merge parts.
pub struct StoredRow {
    /// The row key.
    pub key: Bytes,
    /// What readers see, sorted by family and qualifier.
    pub shown: Vec<OutputCell>,
    /// Cells of hidden families, sorted alike.
    pub hidden: Vec<OutputCell>,
}

impl StoredRow {
    /// Takes a row of `table` apart.
    #[must_use]
    pub fn of(table: &Table, row: Row) -> Self {
        let cell = |c: Cell| OutputCell { family: c.family, qualifier: c.qualifier, value: c.value };
        let is_hidden = |family: FamilyId| table.family_by_id(family).is_some_and(|f| f.hidden);
        let (hidden, shown) = row.cells.into_iter().map(cell).partition(|c| is_hidden(c.family));
        Self { key: row.key, shown, hidden }
    }

    /// When the row is, by the table's time column.
    ///
    /// # Errors
    /// `Corrupt` if it has no time or does not decode: runs write no such row.
    pub fn time(&self, table: &Table, window: &OutputWindow) -> Result<Micros> {
        let value = match table.key_part(&window.time_column) {
            Some((at, _)) => table.key_schema().decode(&self.key)?.swap_remove(at),
            None => self.column(table, &window.time_column)?,
        };
        let none = || Error::corrupt(format!("table '{}': a stored row without its time column '{}'", table.name, window.time_column));
        value.and_then(|v| instant(window, &v)).ok_or_else(none)
    }

    fn column(&self, table: &Table, name: &str) -> Result<Option<Value>> {
        let Some(declared) = table.column(name) else { return Ok(None) };
        let stored = declared.stored();
        let cell = self.shown.iter().find(|c| c.family == declared.family && c.qualifier == stored);
        cell.map(|c| Value::from_cell(declared.ty, &c.value)).transpose()
    }
}

/// The value of a key part or column in a row with this key and these packed cells.
///
/// # Errors
/// `Corrupt` if it does not decode.
pub fn value_in(table: &Table, name: &str, key: &[u8], cells: &[u8]) -> Result<Option<Value>> {
    if let Some((at, _)) = table.key_part(name) {
        return Ok(table.key_schema().decode(key)?.swap_remove(at));
    }
    let Some(declared) = table.column(name) else { return Ok(None) };
    let cell = EditCell::unpack(cells).flatten().find(|cell| cell.family == declared.family && cell.qualifier == declared.stored());
    cell.map(|cell| Value::from_cell(declared.ty, &Bytes::copy_from_slice(cell.value))).transpose()
}

/// What a window record's checksum adds up: XXH3 of packed cells, seeded with that of their key.
#[must_use]
pub fn checksum(key: &[u8], cells: &[u8]) -> u64 {
    xxh3_64_with_seed(cells, xxh3_64(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksums_are_those_that_records_hold() {
        let cells = OutputCell::pack(&[OutputCell { family: FamilyId(300), qualifier: "q".into(), value: "value".into() }]);
        assert_eq!(cells, b"\xFB\x2C\x01\x01q\x05value");
        assert_eq!(checksum(b"key", &cells), 0x99ED_5051_0A2A_7B06);
    }
}
