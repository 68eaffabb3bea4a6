//! Block excerpts: some adjacent rows of a stored block go in, and a small block that is already decoded comes out.
//!
//! An excerpt is an ordinary [`ColumnarBlock`] to its readers. It owns its memory, and holds the values of wide columns itself.

use super::column::{self, ColumnPage, Exceptions, Memo, Values};
use super::columnar::{ColumnSlot, ColumnarBlock, OverflowSlot, Pages, RowReads};
use super::items::CellSelection;
use super::keys::{BlockKeys, Keys};
use super::merge_free::WideOfRows;
use super::overflow;
use super::popularity::Popularity;
use super::row::reads;
use super::versions::VersionsSlot;
use crate::codec::Result;
use crate::sstable::page::RawPage;
use crate::sstable::properties::Dictionary;
use arrow_buffer::{NullBuffer, OffsetBuffer};
use bytes::Bytes;
use common::key::KeyRange;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

impl ColumnarBlock {
    /// Decodes these rows alone. A wide column is omitted unless `wide` has its pages for all of them.
    pub(in crate::sstable) fn excerpt(&self, rows: &Range<usize>, wide: &impl WideOfRows) -> Result<Self> {
        let (keys, columns, overflow) = (self.keys_of(rows), self.columns_of(rows, wide)?, self.overflow_of(rows)?);
        let versions = self.versions.decode(self.rows(), rows, self.object.given)?;
        let pages: u64 = columns.iter().filter_map(decoded_page).map(ColumnPage::weight).sum();
        let spilled = overflow.as_ref().and_then(|slot| slot.decoded.get()).map_or(0, overflow::Overflow::weight);
        let fixed = size_of::<Self>() + size_of_val(columns.as_slice()) + 16 * rows.len();
        let weight = pages + (fixed + spilled + 2 * keys.full_weight()) as u64;
        Ok(Self {
            object: self.object.clone(),
            offset: self.offset,
            first_ordinal: self.first_ordinal.saturating_add(rows.start as u64),
            keys,
            points: OnceLock::new(),
            row_reads: RowReads::default(),
            popularity: Popularity::default(),
            page_cache: OnceLock::new(),
            versions: VersionsSlot { timestamps: RawPage::none(), seqs: RawPage::none(), decoded: OnceLock::from(versions) },
            columns,
            overflow,
            sparse_overflow: self.sparse_overflow,
            bounds: None,
            weight,
            bare_weight: weight,
            damaged: Arc::default(),
        })
    }

    /// The widest key range in which the block has exactly these rows.
    pub(in crate::sstable) fn span_of(&self, rows: &Range<usize>) -> KeyRange {
        let key_of = |row: usize| {
            let mut key = Vec::new();
            self.copy_key(row, &mut key);
            key
        };
        let start = rows.start.checked_sub(1).map_or_else(Vec::new, |before| [key_of(before), vec![0]].concat());
        KeyRange::new(start, (rows.end < self.rows()).then(|| Bytes::from(key_of(rows.end))))
    }

    /// Whether it omits a column that a read needs.
    pub(in crate::sstable) fn omits(&self, dictionary: &Dictionary, wanted: &CellSelection<'_>) -> bool {
        self.columns.iter().any(|slot| matches!(&slot.pages, Pages::Wide(pages) if pages.is_empty()) && reads(slot, dictionary, wanted))
    }

    fn keys_of(&self, rows: &Range<usize>) -> BlockKeys {
        let usual = self.keys.full_weight() / self.rows().max(1);
        let (mut key, mut data, mut offsets) =
            (Vec::with_capacity(usual), Vec::with_capacity(usual * rows.len()), Vec::with_capacity(rows.len() + 1));
        offsets.push(0_i32);
        for row in rows.clone() {
            self.copy_key(row, &mut key);
            data.extend_from_slice(&key);
            offsets.push(data.len() as i32);
        }
        BlockKeys::of_full(Keys { offsets: OffsetBuffer::new(offsets.into()), data: data.into() })
    }

    /// The columns in which the rows may have cells.
    fn columns_of(&self, rows: &Range<usize>, wide: &impl WideOfRows) -> Result<Vec<ColumnSlot>> {
        let mut columns = Vec::with_capacity(self.columns.len());
        for (at, slot) in self.columns.iter().enumerate().filter(|_| !rows.is_empty()) {
            let page = match &slot.pages {
                Pages::Narrow { raw, .. } => column::decode_range(raw, self.rows(), rows, self.object.given)?,
                Pages::Wide(_) => match rows.clone().map(|row| wide.wide(at, slot, row)).collect::<Option<Vec<_>>>() {
                    Some(cells) => gather(&cells),
                    None => {
                        columns.push(ColumnSlot { info: slot.info, pages: Pages::Wide(Vec::new()) });
                        continue;
                    }
                },
            };
            if let Some(page) = page {
                let pages = Pages::Narrow { raw: RawPage::none(), decoded: OnceLock::from(Arc::new(page)) };
                columns.push(ColumnSlot { info: slot.info, pages });
            }
        }
        Ok(columns)
    }

    fn overflow_of(&self, rows: &Range<usize>) -> Result<Option<OverflowSlot>> {
        let Some(slot) = self.overflow.as_ref().filter(|_| !rows.is_empty()) else { return Ok(None) };
        let cells = overflow::decode_range(&slot.raw, slot.coding, self.rows(), rows)?;
        Ok((!cells.rows.is_empty()).then(|| OverflowSlot { raw: RawPage::none(), coding: slot.coding, decoded: OnceLock::from(cells) }))
    }
}

fn decoded_page(slot: &ColumnSlot) -> Option<&ColumnPage> {
    match &slot.pages {
        Pages::Narrow { decoded, .. } => decoded.get().map(Arc::as_ref),
        Pages::Wide(_) => None,
    }
}

/// Copies rows of other pages into one page. `None` if none of them has a cell.
fn gather(rows: &[(&ColumnPage, usize)]) -> Option<ColumnPage> {
    let present: Vec<bool> = rows.iter().map(|(page, row)| page.is_present(*row)).collect();
    if !present.contains(&true) {
        return None;
    }
    let (mut data, mut offsets, mut exceptions) = (Vec::new(), vec![0_i32], Exceptions::default());
    for (at, (page, row)) in rows.iter().enumerate() {
        if present[at] {
            data.extend_from_slice(page.cell_value(*row).as_ref());
        }
        offsets.push(data.len() as i32);
        if let Some((timestamp, seq)) = page.exception(*row) {
            exceptions.rows.push(at as u32);
            exceptions.timestamps.push(timestamp);
            exceptions.seqs.push(seq);
        }
    }
    let values = Values::Var { offsets: OffsetBuffer::new(offsets.into()), data: data.into() };
    Some(ColumnPage { present: present.contains(&false).then(|| NullBuffer::from(present)), values, exceptions, memo: Memo::default() })
}
