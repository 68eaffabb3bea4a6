//! Columnar rows: the batches of a bulk load, from the file reader to the SSTable writer.
//!
//! A row sets one or more cells. Their timestamp is the event time in its key, or else the server's. The rows are in input order.
//!
//! - `cells` is a column in memory, and `encoded` is a column of a batch.
//! - `size` has the limits of one load, which is a list of batches.
//!
//! ```text
//! batch     version u8, 1 · replaces u8 · rows u32 · columns u32 · the keys, as a column · the columns, by family and qualifier
//! column    family u32 · length u32 · stored qualifier
//!           flags u8: form (0 words, 1 decimals, 2 bytes) + (4 if a bitmap follows) + (8 if a row without a cell clears the column)
//!           bitmap: a bit for each row that has a cell, least significant first
//!           integers: the word of each row, or the end of its bytes
//!           the bytes
//! integers  base i64 · width u8 (0, 1, 2, 4 or 8) · each value minus the base, in that many bytes
//! ```
//!
//! All numbers are little-endian.

mod cells;
mod encoded;
mod size;

pub use cells::{CellColumn, Form};
pub use encoded::{EncodedColumn, RowAt};
pub use size::{LoadSize, MAX_BATCH_COLUMNS, MAX_BATCH_ROWS, MAX_BATCH_SLOTS, MAX_LOAD_BATCHES, MAX_LOAD_BYTES};

use super::packed::PackedColumn;
use crate::ids::FamilyId;
use crate::key::check_key;
use crate::{Error, Result};
use bytes::Bytes;
use encoded::{Input, put_number};
use std::sync::Arc;

const FORMAT: u8 = 1;

/// A column of a new batch.
#[derive(Clone, Copy, Debug)]
pub struct NewColumn<'a> {
    /// Its family and stored qualifier.
    pub name: &'a PackedColumn,
    /// A slot for each row.
    pub cells: &'a CellColumn,
    /// See [`EncodedColumn::clears`].
    pub clears: bool,
}

/// An encoded batch of at least one row. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct ColumnarRows {
    encoded: Bytes,
    rows: usize,
    replaces: bool,
    keys: EncodedColumn,
    columns: Arc<[EncodedColumn]>,
}

impl ColumnarRows {
    /// Encodes a row for each of `keys`, whose form is [`Form::Bytes`]. With `replaces`, each row deletes the stored one first.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub fn encode(keys: &CellColumn, mut columns: Vec<NewColumn<'_>>, replaces: bool) -> Result<Self> {
        columns.retain(|column| column.clears || column.cells.present().contains(&true));
        columns.sort_by_key(|column| column.name);
        let data_bytes: usize = columns.iter().map(|column| column.cells.data_bytes()).sum();
        let mut out = Vec::with_capacity(keys.data_bytes() + data_bytes + (4 * keys.len() + 32) * (columns.len() + 1));
        out.extend_from_slice(&[FORMAT, u8::from(replaces)]);
        put_number(&mut out, keys.len());
        put_number(&mut out, columns.len());
        EncodedColumn::encode(&(FamilyId(0), Bytes::new()), keys, false, &mut out);
        columns.iter().for_each(|column| EncodedColumn::encode(column.name, column.cells, column.clears, &mut out));
        out.shrink_to_fit();
        Self::decode(&out.into())
    }

    /// Reads the batch at the start of `bytes`, whose memory it shares. It checks the structure, and the limits of sizes.
    ///
    /// # Errors
    /// `InvalidArgument`, naming what does not fit.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        let mut input = Input(bytes.clone());
        let Some([FORMAT, replaces @ (0 | 1)]) = input.array::<2>() else { return Err(malformed("the format version is unknown")) };
        let fits = |(rows, count): &(usize, usize)| {
            (1..=MAX_BATCH_ROWS).contains(rows) && *count <= MAX_BATCH_COLUMNS && rows * count <= MAX_BATCH_SLOTS
        };
        let (rows, count) = input.number().zip(input.number()).filter(fits).ok_or_else(|| malformed("a batch is empty or too large"))?;
        let are_keys = |keys: &EncodedColumn| keys.form() == Form::Bytes && (0..rows).all(|row| check_key(keys.bytes(row)).is_ok());
        let keys = EncodedColumn::decode(&mut input, rows).filter(are_keys).ok_or_else(|| malformed("a key is truncated or invalid"))?;
        let columns: Option<Vec<_>> = (0..count).map(|_| EncodedColumn::decode(&mut input, rows)).collect();
        let columns = columns.ok_or_else(|| malformed("a column is truncated, or exceeds a limit"))?;
        if !columns.is_sorted_by(|a, b| a.name() < b.name()) {
            return Err(malformed("the columns are out of order"));
        }
        if !columns.iter().any(EncodedColumn::is_dense) && !(0..rows).all(|row| columns.iter().any(|column| column.has(row))) {
            return Err(malformed("a row has no cell"));
        }
        Ok(Self { encoded: bytes.slice(..bytes.len() - input.0.len()), rows, replaces: replaces == 1, keys, columns: columns.into() })
    }

    /// Reads the concatenated batches of one load.
    ///
    /// # Errors
    /// As [`Self::decode`] and [`LoadSize::check`].
    pub fn decode_all(bytes: &Bytes) -> Result<Vec<Self>> {
        let (mut batches, mut size) = (Vec::new(), LoadSize::default());
        while size.bytes < bytes.len() {
            let batch = Self::decode(&bytes.slice(size.bytes..))?;
            size.add(&batch);
            size.check()?;
            batches.push(batch);
        }
        Ok(batches)
    }

    /// The bytes that [`Self::decode`] reads.
    #[must_use]
    pub fn encoded(&self) -> &Bytes {
        &self.encoded
    }

    /// The number of rows.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Whether each row deletes the stored one first.
    #[must_use]
    pub fn replaces(&self) -> bool {
        self.replaces
    }

    /// Whether any row deletes stored cells.
    #[must_use]
    pub fn has_deletes(&self) -> bool {
        self.replaces || self.columns.iter().any(EncodedColumn::clears)
    }

    /// The key of `row`.
    #[must_use]
    #[inline]
    pub fn key(&self, row: usize) -> &[u8] {
        self.keys.bytes(row)
    }

    /// The keys in the order of the rows.
    pub fn keys(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        (0..self.rows).map(|row| self.key(row))
    }

    /// Bytes of the longest key.
    #[must_use]
    pub fn longest_key(&self) -> usize {
        self.keys.longest()
    }

    /// The columns, in the order of family and qualifier.
    #[must_use]
    pub fn columns(&self) -> &[EncodedColumn] {
        &self.columns
    }

    /// The batch of the rows at `indices`.
    ///
    /// # Errors
    /// `InvalidArgument` if there are none.
    pub fn select(&self, indices: &[u32]) -> Result<Self> {
        let rows: Vec<RowAt> = indices.iter().map(|row| RowAt { batch: 0, row: *row }).collect();
        let gather = |column: &EncodedColumn| {
            let mut cells = CellColumn::default();
            cells.gather(&[Some(column)], &rows);
            cells
        };
        let mut keys = CellColumn::default();
        indices.iter().for_each(|row| keys.push(self.key(*row as usize)));
        let cells: Vec<CellColumn> = self.columns.iter().map(gather).collect();
        let columns = self.columns.iter().zip(&cells).map(|(of, cells)| NewColumn { name: of.name(), cells, clears: of.clears() });
        Self::encode(&keys, columns.collect(), self.replaces)
    }
}

fn malformed(why: &str) -> Error {
    Error::invalid(format!("the columnar rows cannot be read: {why}"))
}
