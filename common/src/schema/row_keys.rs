//! Row keys from Arrow: the key columns of a scan or change scan go in, and the stored key of each row comes out.

use super::keyspec::DATA_PREFIX;
use super::table::{Table, TableKind};
use crate::value::value_at;
use crate::{Error, Result};
use arrow::array::{ArrayRef, AsArray};
use arrow::record_batch::RecordBatch;

/// The key columns of one batch.
#[derive(Debug)]
pub struct RowKeys<'a> {
    table: &'a Table,
    arrays: Vec<&'a ArrayRef>,
}

impl<'a> RowKeys<'a> {
    /// The columns that a scan must ask for. Hidden key parts are among them.
    #[must_use]
    pub fn columns(table: &Table) -> Vec<String> {
        if table.key.is_empty() { vec![Table::ROW_KEY.to_owned()] } else { table.key.iter().map(|part| part.name.clone()).collect() }
    }

    /// The keys of a batch of `table`.
    ///
    /// # Errors
    /// `Internal` if the batch lacks one of [`Self::columns`].
    pub fn of(table: &'a Table, batch: &'a RecordBatch) -> Result<Self> {
        let lacks = |name: &str| Error::internal(format!("a batch of '{}' lacks the key column '{name}'", table.name));
        let arrays =
            Self::columns(table).iter().map(|name| batch.column_by_name(name).ok_or_else(|| lacks(name))).collect::<Result<_>>()?;
        Ok(Self { table, arrays })
    }

    /// Replaces the content of `key` by the stored key of `row`.
    ///
    /// # Errors
    /// `Internal` for a column of another type than a scan gives.
    pub fn write(&self, row: usize, key: &mut Vec<u8>) -> Result<()> {
        key.clear();
        if self.table.key.is_empty() {
            let keys = self.arrays[0].as_binary_opt::<i32>().ok_or_else(|| Error::internal("row keys are not binary"))?;
            key.extend_from_slice(keys.value(row));
            return Ok(());
        }
        key.extend((self.table.kind == TableKind::Derived).then_some(DATA_PREFIX));
        for (part, array) in self.table.key.iter().zip(&self.arrays) {
            part.codec.encode(value_at(part.codec.ty, array.as_ref(), row)?.as_ref(), key)?;
        }
        Ok(())
    }
}
