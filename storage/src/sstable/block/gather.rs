//! Column gathering: row ranges of several blocks go in, and their rows come out as the columns that a writer takes.

use super::column::{ColumnPage, Values};
use super::columnar::{ColumnarBlock, Pages};
use crate::codec::Damaged;
use crate::sstable::properties::Dictionary;
use common::Result;
use common::row::columnar::{CellColumn, Form};
use common::row::packed::PackedColumn;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// No block is added to more columns than this. Each has a slot for every row.
const MAX_COLUMNS: usize = 512;

/// Rows of blocks, in the order in which they were picked.
#[derive(Default)]
pub(crate) struct PickedRows {
    blocks: Vec<Arc<ColumnarBlock>>,
    /// The page of each column in each block. A list may end early.
    pages: BTreeMap<PackedColumn, Vec<Option<Arc<ColumnPage>>>>,
    /// Each is an index into `blocks`, and rows of that block.
    picks: Vec<(usize, Range<usize>)>,
}

impl PickedRows {
    /// The index of a block that was added.
    pub(crate) fn find(&self, block: &Arc<ColumnarBlock>) -> Option<usize> {
        self.blocks.iter().rposition(|known| Arc::ptr_eq(known, block))
    }

    /// Decodes a block, and returns its index. `None` unless all its cells lie in narrow pages, with the timestamp and seq of their rows.
    pub(crate) fn add_block(&mut self, block: &Arc<ColumnarBlock>, dictionary: &Dictionary) -> Result<Option<usize>> {
        let is_plain = block.columns().iter().all(|slot| !slot.info.exceptions && matches!(slot.pages, Pages::Narrow { .. }));
        if !is_plain || block.has_overflow() || block.is_excerpt() || self.pages.len() > MAX_COLUMNS {
            return Ok(None);
        }
        for slot in block.columns() {
            let name = dictionary.column(slot.info.place).ok_or_else(|| block.damaged(Damaged("a column is not in the dictionary")))?;
            let pages = self.pages.entry((name.family, name.qualifier.clone())).or_default();
            pages.resize(self.blocks.len(), None);
            pages.push(block.page(slot)?.cloned());
        }
        block.put_keys_together();
        self.blocks.push(block.clone());
        Ok(Some(self.blocks.len() - 1))
    }

    pub(crate) fn pick(&mut self, block: usize, rows: Range<usize>) {
        self.picks.push((block, rows));
    }

    fn rows(&self) -> impl Iterator<Item = (&ColumnarBlock, usize)> {
        self.picks.iter().flat_map(move |(block, rows)| rows.clone().map(move |row| (&*self.blocks[*block], row)))
    }

    pub(crate) fn keys(&self) -> Vec<&[u8]> {
        self.rows().map(|(block, row)| block.key(row)).collect()
    }

    /// The timestamps and the seqs of the rows.
    pub(crate) fn versions(&self) -> Result<(Vec<i64>, Vec<u64>)> {
        self.rows().map(|(block, row)| block.versions().map(|versions| versions.of(row))).collect()
    }

    /// The columns, in the order of family and qualifier.
    pub(crate) fn columns(&self) -> Vec<(PackedColumn, CellColumn)> {
        let rows: Vec<(usize, usize)> = self.picks.iter().flat_map(|(block, rows)| rows.clone().map(move |row| (*block, row))).collect();
        self.pages.iter().map(|(name, pages)| (name.clone(), gather(pages, &rows))).collect()
    }
}

/// The form of a page's values, and their integers.
fn words(page: &ColumnPage) -> (Form, &[i64]) {
    match &page.values {
        Values::Fixed8(words) => (Form::Words, &words[..]),
        Values::Decimal(units) => (Form::Decimals, &units[..]),
        _ => (Form::Bytes, &[]),
    }
}

/// The cells of `rows`, each of which is an index into `pages` and a row of that page.
fn gather(pages: &[Option<Arc<ColumnPage>>], rows: &[(usize, usize)]) -> CellColumn {
    let page = |block: usize| pages.get(block).and_then(Option::as_deref);
    let form = pages.iter().flatten().map(|page| words(page).0).reduce(|a, b| if a == b { a } else { Form::Bytes }).unwrap_or_default();
    let mut cells = CellColumn::new(form);
    if form == Form::Bytes {
        for &(block, row) in rows {
            match page(block).filter(|page| page.is_present(row)) {
                Some(page) => cells.push(page.cell_value(row).as_ref()),
                None => cells.push_null(),
            }
        }
        return cells;
    }
    let lists: Vec<&[i64]> = pages.iter().map(|page| page.as_deref().map(|page| words(page).1).unwrap_or_default()).collect();
    let values = rows.iter().map(|&(block, row)| lists.get(block).and_then(|list| list.get(row)).copied().unwrap_or(0));
    cells.extend_words(form, values, rows.iter().map(|&(block, row)| page(block).is_some_and(|page| page.is_present(row))));
    cells
}
