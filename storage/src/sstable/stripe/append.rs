//! Column-wise input of a stripe: whole columns are appended, without a pass over the cells of each row.

use super::{CELL_BYTES, Stripe};
use crate::format::CellKind;
use crate::sstable::block::column::{CellValues, Values};
use crate::sstable::block::overflow::OverflowColumn;
use crate::sstable::layout::Layout;
use crate::sstable::names::Names;
use common::ids::Seq;
use common::row::columnar::{CellColumn, Form};
use common::row::packed::PackedColumn;

const DECIMAL_BYTES: usize = size_of::<i128>();

/// Rows in key order, given as columns. Each row has at least one cell, and is [small](Layout::is_small).
#[derive(Clone, Copy, Debug)]
pub(crate) struct ColumnRun<'a> {
    pub(crate) keys: &'a [&'a [u8]],
    /// The timestamp of all cells of each row.
    pub(crate) timestamps: &'a [i64],
    pub(crate) seq: Seq,
    /// In the order of family and qualifier, each with a slot for every row.
    pub(crate) columns: &'a [(PackedColumn, CellColumn)],
}

impl Stripe {
    /// Has the effect of [`Self::add`] for each row of `run`.
    pub(in crate::sstable) fn append(&mut self, run: &ColumnRun<'_>, names: &mut Names, layout: &Layout) {
        let (first, spills) = (self.rows(), self.spills.len());
        for (key, timestamp) in run.keys.iter().zip(run.timestamps) {
            self.begin_row(key, (*timestamp, run.seq.0));
            self.end_row(key.len());
        }
        names.begin_row();
        for ((family, qualifier), cells) in run.columns.iter().filter(|(_, cells)| cells.present().contains(&true)) {
            let column = self.column_of(*family, qualifier, names, layout);
            let (count, bytes) = match column {
                OverflowColumn::Listed(place) => {
                    let at = self.slot(place, names.kind(place));
                    let numbers = self.append_words(at, first, cells).map(|count| (count, count * size_of::<i64>()));
                    let numbers = numbers.or_else(|| self.append_decimals(at, first, cells).map(|count| (count, count * DECIMAL_BYTES)));
                    let (count, bytes) = numbers.unwrap_or_else(|| self.append_cells((Some(at), column), first, cells));
                    let statistics = &mut names.dictionary.columns[place as usize];
                    statistics.cells += count as u64;
                    statistics.bytes += bytes as u64;
                    (count, bytes)
                }
                OverflowColumn::Named(_) => self.append_cells((None, column), first, cells),
            };
            self.bytes += bytes + count * CELL_BYTES;
        }
        // The sort is stable, so the cells of a row stay in the order of their columns.
        self.spills[spills..].sort_by_key(|spill| spill.row);
    }

    /// Appends integers to the column at index `at`, from row `first` on. Returns their number, or `None` if either side has another form.
    fn append_words(&mut self, at: usize, first: usize, cells: &CellColumn) -> Option<usize> {
        let column = &mut self.columns[at];
        let (CellValues::Fixed8(values), Form::Words) = (&mut column.cells.values, cells.form()) else { return None };
        let (before, present) = (values.len(), cells.present());
        let rows = first as u32..(first + present.len()) as u32;
        if present.contains(&false) {
            values.extend(cells.words().iter().zip(present).filter(|(_, is_present)| **is_present).map(|(word, _)| *word));
            column.cells.rows.extend(rows.zip(present).filter(|(_, is_present)| **is_present).map(|(row, _)| row));
        } else {
            values.extend_from_slice(cells.words());
            column.cells.rows.extend(rows);
        }
        for (bytes, is_present) in self.row_bytes[first..].iter_mut().zip(present) {
            *bytes += u32::from(*is_present) * (size_of::<i64>() + CELL_BYTES) as u32;
        }
        let count = values.len() - before;
        column.bytes += count * size_of::<i64>();
        Some(count)
    }

    /// As [`Self::append_words`], for the units of decimals.
    fn append_decimals(&mut self, at: usize, first: usize, cells: &CellColumn) -> Option<usize> {
        let column = &mut self.columns[at];
        let (CellValues::Var(ends, data), Form::Decimals) = (&mut column.cells.values, cells.form()) else { return None };
        let before = ends.len();
        for (row, (units, is_present)) in (first..).zip(cells.words().iter().zip(cells.present())) {
            if *is_present {
                data.extend_from_slice(&Values::decimal_cell(*units));
                ends.push(data.len() as u32);
                column.cells.rows.push(row as u32);
                self.row_bytes[row] += (DECIMAL_BYTES + CELL_BYTES) as u32;
            }
        }
        let count = ends.len() - before;
        column.bytes += count * DECIMAL_BYTES;
        Some(count)
    }

    /// Appends any cells. Those that the column at index `at` does not take are spilled. Returns their number and their bytes.
    fn append_cells(&mut self, (at, name): (Option<usize>, OverflowColumn), first: usize, cells: &CellColumn) -> (usize, usize) {
        let (mut count, mut bytes, mut buffer) = (0, 0, [0; 16]);
        for row in first..first + cells.len() {
            let Some(cell) = cells.cell(row - first, &mut buffer) else { continue };
            (count, bytes) = (count + 1, bytes + cell.len());
            self.row_bytes[row] += (cell.len() + CELL_BYTES) as u32;
            if let Some(at) = at
                && self.columns[at].cells.values.push(cell)
            {
                let column = &mut self.columns[at];
                column.cells.rows.push(row as u32);
                column.bytes += cell.len();
            } else {
                self.spill((row as u32, name), (self.timestamps[row], self.seqs[row]), CellKind::Value, cell);
            }
        }
        (count, bytes)
    }
}
