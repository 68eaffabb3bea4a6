//! Transposition of staged edits: rows that only set cells go in, and the columns that an SSTable writer takes come out.

use crate::sstable::{ColumnRun, UNNUMBERED};
use bytes::Bytes;
use common::edit::{EditCell, RowEdit};
use common::row::columnar::{CellColumn, Form};
use common::row::packed::PackedColumn;
use std::cmp::Ordering;

/// Each column has a slot for every row, so rows with many different columns are not transposed.
const MAX_COLUMNS: usize = 256;

/// Some edits in key order.
#[derive(Default)]
pub(super) struct EditColumns<'a> {
    keys: Vec<&'a [u8]>,
    timestamps: Vec<i64>,
    seqs: Vec<u64>,
    /// In the order of family and qualifier. A column lacks the slots after its last cell.
    columns: Vec<(PackedColumn, CellColumn)>,
}

impl<'a> EditColumns<'a> {
    /// Adds an edit whose `sets` are in the order of their columns. False if there are too many columns; it is then of no further use.
    pub(super) fn push(&mut self, edit: &RowEdit<'a>, sets: &[EditCell<'_>]) -> bool {
        let mut at = 0;
        for cell in sets {
            at = self.column_of(cell, at);
            let cells = &mut self.columns[at].1;
            cells.resize(self.keys.len());
            cells.push(cell.value);
            at += 1;
        }
        self.keys.push(edit.key);
        self.timestamps.push(edit.timestamp.0);
        self.columns.len() <= MAX_COLUMNS
    }

    /// The position of a cell's column, which is not before `at`. A missing column is inserted.
    fn column_of(&mut self, cell: &EditCell<'_>, mut at: usize) -> usize {
        while let Some(((family, qualifier), _)) = self.columns.get(at) {
            // Row markers are not compared: `memcmp` at the address of an empty `Bytes` costs as much as a cache miss.
            if *family == cell.family && qualifier.is_empty() && cell.qualifier.is_empty() {
                return at;
            }
            match (*family, &qualifier[..]).cmp(&(cell.family, cell.qualifier)) {
                Ordering::Less => at += 1,
                Ordering::Equal => return at,
                Ordering::Greater => break,
            }
        }
        self.columns.insert(at, ((cell.family, Bytes::copy_from_slice(cell.qualifier)), CellColumn::new(Form::Words)));
        at
    }

    pub(super) fn run(&mut self) -> ColumnRun<'_> {
        self.columns.iter_mut().for_each(|(_, cells)| cells.resize(self.keys.len()));
        self.seqs.resize(self.keys.len(), UNNUMBERED.0);
        ColumnRun { keys: &self.keys, timestamps: &self.timestamps, seqs: &self.seqs, columns: &self.columns }
    }
}
