//! Column-wise input of a stripe: whole columns are appended, without a pass over the cells of each row.

use super::{CELL_BYTES, Stripe};
use crate::format::CellKind;
use crate::sstable::block::cells::CellValues;
use crate::sstable::block::overflow::OverflowColumn;
use crate::sstable::layout::Layout;
use crate::sstable::names::Names;
use common::row::columnar::{CellColumn, Form};
use common::row::packed::PackedColumn;

/// Rows in key order, given as columns. Each row has at least one cell, and is [small](Layout::is_small).
#[derive(Clone, Copy, Debug)]
pub(crate) struct ColumnRun<'a> {
    pub(crate) keys: &'a [&'a [u8]],
    /// The timestamp and the seq of all cells of each row.
    pub(crate) timestamps: &'a [i64],
    pub(crate) seqs: &'a [u64],
    /// In the order of family and qualifier, each with a slot for every row.
    pub(crate) columns: &'a [(PackedColumn, CellColumn)],
}

impl Stripe {
    /// Has the effect of [`Self::add`] for each row of `run`.
    pub(in crate::sstable) fn append(&mut self, run: &ColumnRun<'_>, names: &mut Names, layout: &Layout) {
        let (first, spills) = (self.rows(), self.spills.len());
        for ((key, timestamp), seq) in run.keys.iter().zip(run.timestamps).zip(run.seqs) {
            self.begin_row(key, (*timestamp, *seq));
            self.end_row(key.len());
        }
        names.begin_row();
        for ((family, qualifier), cells) in run.columns.iter().filter(|(_, cells)| cells.present().contains(&true)) {
            let column = self.column_of(*family, qualifier, names, layout);
            let (count, bytes) = match column {
                OverflowColumn::Listed(place) => {
                    let at = self.slot(place, names.dictionary.kind(place));
                    let whole = self.append_whole(at, first, cells);
                    let (count, bytes) = whole.unwrap_or_else(|| self.append_cells((Some(at), column), first, cells));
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

    /// Appends all cells to the column at index `at`, from row `first` on. Returns their number and their bytes, or `None` if the two
    /// columns differ in form.
    fn append_whole(&mut self, at: usize, first: usize, cells: &CellColumn) -> Option<(usize, usize)> {
        let (column, present, row_bytes) = (&mut self.columns[at], cells.present(), &mut self.row_bytes[first..]);
        let bytes = match (&mut column.cells.values, cells.form()) {
            (CellValues::Fixed8(values), Form::Words) | (CellValues::Decimal(values), Form::Decimals) => {
                let width = if cells.form() == Form::Words { size_of::<i64>() } else { size_of::<i128>() };
                for (bytes, is_present) in row_bytes.iter_mut().zip(present) {
                    *bytes += u32::from(*is_present) * (width + CELL_BYTES) as u32;
                }
                extend_present(values, cells.words().iter().copied(), present) * width
            }
            (CellValues::Var(ends, data), Form::Bytes) => {
                let (base, mut start) = (data.len() as u32, 0);
                for ((bytes, end), is_present) in row_bytes.iter_mut().zip(cells.ends()).zip(present) {
                    *bytes += end - std::mem::replace(&mut start, *end) + u32::from(*is_present) * CELL_BYTES as u32;
                }
                extend_present(ends, cells.ends().iter().map(|end| base + end), present);
                data.extend_from_slice(cells.data());
                cells.data_bytes()
            }
            _ => return None,
        };
        column.bytes += bytes;
        Some((extend_present(&mut column.cells.rows, first as u32..(first + present.len()) as u32, present), bytes))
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

/// Appends the items of the rows that are present, and returns their number. Nulls are unpredictable, so no branch depends on them.
fn extend_present<T: Copy>(out: &mut Vec<T>, items: impl Iterator<Item = T>, present: &[bool]) -> usize {
    let before = out.len();
    out.extend(items);
    if present.iter().fold(true, |all, is_present| all & is_present) {
        return present.len();
    }
    let (added, mut count) = (&mut out[before..], 0);
    for (row, is_present) in present.iter().enumerate() {
        added[count] = added[row];
        count += usize::from(*is_present);
    }
    out.truncate(before + count);
    count
}
