//! Named rows: cells with family names and qualifiers in place of stored ids.

use crate::row::Row;
use crate::schema::{StoredQualifier, Table};
use crate::time::Micros;
use crate::{Error, Result};
use bytes::Bytes;

/// The bytes that [`NamedRow::weight`] adds for each cell.
const CELL_OVERHEAD_BYTES: usize = 32;

/// A cell as a Bigtable client sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedCell {
    /// The family name.
    pub family: Bytes,
    /// The qualifier.
    pub qualifier: Bytes,
    /// The timestamp.
    pub timestamp: Micros,
    /// The value.
    pub value: Bytes,
    /// Empty unless a filter has set it.
    pub label: Bytes,
}

impl NamedCell {
    /// The family name and the qualifier.
    #[must_use]
    pub fn column(&self) -> (&[u8], &[u8]) {
        (&self.family, &self.qualifier)
    }

    /// An estimate of its bytes in a message.
    #[must_use]
    pub fn weight(&self) -> usize {
        CELL_OVERHEAD_BYTES + self.family.len() + self.qualifier.len() + self.value.len() + self.label.len()
    }
}

/// A row as a Bigtable client sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedRow {
    /// The row key.
    pub key: Bytes,
    /// Sorted by family name, qualifier and descending timestamp.
    pub cells: Vec<NamedCell>,
}

impl NamedRow {
    /// Names the cells of a stored row. Row markers, hidden families and dropped columns are left out.
    ///
    /// # Errors
    /// `Corrupt` if a stored qualifier does not decode.
    pub fn of(table: &Table, mut row: Row) -> Result<Self> {
        let mut cells = Vec::with_capacity(row.cells.len());
        for run in row.cells.chunk_by_mut(|a, b| a.family == b.family) {
            let Some(family) = table.family_by_id(run[0].family).filter(|family| !family.hidden) else { continue };
            let family = Bytes::copy_from_slice(family.name.as_bytes());
            for cell in run {
                let Some(qualifier) = qualifier(table, &cell.qualifier)? else { continue };
                let (timestamp, value) = (cell.timestamp, std::mem::take(&mut cell.value));
                cells.push(NamedCell { family: family.clone(), qualifier, timestamp, value, label: Bytes::new() });
            }
        }
        cells.sort_by(|a, b| a.column().cmp(&b.column()).then(b.timestamp.cmp(&a.timestamp)));
        Ok(Self { key: row.key, cells })
    }

    /// An estimate of its bytes in a message.
    #[must_use]
    pub fn weight(&self) -> usize {
        self.key.len() + self.cells.iter().map(NamedCell::weight).sum::<usize>()
    }

    pub(super) fn check_size(&self) -> Result<()> {
        let (bytes, max) = (self.weight(), crate::limits::MAX_ROW_BYTES);
        if bytes <= max {
            return Ok(());
        }
        let key = self.key.escape_ascii();
        Err(Error::refused(format!("row '{key}' has {bytes} bytes, and a read returns at most {max}: filter its columns or versions")))
    }
}

fn qualifier(table: &Table, stored: &Bytes) -> Result<Option<Bytes>> {
    Ok(match StoredQualifier::decode(stored)? {
        StoredQualifier::Named(name) => Some(name),
        StoredQualifier::Declared(id) => table.column_by_id(id).map(|column| Bytes::copy_from_slice(column.qualifier.as_bytes())),
        StoredQualifier::Marker => None,
    })
}
