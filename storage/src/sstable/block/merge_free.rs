//! Merge-free row decoding: builds rows directly from column pages.
//!
//! It applies to rows with one plain value per column and no overflow cells. The visibility of each such cell is independent of the others.

use super::column::{ColumnPage, Values};
use super::columnar::{ColumnSlot, ColumnarBlock};
use crate::codec::Damaged;
use crate::sstable::properties::{ColumnStats, Dictionary};
use bytes::Bytes;
use common::ids::Seq;
use common::row::{Cell, Row};
use common::time::Micros;
use common::{Error, Result};

/// Larger values are not copied. A reference to such a value keeps its page in memory.
const MAX_COPIED_BYTES: usize = 4 << 10;

/// Selects the visible cells of a row.
pub(in crate::sstable) struct RowVisibility<W, S> {
    /// Nothing numbered above.
    pub(in crate::sstable) at: Seq,
    /// Whether a column is wanted; it has this place in the dictionary.
    pub(in crate::sstable) wants: W,
    /// Whether a cell of a wanted column is shown that is alone in it.
    pub(in crate::sstable) shows: S,
}

/// A column of the block that the read asks for.
struct WantedColumn<'a> {
    /// Its position among the block's columns.
    at: usize,
    slot: &'a ColumnSlot,
    stats: &'a ColumnStats,
    /// `None` for a wide column.
    page: Option<&'a ColumnPage>,
}

/// A cell's value in a page.
struct Piece<'a> {
    /// The row of the block.
    of: usize,
    column: &'a ColumnStats,
    timestamp: i64,
    page: &'a ColumnPage,
    /// The row of the page.
    row: usize,
    length: usize,
}

/// The pages of a block's wide columns that hold some rows.
pub(in crate::sstable) trait WideOfRows {
    /// The page of the slot at this place that holds a row, and the row in it. Pages of wanted columns are there.
    fn wide(&self, at: usize, slot: &ColumnSlot, row: usize) -> Option<(&ColumnPage, usize)>;
}

/// Appends the visible cells of rows, and omits rows that have none. Keys and values are copied into contiguous memory.
/// The result is not valid for rows with overflow cells.
pub(in crate::sstable) fn merge_free_rows<W, S>(
    (block, rows): (&ColumnarBlock, impl ExactSizeIterator<Item = usize>),
    dictionary: &Dictionary,
    wide: &impl WideOfRows,
    shown: &RowVisibility<W, S>,
    out: &mut Vec<Row>,
) -> Result<()>
where
    W: Fn(u32, &ColumnStats) -> bool,
    S: Fn(&ColumnStats, Micros) -> bool,
{
    let mut columns = Vec::with_capacity(block.columns().len());
    for (at, slot) in block.columns().iter().enumerate() {
        let stats = dictionary.column(slot.info.place).ok_or_else(|| block.damaged(Damaged("a column is not in the dictionary")))?;
        if (shown.wants)(slot.info.place, stats) {
            columns.push(WantedColumn { at, slot, stats, page: block.page(slot)?.map(AsRef::as_ref) });
        }
    }
    let (versions, mut pieces) = (block.versions()?, Vec::with_capacity(rows.len() * columns.len()));
    // Where all values lie is found out first: none of these steps waits for another.
    for of in rows {
        let own = versions.of(of);
        for WantedColumn { at, slot, stats, page } in &columns {
            let found = page.map(|page| (page, of)).or_else(|| wide.wide(*at, slot, of));
            let (page, row) = found.ok_or_else(|| Error::internal("a wide page was not read before its row"))?;
            if !page.is_present(row) {
                continue;
            }
            let (timestamp, seq) = if slot.info.exceptions { page.exception(row).unwrap_or(own) } else { own };
            if seq <= shown.at.0 && (shown.shows)(stats, Micros(timestamp)) {
                pieces.push(Piece { of, column: stats, timestamp, page, row, length: page.length(row) });
            }
        }
    }
    assemble(block, &pieces, out);
    Ok(())
}

fn assemble(block: &ColumnarBlock, pieces: &[Piece<'_>], out: &mut Vec<Row>) {
    let rows = || pieces.chunk_by(|a, b| a.of == b.of);
    let copied = pieces.iter().filter(|p| p.is_copied()).map(|p| p.length).sum::<usize>();
    let mut all = Vec::with_capacity(rows().map(|row| block.key(row[0].of).len()).sum::<usize>() + copied);
    for row in rows() {
        all.extend_from_slice(block.key(row[0].of));
        row.iter().filter(|p| p.is_copied()).for_each(|p| p.page.put(p.row, &mut all));
    }
    let mut all = Bytes::from(all);
    out.extend(
        rows().map(|row| Row {
            key: all.split_to(block.key(row[0].of).len()),
            cells: row.iter().map(|piece| piece.cell(&mut all)).collect(),
        }),
    );
}

impl Piece<'_> {
    fn is_copied(&self) -> bool {
        self.length <= MAX_COPIED_BYTES
    }

    /// The cell; its value is the next of `all`, if it is one that is copied.
    fn cell(&self, all: &mut Bytes) -> Cell {
        let value = if self.is_copied() { all.split_to(self.length) } else { self.page.slice(self.row) };
        Cell { family: self.column.family, qualifier: self.column.qualifier.clone(), timestamp: Micros(self.timestamp), value }
    }
}

impl ColumnPage {
    /// Bytes of a row's value.
    pub(super) fn length(&self, row: usize) -> usize {
        match &self.values {
            Values::Fixed8(_) => 8,
            Values::Bool(_) => 1,
            Values::Var { offsets, .. } => (offsets[row + 1] - offsets[row]) as usize,
            Values::Dict { codes, offsets, .. } => {
                let code = codes[row] as usize;
                (offsets[code + 1] - offsets[code]) as usize
            }
        }
    }

    /// Appends a row's value as its cell had it.
    pub(super) fn put(&self, row: usize, out: &mut Vec<u8>) {
        match &self.values {
            Values::Fixed8(values) => out.extend_from_slice(&values[row].to_be_bytes()),
            Values::Bool(values) => out.push(u8::from(values.value(row))),
            Values::Var { offsets, data } => out.extend_from_slice(&data[offsets[row] as usize..offsets[row + 1] as usize]),
            Values::Dict { codes, offsets, data } => {
                let code = codes[row] as usize;
                out.extend_from_slice(&data[offsets[code] as usize..offsets[code + 1] as usize]);
            }
        }
    }

    /// A row's value, sharing the page's memory where it can.
    fn slice(&self, row: usize) -> Bytes {
        match &self.values {
            Values::Var { offsets, data } => data.slice(offsets[row] as usize..offsets[row + 1] as usize),
            Values::Dict { codes, offsets, data } => {
                let code = codes[row] as usize;
                data.slice(offsets[code] as usize..offsets[code + 1] as usize)
            }
            Values::Fixed8(_) | Values::Bool(_) => {
                let mut out = Vec::new();
                self.put(row, &mut out);
                out.into()
            }
        }
    }
}
