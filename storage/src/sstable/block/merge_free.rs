//! Merge-free row decoding: builds rows directly from column pages.
//!
//! It applies to rows with one plain value per column and no overflow cells. The visibility of each such cell is independent of the others.

use super::column::{ColumnPage, Values};
use super::columnar::{ColumnSlot, ColumnarBlock};
use super::row_output::{CellValue, PageCell, RowOutput};
use crate::codec::Damaged;
use crate::sstable::properties::{ColumnStats, Dictionary};
use common::ids::Seq;
use common::time::Micros;
use common::{Error, Result};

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

/// The pages of a block's wide columns that hold some rows.
pub(in crate::sstable) trait WideOfRows {
    /// The page of the slot at this place that holds a row, and the row in it. Pages of wanted columns are there.
    fn wide(&self, at: usize, slot: &ColumnSlot, row: usize) -> Option<(&ColumnPage, usize)>;
}

/// Appends the visible cells of rows, and omits rows that have none.
/// The result is not valid for rows with overflow cells.
pub(in crate::sstable) fn merge_free_rows<W, S>(
    (block, rows): (&ColumnarBlock, impl ExactSizeIterator<Item = usize>),
    dictionary: &Dictionary,
    wide: &impl WideOfRows,
    shown: &RowVisibility<W, S>,
    out: &mut dyn RowOutput,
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
    let (versions, mut cells) = (block.versions()?, Vec::with_capacity(rows.len() * columns.len()));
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
                cells.push(PageCell {
                    row: of,
                    slot: *at,
                    column: stats,
                    timestamp: Micros(timestamp),
                    seq: Seq(seq),
                    value: page.cell_value(row),
                });
            }
        }
    }
    out.append_cells(block, &cells);
    Ok(())
}

impl ColumnPage {
    /// A row's value as its cell had it.
    pub(super) fn cell_value(&self, row: usize) -> CellValue<'_> {
        let (offsets, data, at) = match &self.values {
            Values::Fixed8(values) => return CellValue::Word(values[row].to_be_bytes()),
            Values::Decimal(units) => return CellValue::Decimal(Values::decimal_cell(units[row])),
            Values::Bool(values) => return CellValue::Bool(values.value(row)),
            Values::Var { offsets, data } => (offsets, data, row),
            Values::Dict { codes, offsets, data } => (offsets, data, codes[row] as usize),
        };
        CellValue::Slice { page: data, value: &data[offsets[at] as usize..offsets[at + 1] as usize] }
    }
}
