//! One row: filter, index, block, row. What is in memory is found without a wait.

use super::load::PinnedReads;
use super::{Need, PrefetchLimits, Reader, Selection, Step, Stop, WantedKeys};
use crate::codec::Damaged;
use crate::raw::{RawRow, Scan};
use crate::sstable::block::column::ColumnPage;
use crate::sstable::block::columnar::ColumnarBlock;
use crate::sstable::block::items::{CellSelection, read_deletes};
use crate::sstable::block::{Block, Scratch, WidePages, keyed, read_row, wide_needed};
use crate::sstable::filter::KeyHash;
use crate::sstable::index::{BlockKind, Bounds, IndexEntry, PARTITION_ENTRIES};
use crate::sstable::{Meta, Section};
use bytes::Bytes;
use common::Result;
use common::key::KeyRange;
use futures::FutureExt;
use futures::future::try_join;
use std::borrow::Cow;
use std::ops::Deref;
use std::sync::Arc;

/// A lookup may prefetch 1/n of the block cache from one SSTable.
const PREFETCH_CACHE_DIVISOR: u64 = 16;

/// What a lookup without waiting came to.
#[derive(Clone, Debug)]
pub(crate) enum Found {
    /// The row; `None` if there is nothing wanted of it.
    Row(Option<RawRow>),
    /// Something must be read.
    NotInMemory,
}

/// The path by which a row must be read.
enum LookupPath {
    Done,
    /// It may span blocks.
    Cursor(Section),
}

impl Reader {
    /// A row's cells and deletes, if they are in memory. Without its key. The scan's ranges do not count;
    /// row-range deletes are not given.
    ///
    /// # Errors
    /// `Corrupt` naming object and offset.
    pub(crate) fn row_now(&self, key: &[u8], hash: KeyHash, scan: &Scan) -> Result<Found> {
        let mut row = RawRow::default();
        match self.read_row_now((key, hash), &self.capped(key, scan), &PinnedReads::default(), &mut row) {
            Ok(LookupPath::Done) => Ok(Found::Row((!row.is_empty()).then_some(row))),
            Ok(LookupPath::Cursor(_)) | Err(Stop::Need(_)) => Ok(Found::NotInMemory),
            Err(Stop::Failed(e)) => Err(e),
        }
    }

    /// A row's cells and deletes. Without its key. The scan's ranges do not count; row-range deletes are not given.
    ///
    /// # Errors
    /// `Corrupt` naming object and offset, `NotFound`, `Unavailable`.
    pub(crate) async fn row(&self, key: &[u8], hash: KeyHash, scan: &Scan) -> Result<Option<RawRow>> {
        let capped = self.capped(key, scan);
        let scan: &Scan = &capped;
        let mut held = PinnedReads::default();
        let mut may_prefetch = self.is_remote() && scan.fill_cache;
        loop {
            let mut row = RawRow::default();
            match self.read_row_now((key, hash), scan, &held, &mut row) {
                Ok(LookupPath::Done) => return Ok((!row.is_empty()).then_some(row)),
                Ok(LookupPath::Cursor(_)) => return self.row_by_cursors(key, scan).await,
                Err(Stop::Failed(e)) => return Err(e),
                Err(Stop::Need(_)) if may_prefetch => {
                    may_prefetch = false;
                    let limits = PrefetchLimits { rows: 1, bytes: self.cache_bytes() / PREFETCH_CACHE_DIVISOR };
                    self.prefetch(scan, &KeyRange::single(key), limits).boxed().await?;
                }
                Err(Stop::Need(Need::Rows(entry))) => {
                    let meta = self.meta().await?;
                    let selection = Selection { meta: &meta, scan, entry: &entry, keys: WantedKeys::One(key) };
                    held.blocks.push((entry.offset, self.select(selection).boxed().await?));
                }
                Err(Stop::Need(Need::Wide(block, pages))) => {
                    // The block is decoded while the device or the network delivers the pages.
                    let fetch = self.fetch(Need::Wide(block.clone(), pages), scan.fill_cache, &mut held);
                    try_join(fetch, async { self.decode_narrow_columns(&block, scan) }).await?;
                }
                Err(Stop::Need(need)) => self.fetch(need, scan.fill_cache, &mut held).await?,
            }
        }
    }

    /// The scan, at the seq cap of a row if that is lower.
    fn capped<'s>(&self, key: &[u8], scan: &'s Scan) -> Cow<'s, Scan> {
        let cap = self.entry.cap_at(key);
        if cap < scan.at { Cow::Owned(Scan { at: cap, ..scan.clone() }) } else { Cow::Borrowed(scan) }
    }

    /// Decodes the pages inside a block that the scan wants.
    fn decode_narrow_columns(&self, block: &ColumnarBlock, scan: &Scan) -> Result<()> {
        let Some(meta) = self.cached_meta() else { return Ok(()) };
        let wanted = CellSelection::new(scan);
        block.versions()?;
        for slot in block.columns().iter().filter(|slot| wanted.asks_listed(slot.info.place, &meta.dictionary)) {
            block.page(slot)?;
        }
        Ok(())
    }

    fn read_row_now(&self, (key, hash): (&[u8], KeyHash), scan: &Scan, held: &PinnedReads, row: &mut RawRow) -> Step<LookupPath> {
        let inside =
            |keys: &Option<(Bytes, Bytes)>| keys.as_ref().is_some_and(|(first, last)| first.as_ref() <= key && key <= last.as_ref());
        if !self.entry.range.contains(key) {
            return Ok(LookupPath::Done);
        }
        if inside(&self.entry.keys) {
            let meta = &self.meta_now()?;
            if self.ask(meta, meta.filter.row(key), hash, &held.filters)?
                && let LookupPath::Cursor(section) = self.cells_now(meta, key, scan, held, row)?
            {
                return Ok(LookupPath::Cursor(section));
            }
        }
        if inside(&self.entry.delete_keys) {
            let meta = &self.meta_now()?;
            return self.deletes_now(meta, key, scan, held, row);
        }
        Ok(LookupPath::Done)
    }

    fn cells_now(&self, meta: &Meta, key: &[u8], scan: &Scan, held: &PinnedReads, row: &mut RawRow) -> Step<LookupPath> {
        let Some(found) = self.last_block(meta, Section::Cells, key, held)? else { return Ok(LookupPath::Done) };
        let entry = found.entry();
        if entry.kind != BlockKind::Columnar {
            return Ok(LookupPath::Cursor(Section::Cells));
        }
        if is_outside(&entry.bounds, scan) {
            return Ok(LookupPath::Done);
        }
        let Block::Columnar(block) = self.held_block((meta, scan, key), &found, held)? else {
            return Err(self.damaged(entry.offset, "a block's kind differs from its index entry").into());
        };
        if let Ok(at) = block.search(key) {
            self.columnar_row(meta, (&block, at), scan, held, row)?;
        }
        Ok(LookupPath::Done)
    }

    fn columnar_row(
        &self,
        meta: &Meta,
        (block, at): (&Arc<ColumnarBlock>, usize),
        scan: &Scan,
        held: &PinnedReads,
        row: &mut RawRow,
    ) -> Step<()> {
        let wanted = CellSelection::new(scan);
        let mut wide = WidePages::new(block);
        if !wide.is_empty() {
            let mut needed = wide_needed(block, &(at..at + 1), &meta.dictionary, &wanted);
            needed.retain(|place| match self.held_page(block.columns()[place.0].wide()[place.1].offset, held) {
                Some(page) => {
                    wide.put(*place, page);
                    false
                }
                None => true,
            });
            if !needed.is_empty() {
                return Err(Stop::Need(Need::Wide(block.clone(), needed)));
            }
        }
        row.cells.reserve(block.columns().len());
        Ok(read_row((block, at), &meta.dictionary, &wanted, &wide, &mut Scratch::for_row(), &mut row.cells)?)
    }

    fn deletes_now(&self, meta: &Meta, key: &[u8], scan: &Scan, held: &PinnedReads, row: &mut RawRow) -> Step<LookupPath> {
        let Some(found) = self.last_block(meta, Section::Deletes, key, held)? else { return Ok(LookupPath::Done) };
        let entry = found.entry();
        if entry.continues && entry.first_key == key {
            return Ok(LookupPath::Cursor(Section::Deletes));
        }
        let Block::Keyed(block) = self.held_block((meta, scan, key), &found, held)? else {
            return Err(self.damaged(entry.offset, "a block's kind differs from its index entry").into());
        };
        read_deletes_of(&block, key, scan, row).map_err(|d| self.damaged(entry.offset, d.0))?;
        Ok(LookupPath::Done)
    }

    /// The block of an entry, or an excerpt of it that has the key.
    pub(super) fn held_block(&self, (meta, scan, key): (&Meta, &Scan, &[u8]), found: &FoundEntry, held: &PinnedReads) -> Step<Block> {
        let entry = found.entry();
        if let Some((_, block)) = held.blocks.iter().find(|(offset, _)| *offset == entry.offset) {
            return Ok(block.clone());
        }
        if !scan.fill_cache {
            return self.block_now(entry).ok_or_else(|| Stop::Need(Need::Block(found.number, Box::new(entry.clone()))));
        }
        let selection = Selection { meta, scan, entry, keys: WantedKeys::One(key) };
        self.select_now(selection).ok_or_else(|| Stop::Need(Need::Rows(Box::new(entry.clone()))))
    }

    fn held_page(&self, offset: u64, held: &PinnedReads) -> Option<Arc<ColumnPage>> {
        match held.pages.iter().find(|(held, _)| *held == offset) {
            Some((_, page)) => Some(page.clone()),
            None => self.reserved_page(offset),
        }
    }

    fn held_partition(&self, meta: &Meta, section: Section, n: usize, held: &PinnedReads) -> Step<Arc<Vec<IndexEntry>>> {
        match held.partitions.iter().find(|(s, held, _)| *s == section && *held == n) {
            Some((_, _, partition)) => Ok(partition.clone()),
            None => self.partition_now(meta, section, n),
        }
    }

    /// The last block that begins at or below the key.
    pub(super) fn last_block(&self, meta: &Meta, section: Section, key: &[u8], held: &PinnedReads) -> Step<Option<FoundEntry>> {
        let below = |first: &Bytes| first.as_ref() <= key;
        let Some(n) = meta.top(section).partition_point(|p| below(&p.first_key)).checked_sub(1) else { return Ok(None) };
        let partition = self.held_partition(meta, section, n, held)?;
        let Some(at) = partition.partition_point(|e| below(&e.first_key)).checked_sub(1) else { return Ok(None) };
        Ok(Some(FoundEntry { partition, at, number: n * PARTITION_ENTRIES + at }))
    }
}

/// Whether nothing that a scan wants can lie in a block of cells with these bounds.
pub(super) fn is_outside(bounds: &Bounds, scan: &Scan) -> bool {
    bounds.seqs.0 > scan.at || bounds.seqs.1 <= scan.above || bounds.timestamps.1 < scan.oldest || bounds.timestamps.0 > scan.newest
}

pub(super) struct FoundEntry {
    partition: Arc<Vec<IndexEntry>>,
    at: usize,
    number: usize,
}

impl FoundEntry {
    pub(super) fn entry(&self) -> &IndexEntry {
        &self.partition[self.at]
    }
}

fn read_deletes_of(block: &keyed::Block, key: &[u8], scan: &Scan, row: &mut RawRow) -> std::result::Result<(), Damaged> {
    match block.seek(key)?.next(block)? {
        Some(entry) if entry.key.deref() == key => read_deletes(block, entry.body, scan.at, &mut row.deletes),
        _ => Ok(()),
    }
}
