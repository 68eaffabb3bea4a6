//! Outputs of merge-free reads: cells that are borrowed from column pages go in, and rows or packed rows come out.

use super::columnar::ColumnarBlock;
use crate::sstable::properties::ColumnStats;
use bytes::Bytes;
use common::ids::Seq;
use common::row::packed::{PackedBuilder, RowHead};
use common::row::{Cell, Row};
use common::time::Micros;

/// Larger values are not copied into a [`Row`]. A reference to such a value keeps its page in memory.
const MAX_COPIED_BYTES: usize = 4 << 10;

/// A value in a column page.
#[derive(Clone, Copy)]
pub(crate) enum CellValue<'a> {
    Word([u8; 8]),
    Decimal([u8; 16]),
    Bool(bool),
    Slice { page: &'a Bytes, value: &'a [u8] },
}

impl AsRef<[u8]> for CellValue<'_> {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        match self {
            Self::Word(word) => word,
            Self::Decimal(cell) => cell,
            Self::Bool(false) => &[0],
            Self::Bool(true) => &[1],
            Self::Slice { value, .. } => value,
        }
    }
}

impl CellValue<'_> {
    pub(crate) fn len(&self) -> usize {
        self.as_ref().len()
    }

    /// The value by itself. It shares the page's memory where it can.
    pub(crate) fn to_bytes(self) -> Bytes {
        match self {
            Self::Slice { page, value } => page.slice_ref(value),
            Self::Word(_) | Self::Decimal(_) | Self::Bool(_) => Bytes::copy_from_slice(self.as_ref()),
        }
    }
}

/// The only version of a column in a row of a block.
pub(crate) struct PageCell<'a> {
    pub(crate) row: usize,
    /// The column's position among those of the block.
    pub(crate) slot: usize,
    pub(crate) column: &'a ColumnStats,
    pub(crate) timestamp: Micros,
    pub(crate) seq: Seq,
    pub(crate) value: CellValue<'a>,
}

impl PageCell<'_> {
    /// Splits consecutive cells into their rows.
    pub(crate) fn rows(cells: &[Self]) -> impl Iterator<Item = &[Self]> {
        cells.chunk_by(|a, b| a.row == b.row)
    }

    fn is_copied(&self) -> bool {
        self.value.len() <= MAX_COPIED_BYTES
    }
}

/// Collects the rows of a merge-free read.
pub(crate) trait RowOutput: Send {
    /// Appends the rows of `cells`, which are in the order of the read, and within a row in the order of family and qualifier.
    fn append_cells(&mut self, block: &ColumnarBlock, cells: &[PageCell<'_>]);
}

/// The keys and values of one call share an allocation.
impl RowOutput for Vec<Row> {
    fn append_cells(&mut self, block: &ColumnarBlock, cells: &[PageCell<'_>]) {
        let copied = cells.iter().filter(|cell| cell.is_copied()).map(|cell| cell.value.len()).sum::<usize>();
        let mut all = Vec::with_capacity(PageCell::rows(cells).map(|row| block.key(row[0].row).len()).sum::<usize>() + copied);
        for row in PageCell::rows(cells) {
            all.extend_from_slice(block.key(row[0].row));
            row.iter().filter(|cell| cell.is_copied()).for_each(|cell| all.extend_from_slice(cell.value.as_ref()));
        }
        let mut all = Bytes::from(all);
        for row in PageCell::rows(cells) {
            let key = all.split_to(block.key(row[0].row).len());
            let own = |cell: &PageCell<'_>| Cell {
                family: cell.column.family,
                qualifier: cell.column.qualifier.clone(),
                timestamp: cell.timestamp,
                value: if cell.is_copied() { all.split_to(cell.value.len()) } else { cell.value.to_bytes() },
            };
            self.push(Row { key, cells: row.iter().map(own).collect() });
        }
    }
}

impl RowOutput for PackedBuilder {
    fn append_cells(&mut self, block: &ColumnarBlock, cells: &[PageCell<'_>]) {
        let (mut numbers, mut bytes) = (vec![None; block.columns().len()], 0);
        for cell in cells {
            numbers[cell.slot].get_or_insert_with(|| self.column(&(cell.column.family, cell.column.qualifier.clone())));
            bytes += cell.value.len();
        }
        let (Some(first), Some(last)) = (cells.first(), cells.last()) else { return };
        let rows = first.row.abs_diff(last.row) + 1;
        self.reserve(rows, cells.len(), bytes + rows * block.key(first.row).len());
        for row in PageCell::rows(cells) {
            let head = RowHead { key: block.key(row[0].row), ..RowHead::default() };
            self.push_row(head, row.len(), row.iter().map(|cell| (numbers[cell.slot].unwrap_or_default(), &cell.value)));
        }
    }
}
