//! Row reads: a block's index entry and some keys go in, and a block that has at least those rows comes out.
//!
//! The result is the first of these that is at hand:
//!
//! 1. The decoded block, if a scan has left it or row reads have made it hot.
//! 2. A cached [excerpt](ColumnarBlock::excerpt) that has the keys.
//! 3. A new excerpt of the cached stored bytes.
//! 4. A new excerpt of bytes from the disk cache or the store.
//!
//! In the last case only the excerpt is cached. If the block misses again, its stored bytes are cached instead.
//! All go to the reserved pool, which admits less while it is full.

use super::Reader;
use super::speculation::{SpeculativeBytes, indexed_pages, total_bytes};
use crate::raw::Scan;
use crate::sstable::Meta;
use crate::sstable::block::column::ColumnPage;
use crate::sstable::block::columnar::{ColumnarBlock, WidePage};
use crate::sstable::block::items::CellSelection;
use crate::sstable::block::{Block, WidePages, wide_needed};
use crate::sstable::cache::{CacheKey, Rows};
use crate::sstable::index::{BlockKind, IndexEntry};
use common::key::KeyRange;
use common::{Error, Result};
use futures::future::join;
use std::ops::Range;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A block of fewer rows is decoded whole.
const MIN_DIVISIBLE_ROWS: u32 = 32;
/// An excerpt has at most so many rows, and at most 1/n of its block's.
const MAX_EXCERPT_ROWS: usize = 256;
const MAX_EXCERPT_DIVISOR: usize = 4;
/// The most bytes of wide pages that are read for one excerpt, because the read may stop after its first row.
const MAX_WIDE_BYTES: u64 = 256 << 10;
/// A block is promoted only while row reads load less than 1/n of the cache's capacity during a window of its reads.
const QUIET_DIVISOR: u64 = 4;
/// Tells the cache key of an excerpt from an offset: no object is that large.
const EXCERPT: u64 = 1 << 62;

/// The keys that a row read wants of a block.
#[derive(Clone, Copy, Debug)]
pub(in crate::sstable) enum WantedKeys<'a> {
    One(&'a [u8]),
    Range(&'a KeyRange),
}

/// A row read of one block. Of the scan, only the columns and the key prefix count.
#[derive(Clone, Copy, Debug)]
pub(in crate::sstable) struct Selection<'a> {
    pub(in crate::sstable) meta: &'a Meta,
    pub(in crate::sstable) scan: &'a Scan,
    pub(in crate::sstable) entry: &'a IndexEntry,
    pub(in crate::sstable) keys: WantedKeys<'a>,
}

impl<'a> Selection<'a> {
    /// The selection of a range of a scan, if that is a row read: the range has one entity, or lies within the block.
    ///
    /// `next` is the first key of the next block. A block that several ranges meet is left to the scan, which decodes it once.
    pub(in crate::sstable) fn of_range(
        (meta, scan, range): (&'a Meta, &'a Scan, &'a KeyRange),
        entry: &'a IndexEntry,
        next: Option<&[u8]>,
    ) -> Option<Self> {
        let end = range.end.as_deref().filter(|_| scan.fill_cache && entry.kind != BlockKind::Cells)?;
        let (begins_inside, ends_inside) = (entry.first_key <= range.start, next.is_none_or(|next| end <= next));
        let is_short = if scan.prefix.is_some() { begins_inside || ends_inside } else { begins_inside && ends_inside };
        let before = scan.ranges.partition_point(|r| r.end.as_ref().is_some_and(|end| *end <= entry.first_key));
        let is_alone = scan.ranges.get(before + 1).is_none_or(|second| next.is_some_and(|next| next <= &second.start[..]));
        (is_short && is_alone).then_some(Self { meta, scan, entry, keys: WantedKeys::Range(range) })
    }

    fn is_divisible(&self) -> bool {
        self.entry.kind == BlockKind::Columnar && self.entry.rows >= MIN_DIVISIBLE_ROWS
    }

    /// All reads of one entity share a name, so that a time range that moves with the clock finds its excerpt.
    fn excerpt_name(&self) -> u64 {
        let name: &[u8] = match self.keys {
            WantedKeys::One(key) => key,
            WantedKeys::Range(range) => self.scan.prefix.as_ref().unwrap_or(&range.start),
        };
        EXCERPT | (xxh3_64_with_seed(name, self.entry.offset) >> 2)
    }

    /// Whether an excerpt that has all rows of its block in `span` answers it.
    fn is_answered_by(&self, span: &KeyRange, excerpt: &ColumnarBlock) -> bool {
        let has_keys = match self.keys {
            WantedKeys::One(key) => span.contains(key),
            WantedKeys::Range(range) => span.covers(range),
        };
        has_keys && excerpt.offset() == self.entry.offset && !excerpt.omits(&self.meta.dictionary, &CellSelection::new(self.scan))
    }

    fn rows_in(&self, block: &ColumnarBlock) -> Range<usize> {
        match self.keys {
            WantedKeys::One(key) => block.search(key).map_or_else(|before| before..before, |row| row..row + 1),
            WantedKeys::Range(range) => {
                let from = block.row_at_or_above(&range.start);
                from..range.end.as_deref().map_or(block.rows(), |end| block.row_at_or_above(end).max(from))
            }
        }
    }
}

/// What the cache has for a selection.
pub(super) enum Cached {
    /// The result.
    Ready(Block),
    /// The block, bare and verified. Nothing may be decoded into it.
    Stored(Arc<ColumnarBlock>),
}

/// An excerpt that is about to be decoded.
struct Cut {
    rows: Range<usize>,
    wide: WidePages,
    /// The slots and numbers of the wide pages that are not in memory.
    missing: Vec<(usize, usize)>,
}

impl Reader {
    /// The block for a row read, if nothing has to be loaded.
    pub(in crate::sstable) fn select_now(&self, selection: Selection<'_>) -> Option<Block> {
        let stored = match self.find(selection)? {
            Cached::Ready(block) => return Some(block),
            Cached::Stored(stored) => stored,
        };
        let cache = &self.context.cache;
        let is_hot = stored.popularity.is_due(cache.loaded(), cache.capacity() / QUIET_DIVISOR);
        match if is_hot { None } else { self.plan_cut(selection, &stored) } {
            None => Some(self.promote(&stored)),
            Some(cut) if cut.missing.is_empty() => Some(Block::Columnar(self.excerpt_or_whole(&stored, &cut))),
            Some(_) => None,
        }
    }

    /// The block for a row read.
    ///
    /// # Errors
    /// `Corrupt` naming object and offset, `NotFound`, `Unavailable`.
    pub(in crate::sstable) async fn select(&self, selection: Selection<'_>) -> Result<Block> {
        match self.find(selection) {
            Some(Cached::Ready(block)) => return Ok(block),
            Some(Cached::Stored(stored)) => return self.select_stored(selection, &stored, &SpeculativeBytes::default()).await,
            None => {}
        }
        let ranges = if selection.is_divisible() { self.plan_local_pages(selection) } else { Vec::new() };
        let entries = [selection.entry];
        let (read, speculated) = join(self.read_blocks(&entries, true), self.read_local_pages(&ranges)).await;
        let block = read?.pop().ok_or_else(|| Error::internal("a block was not read"))?;
        self.select_loaded(selection, block, &speculated).await
    }

    /// [`Self::select`] from a block that was just read.
    pub(super) async fn select_loaded(&self, selection: Selection<'_>, block: Block, speculated: &SpeculativeBytes) -> Result<Block> {
        let (cache, key) = (&self.context.cache, (self.number, selection.entry.offset));
        cache.count_loaded(selection.entry.length);
        let verified = match &block {
            Block::Columnar(columnar) if selection.is_divisible() => columnar.verified(),
            _ => {
                cache.reserve(key, Rows::Block(block.clone()));
                return Ok(block);
            }
        };
        // A damaged page fails only the reads that need it.
        let Some(stored) = verified.map(Arc::new) else { return Ok(block) };
        if self.admits(key) {
            cache.reserve(key, Rows::Bare(stored.clone()));
            // A cached excerpt would take the room of other blocks, and save no request.
            if let Some(cut) = self.plan_cut(selection, &stored).filter(|cut| cut.wide.is_empty() && cache.is_reserved(key)) {
                return Ok(Block::Columnar(self.excerpt_or_whole(&stored, &cut)));
            }
        }
        self.select_stored(selection, &stored, speculated).await
    }

    /// [`Self::select`] from a [stored](Cached::Stored) block. The excerpt is cached.
    pub(super) async fn select_stored(
        &self,
        selection: Selection<'_>,
        stored: &ColumnarBlock,
        speculated: &SpeculativeBytes,
    ) -> Result<Block> {
        let Some(mut cut) = self.plan_cut(selection, stored) else { return Ok(self.promote(stored)) };
        if !cut.missing.is_empty() {
            self.load_cut(stored, &mut cut, speculated).await?;
        }
        let block = self.excerpt_or_whole(stored, &cut);
        let (cache, key) = (&self.context.cache, (self.number, selection.excerpt_name()));
        if block.is_excerpt() && (self.are_misses_remote() || cache.admits_excerpt(key)) {
            cache.reserve(key, Rows::Excerpt(Arc::new((stored.span_of(&cut.rows), block.clone()))));
        }
        Ok(Block::Columnar(block))
    }

    /// A wide page for a row read, if it is in memory.
    pub(super) fn reserved_page(&self, offset: u64) -> Option<Arc<ColumnPage>> {
        let (cache, key) = (&self.context.cache, (self.number, offset));
        if let Some(Rows::Page(page)) = cache.reserved(key) {
            self.context.metrics.cache_hits.add(1);
            return Some(page);
        }
        let page = self.page_now(offset)?;
        cache.transfer(key, Rows::Page(page.clone()));
        Some(page)
    }

    /// Looks in both pools, and gives what it finds a place in the reserved one.
    pub(super) fn find(&self, selection: Selection<'_>) -> Option<Cached> {
        let found =
            if selection.is_divisible() { self.find_divisible(selection)? } else { Cached::Ready(self.find_whole(selection.entry)?) };
        self.context.metrics.cache_hits.add(1);
        Some(found)
    }

    fn find_whole(&self, entry: &IndexEntry) -> Option<Block> {
        let (cache, key) = (&self.context.cache, (self.number, entry.offset));
        if let Some(Rows::Block(block)) = cache.reserved(key)
            && !block.is_damaged()
        {
            return Some(block);
        }
        let block = match cache.general(key)? {
            Rows::Block(block) => block,
            Rows::Bare(block) => Block::Columnar(Arc::new(block.bare())),
            Rows::StoredBlock(stored) => self.stored_block(entry, &stored)?,
            _ => return None,
        };
        if block.is_damaged() {
            return None;
        }
        cache.transfer(key, Rows::Block(block.clone()));
        Some(block)
    }

    fn find_divisible(&self, selection: Selection<'_>) -> Option<Cached> {
        let (cache, key) = (&self.context.cache, (self.number, selection.entry.offset));
        let general = cache.general(key);
        if let Some(Rows::Block(Block::Columnar(block))) = &general
            && !block.is_damaged()
        {
            // A scan may evict the decoded block.
            if block.popularity.is_first_read()
                && !cache.is_reserved(key)
                && let Some(stored) = block.verified()
            {
                cache.reserve(key, Rows::Bare(Arc::new(stored)));
            }
            return Some(Cached::Ready(Block::Columnar(block.clone())));
        }
        if let Some(Rows::Excerpt(excerpt)) = cache.reserved((self.number, selection.excerpt_name()))
            && selection.is_answered_by(&excerpt.0, &excerpt.1)
        {
            return Some(Cached::Ready(Block::Columnar(excerpt.1.clone())));
        }
        if let Some(Rows::Bare(stored)) = cache.reserved(key)
            && !stored.is_damaged()
        {
            return Some(Cached::Stored(stored));
        }
        let block = match general? {
            Rows::Bare(block) => block,
            Rows::StoredBlock(bytes) => match self.stored_block(selection.entry, &bytes)? {
                Block::Columnar(block) => block,
                Block::Keyed(_) => return None,
            },
            _ => return None,
        };
        let stored = Arc::new(block.verified()?);
        cache.transfer(key, Rows::Bare(stored.clone()));
        Some(Cached::Stored(stored))
    }

    /// The wide pages that a row read fetches from a local store together with their block.
    fn plan_local_pages(&self, selection: Selection<'_>) -> Vec<Range<u64>> {
        let (Selection { meta, scan, entry, keys }, cache) = (selection, &self.context.cache);
        if entry.wide_pages.is_empty() || self.is_remote() || cache.disk().is_some() {
            return Vec::new();
        }
        let mut ranges = match keys {
            WantedKeys::One(key) => indexed_pages(meta, scan, entry, &KeyRange::single(key)),
            WantedKeys::Range(range) => indexed_pages(meta, scan, entry, range),
        };
        ranges.retain(|range| !cache.has_rows((self.number, range.start)));
        if total_bytes(&ranges) <= MAX_WIDE_BYTES { ranges } else { Vec::new() }
    }

    /// Whether a block or page that a row read has loaded stays in memory.
    fn admits(&self, key: CacheKey) -> bool {
        self.are_misses_remote() || self.context.cache.admits_block(key)
    }

    /// Whether a second miss would go to a remote store again. The memory cache then admits everything.
    fn are_misses_remote(&self) -> bool {
        self.is_remote() && self.context.cache.disk().is_none()
    }

    /// Caches a copy of a block that keeps all that is decoded of it.
    fn promote(&self, stored: &ColumnarBlock) -> Block {
        let block = Block::Columnar(Arc::new(stored.bare()));
        self.keep_rows(stored.offset(), Rows::Block(block.clone()));
        self.context.metrics.blocks_promoted.add(1);
        block
    }

    /// `None` if the selection is too large for an excerpt.
    fn plan_cut(&self, selection: Selection<'_>, stored: &ColumnarBlock) -> Option<Cut> {
        let rows = selection.rows_in(stored);
        if rows.len() > MAX_EXCERPT_ROWS.min(stored.rows() / MAX_EXCERPT_DIVISOR) {
            return None;
        }
        let mut missing = wide_needed(stored, &rows, &selection.meta.dictionary, &CellSelection::new(selection.scan));
        if missing.iter().map(|at| u64::from(wide_page(stored, *at).head.length)).sum::<u64>() > MAX_WIDE_BYTES {
            return None;
        }
        let mut wide = WidePages::new(stored);
        missing.retain(|at| match self.reserved_page(wide_page(stored, *at).offset) {
            Some(page) => {
                wide.put(*at, page);
                false
            }
            None => true,
        });
        Some(Cut { rows, wide, missing })
    }

    /// Loads the missing wide pages.
    async fn load_cut(&self, stored: &ColumnarBlock, cut: &mut Cut, speculated: &SpeculativeBytes) -> Result<()> {
        let (mut loaded, mut unread) = (Vec::new(), Vec::new());
        for at in &cut.missing {
            let place = wide_page(stored, *at);
            match speculated.page(place).and_then(|bytes| self.adopt_page(place, bytes)) {
                Some(page) => loaded.push((place.offset, page)),
                None => unread.push(place),
            }
        }
        if !unread.is_empty() {
            loaded.extend(Box::pin(self.read_pages(&unread, true)).await?);
        }
        for at in std::mem::take(&mut cut.missing) {
            let place = wide_page(stored, at);
            let (_, page) =
                loaded.iter().find(|(offset, _)| *offset == place.offset).ok_or_else(|| Error::internal("a wide page was not read"))?;
            let key = (self.number, place.offset);
            self.context.cache.count_loaded(place.head.stored);
            if self.admits(key) {
                self.context.cache.reserve(key, Rows::Page(page.clone()));
            }
            cut.wide.put(at, page.clone());
        }
        Ok(())
    }

    /// If a page does not decode, the result is a copy of the whole block, which reports that to the reads that need the page.
    fn excerpt_or_whole(&self, stored: &ColumnarBlock, cut: &Cut) -> Arc<ColumnarBlock> {
        self.context.metrics.block_excerpts.add(1);
        Arc::new(stored.excerpt(&cut.rows, &cut.wide).unwrap_or_else(|_| stored.bare()))
    }
}

fn wide_page(block: &ColumnarBlock, (slot, page): (usize, usize)) -> &WidePage {
    &block.columns()[slot].wide()[page]
}
