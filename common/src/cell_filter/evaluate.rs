//! Filter evaluation. Nodes pass references to the row's cells, so only the final output is copied.

use super::named::{NamedCell, NamedRow};
use super::tree::Filter;
use crate::row::Row;
use crate::schema::Table;
use crate::{Error, Result};
use bytes::Bytes;

/// The copies of each cell that interleaves and sinks may hold. Chained interleaves multiply cells exponentially.
const MAX_COPIES_PER_CELL: usize = 16;
/// Further copies that any row may have.
const SPARE_COPIES: usize = 4096;
/// Matching this many bytes of a value counts as one step.
const BYTES_PER_STEP: usize = 16;

/// The work of a filtered read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadStats {
    /// Rows that reached the filter.
    pub rows_seen: u64,
    /// Cells that reached the filter.
    pub cells_seen: u64,
    /// Visits of a cell by a filter node: a measure of CPU time.
    pub steps: u64,
}

impl Filter {
    /// The output for a stored row, or `None` if that has no cell.
    ///
    /// # Errors
    /// `InvalidArgument` if the filter makes too many copies of cells, and `FailedPrecondition` if the output is too large.
    pub fn apply(&self, table: &Table, row: Row, stats: &mut ReadStats) -> Result<Option<NamedRow>> {
        let mut row = NamedRow::of(table, row)?;
        stats.rows_seen += 1;
        stats.cells_seen += row.cells.len() as u64;
        if !matches!(self, Self::PassAll) {
            let output = self.select(&row, stats)?;
            if output.len() != row.cells.len() || output.iter().enumerate().any(|(index, cell)| *cell != CellRef::to(index)) {
                row.cells = output.into_iter().map(|cell| cell.resolve(&row)).collect();
            }
        }
        row.check_size()?;
        Ok((!row.cells.is_empty()).then_some(row))
    }

    /// Whether the output for a stored row has a cell.
    ///
    /// # Errors
    /// `InvalidArgument` if the filter makes too many copies of cells.
    pub fn matches(&self, table: &Table, row: Row) -> Result<bool> {
        Ok(!self.select(&NamedRow::of(table, row)?, &mut ReadStats::default())?.is_empty())
    }

    fn select(&self, row: &NamedRow, stats: &mut ReadStats) -> Result<Vec<CellRef<'_>>> {
        let mut evaluation = Evaluation { row, sunk: Vec::new(), steps: 0 };
        let mut cells = evaluation.run(self, (0..row.cells.len()).map(CellRef::to).collect())?;
        stats.steps += evaluation.steps as u64;
        if !evaluation.sunk.is_empty() {
            cells.splice(..0, evaluation.sunk);
            cells.sort_by_key(|cell| cell.index);
        }
        Ok(cells)
    }
}

/// A cell of the row, with the transformations applied so far.
#[derive(Clone, Copy, PartialEq, Eq)]
struct CellRef<'f> {
    index: usize,
    is_stripped: bool,
    label: Option<&'f Bytes>,
}

impl CellRef<'_> {
    fn to(index: usize) -> Self {
        Self { index, is_stripped: false, label: None }
    }

    fn value(self, row: &NamedRow) -> &[u8] {
        if self.is_stripped { &[] } else { &row.cells[self.index].value }
    }

    fn resolve(self, row: &NamedRow) -> NamedCell {
        let mut cell = row.cells[self.index].clone();
        cell.label = self.label.cloned().unwrap_or_default();
        if self.is_stripped {
            cell.value = Bytes::new();
        }
        cell
    }
}

struct Evaluation<'r, 'f> {
    row: &'r NamedRow,
    sunk: Vec<CellRef<'f>>,
    steps: usize,
}

impl<'f> Evaluation<'_, 'f> {
    fn run(&mut self, filter: &'f Filter, mut cells: Vec<CellRef<'f>>) -> Result<Vec<CellRef<'f>>> {
        if cells.is_empty() {
            return Ok(cells);
        }
        self.steps += cells.len();
        let row = self.row;
        let named = |cell: &CellRef<'_>| &row.cells[cell.index];
        match filter {
            Filter::Chain(list) => return list.iter().try_fold(cells, |cells, filter| self.run(filter, cells)),
            Filter::Interleave(list) => return self.interleave(list, &cells),
            Filter::Condition { predicate, then, otherwise } => {
                let branch = if self.run(predicate, cells.clone())?.is_empty() { otherwise } else { then };
                return self.run(branch, cells);
            }
            Filter::Sink => {
                self.sunk.append(&mut cells);
                self.check_copies(self.sunk.len())?;
            }
            Filter::PassAll => {}
            Filter::RowKey(pattern) if pattern.matches(&row.key) => {}
            Filter::Sample(probability) if rand::random::<u64>() < *probability => {}
            Filter::BlockAll | Filter::RowKey(_) | Filter::Sample(_) => cells.clear(),
            Filter::Family(pattern) => cells.retain(|cell| pattern.matches(&named(cell).family)),
            Filter::Qualifier(pattern) => cells.retain(|cell| pattern.matches(&named(cell).qualifier)),
            Filter::ColumnRange(name, range) => cells.retain(|cell| named(cell).family == *name && range.contains(&named(cell).qualifier)),
            Filter::Timestamps(range) => cells.retain(|cell| range.contains(named(cell).timestamp)),
            Filter::Value(pattern) => {
                self.steps += cells.iter().map(|cell| cell.value(row).len()).sum::<usize>() / BYTES_PER_STEP;
                cells.retain(|cell| pattern.matches(cell.value(row)));
            }
            Filter::ValueRange(range) => cells.retain(|cell| range.contains(cell.value(row))),
            Filter::ValueBitmask(mask) => cells.retain(|cell| has_bits(cell.value(row), mask)),
            Filter::RowOffset(count) => drop(cells.drain(..cells.len().min(*count as usize))),
            Filter::RowLimit(count) => cells.truncate(*count as usize),
            Filter::ColumnLimit(count) => limit_columns(row, &mut cells, *count),
            Filter::StripValue => cells.iter_mut().for_each(|cell| cell.is_stripped = true),
            Filter::Label(label) => cells.iter_mut().for_each(|cell| cell.label = Some(label)),
        }
        Ok(cells)
    }

    fn interleave(&mut self, branches: &'f [Filter], cells: &[CellRef<'f>]) -> Result<Vec<CellRef<'f>>> {
        let mut pooled = Vec::new();
        for branch in branches {
            pooled.extend(self.run(branch, cells.to_vec())?);
            self.check_copies(pooled.len())?;
        }
        pooled.sort_by_key(|cell| cell.index);
        Ok(pooled)
    }

    fn check_copies(&self, count: usize) -> Result<()> {
        let cells = self.row.cells.len();
        let max = SPARE_COPIES + MAX_COPIES_PER_CELL * cells;
        if count > max {
            return Err(Error::invalid(format!("the filter turns {cells} cells into more than {max}: use fewer overlapping interleaves")));
        }
        Ok(())
    }
}

fn has_bits(value: &[u8], mask: &[u8]) -> bool {
    value.len() == mask.len() && value.iter().zip(mask).all(|(byte, bits)| byte & bits == *bits)
}

fn limit_columns(row: &NamedRow, cells: &mut Vec<CellRef<'_>>, limit: u32) {
    let (mut previous, mut count) = (None, 0);
    cells.retain(|cell| {
        let column = row.cells[cell.index].column();
        count = if previous.replace(column) == Some(column) { count + 1 } else { 1 };
        count <= limit
    });
}
