//! Prefetch from a remote store: loads what the start of a read needs from one SSTable into the block cache.
//!
//! A cursor discovers its needs one at a time. Prefetch groups them into at most three round trips:
//!
//! 1. The tail of the object. It includes the index and the filter of a small SSTable.
//! 2. The filter partition and the index partitions.
//! 3. The blocks, and speculatively their wide pages.
//!
//! Cached data is skipped. The read itself loads whatever is still missing, so prefetch never affects a result.

use super::lookup::is_outside;
use super::selection::{Cached, Selection};
use super::speculation::SpeculativeBytes;
use super::{PinnedReads, PrefetchLimits, Reader, Stop};
use crate::raw::{Scan, single_key};
use crate::sstable::block::columnar::{ColumnarBlock, WidePage};
use crate::sstable::block::items::CellSelection;
use crate::sstable::block::{Block, wide_needed};
use crate::sstable::cache::Rows;
use crate::sstable::filter::{IndexProbe, KeyHash};
use crate::sstable::index::IndexEntry;
use crate::sstable::{Meta, Section};
use bytes::Bytes;
use common::key::KeyRange;
use common::{ErrorKind, Result};
use futures::future::{join, try_join, try_join3};
use std::ops::Range;
use std::sync::Arc;

/// The most blocks that are prefetched from one section.
const MAX_BLOCKS: usize = 16;
/// The most index partitions: two for the blocks, and one on each side for the rest of their stripes.
const MAX_PARTITIONS: usize = 4;
/// The approximate ratio of decoded to stored bytes.
const DECODED_RATIO: u64 = 4;
/// A cursor asks for the wide pages of this many rows at first, and then for four times as many each time.
const CURSOR_WINDOW_ROWS: usize = 64;

/// One range of a read in one SSTable.
#[derive(Clone, Copy)]
struct Request<'a> {
    meta: &'a Meta,
    scan: &'a Scan,
    range: &'a KeyRange,
    limits: PrefetchLimits,
}

impl Reader {
    /// Whether the store is remote.
    pub(crate) fn is_remote(&self) -> bool {
        self.context.remote.is_some()
    }

    /// Whether the data in memory proves that no row or tombstone has this key prefix.
    pub(crate) fn lacks_prefix(&self, prefix: &[u8], hash: KeyHash) -> bool {
        let has_tombstones = self.entry.delete_keys.is_some() || self.has_range_deletes();
        !has_tombstones
            && self.cached_meta().is_some_and(|meta| matches!(self.ask(&meta, meta.filter.prefix(prefix), hash, &[]), Ok(false)))
    }

    /// Loads the start of `range`, in the scan's direction, into the block cache.
    ///
    /// # Errors
    /// `Unavailable`. Corruption is left to the read, which may not need the damaged data.
    pub(crate) async fn prefetch(&self, scan: &Scan, range: &KeyRange, limits: PrefetchLimits) -> Result<()> {
        let Some(range) = range.intersect(self.range()) else { return Ok(()) };
        let (cells, deletes) = (meets(&range, self.entry.keys.as_ref()), meets(&range, self.entry.delete_keys.as_ref()));
        if !cells && !deletes && !self.has_range_deletes() {
            return Ok(());
        }
        let loaded = match self.meta().await {
            Ok(meta) => {
                let request = Request { meta: &meta, scan, range: &range, limits };
                let cells = self.prefetch_section(Section::Cells, cells.then_some(request));
                let deletes = self.prefetch_section(Section::Deletes, deletes.then_some(request));
                try_join3(cells, deletes, self.range_deletes()).await.map(drop)
            }
            Err(e) => Err(e),
        };
        loaded.or_else(|e| if e.kind == ErrorKind::Corrupt { Ok(()) } else { Err(e) })
    }

    async fn prefetch_section(&self, section: Section, request: Option<Request<'_>>) -> Result<()> {
        let Some(request) = request else { return Ok(()) };
        let partitions = self.filtered_partitions(section, request).await?;
        let entries: Vec<&IndexEntry> = partitions.iter().flat_map(|partition| partition.iter()).collect();
        let chosen = request.choose_blocks(section, &entries, self.entry.size);
        let (mut blocks, mut missing) = (Vec::new(), Vec::new());
        let mut stored: Vec<(Selection<'_>, Arc<ColumnarBlock>)> = Vec::new();
        for at in chosen {
            match request.selection(&entries, at) {
                Some(selection) => match self.find(selection) {
                    Some(Cached::Ready(block)) => blocks.push(block),
                    // Without wide columns, the read needs nothing else.
                    Some(Cached::Stored(block)) => stored.extend(has_wide_columns(&block).then_some((selection, block))),
                    None => missing.push(at),
                },
                None => match self.block_now(entries[at]) {
                    Some(block) => blocks.push(block),
                    None => missing.push(at),
                },
            }
        }
        let mut speculated = SpeculativeBytes::default();
        if !missing.is_empty() {
            missing.sort_unstable();
            speculated = Box::pin(self.prefetch_blocks(request, &entries, &missing, &mut blocks)).await?;
        }
        for (selection, block) in stored {
            blocks.push(Box::pin(self.select_stored(selection, &block, &speculated)).await?);
        }
        let pages = self.missing_pages(request, &blocks, &speculated);
        if !pages.is_empty() {
            Box::pin(self.load_pages(&pages, true)).await?;
        }
        Ok(())
    }

    /// Loads the `missing` blocks among `entries`, and speculatively their wide pages. Appends the blocks or their excerpts to `out`.
    async fn prefetch_blocks(
        &self,
        request: Request<'_>,
        entries: &[&IndexEntry],
        missing: &[usize],
        out: &mut Vec<Block>,
    ) -> Result<SpeculativeBytes> {
        let wanted: Vec<&IndexEntry> = missing.iter().map(|at| entries[*at]).collect();
        // A block from the disk cache costs no round trip.
        let mut remote = missing.to_vec();
        remote.retain(|at| !self.context.cache.disk().is_some_and(|disk| disk.has(self.entry.name, entries[*at].offset)));
        let ranges = self.plan_speculation((request.meta, request.scan, request.range), entries, &remote);
        let (read, speculated) = join(self.read_blocks(&wanted, true), self.read_speculatively(&ranges)).await;
        for (n, block) in read?.into_iter().enumerate() {
            if let Block::Columnar(block) = &block
                && has_wide_columns(block)
            {
                self.sample_wide_columns(block);
            }
            match request.selection(entries, missing[n]) {
                Some(selection) => out.push(self.select_loaded(selection, block, &speculated).await?),
                None => {
                    self.keep_rows(wanted[n].offset, Rows::Block(block.clone()));
                    out.push(block);
                }
            }
        }
        Ok(speculated)
    }

    /// The index partitions around the start of the range, or none if the filter excludes the range.
    async fn filtered_partitions(&self, section: Section, request: Request<'_>) -> Result<Vec<Arc<Vec<IndexEntry>>>> {
        let (meta, numbers) = (request.meta, request.partition_numbers(section));
        let (probe, hash) = match (section, single_key(request.range), &request.scan.prefix) {
            (Section::Cells, Some(key), _) => (meta.filter.row(key), KeyHash::of_row(key)),
            (Section::Cells, None, Some(prefix)) => (meta.filter.prefix(prefix), KeyHash::of_prefix(prefix)),
            _ => (IndexProbe::Present, KeyHash::of_row(&[])),
        };
        match self.ask(meta, probe, hash, &[]) {
            Ok(false) => Ok(Vec::new()),
            Ok(true) => self.partitions(meta, section, numbers).await,
            Err(Stop::Failed(e)) => Err(e),
            Err(Stop::Need(filter)) => {
                let mut held = PinnedReads::default();
                let both = Box::pin(try_join(self.fetch(filter, true, &mut held), self.partitions(meta, section, numbers)));
                let ((), partitions) = both.await?;
                Ok(if matches!(self.ask(meta, probe, hash, &held.filters), Ok(false)) { Vec::new() } else { partitions })
            }
        }
    }

    /// Consecutive index partitions. Those that are not cached are read in one round trip.
    async fn partitions(&self, meta: &Meta, section: Section, numbers: Range<usize>) -> Result<Vec<Arc<Vec<IndexEntry>>>> {
        let cached: Vec<_> = numbers.clone().map(|n| self.partition_now(meta, section, n).ok()).collect();
        let missing: Vec<usize> = numbers.zip(&cached).filter(|(_, partition)| partition.is_none()).map(|(n, _)| n).collect();
        let read = if missing.is_empty() { Vec::new() } else { Box::pin(self.read_partitions(section, &missing)).await? };
        let mut read = read.into_iter();
        Ok(cached.into_iter().filter_map(|partition| partition.or_else(|| read.next())).collect())
    }

    /// Caches the needed wide pages that were read speculatively, and returns those that must still be read.
    fn missing_pages<'b>(&self, request: Request<'_>, blocks: &'b [Block], speculated: &SpeculativeBytes) -> Vec<&'b WidePage> {
        let mut columnar: Vec<&ColumnarBlock> = Vec::new();
        for block in blocks {
            if let Block::Columnar(block) = block
                && has_wide_columns(block)
            {
                self.sample_wide_columns(block);
                columnar.push(block);
            }
        }
        columnar.sort_by_key(|block| if request.scan.reverse { !block.offset() } else { block.offset() });
        let mut rows_left = request.limits.rows.saturating_mul(4).saturating_add(CURSOR_WINDOW_ROWS);
        let (mut missing, mut bytes) = (Vec::new(), 0);
        for block in columnar {
            let rows = request.rows_of(block, rows_left);
            rows_left -= rows.len();
            for (slot, page) in wide_needed(block, &rows, &request.meta.dictionary, &CellSelection::new(request.scan)) {
                let page = &block.columns()[slot].wide()[page];
                bytes += u64::from(page.head.length);
                if bytes > request.limits.bytes {
                    return missing;
                }
                if self.context.cache.has_rows((self.number, page.offset)) {
                    continue;
                }
                match speculated.page(page).and_then(|stored| self.adopt_page(page, stored)) {
                    Some(decoded) => self.keep_rows(page.offset, Rows::Page(decoded)),
                    None => missing.push(page),
                }
            }
        }
        missing
    }
}

impl<'a> Request<'a> {
    /// The row read of one of these consecutive entries, if it is one.
    fn selection(&self, entries: &[&'a IndexEntry], at: usize) -> Option<Selection<'a>> {
        Selection::of_range((self.meta, self.scan, self.range), entries[at], entries.get(at + 1).map(|next| &next.first_key[..]))
    }

    fn is_below_end(&self, key: &Bytes) -> bool {
        self.range.end.as_ref().is_none_or(|end| key < end)
    }

    fn partition_numbers(&self, section: Section) -> Range<usize> {
        let top = self.meta.top(section);
        let from = top.partition_point(|p| p.first_key < self.range.start).saturating_sub(2);
        let to = (top.partition_point(|p| self.is_below_end(&p.first_key)) + 1).min(top.len());
        if self.scan.reverse { from.max(to.saturating_sub(MAX_PARTITIONS))..to } else { from..to.min(from + MAX_PARTITIONS) }
    }

    /// The first blocks of the range in scan order, as positions in `entries`. `size` is that of the SSTable.
    fn choose_blocks(&self, section: Section, entries: &[&IndexEntry], size: u64) -> Vec<usize> {
        let at = entries.partition_point(|e| e.first_key < self.range.start);
        let begins_here = entries.get(at).is_some_and(|e| e.first_key == self.range.start && !e.continues);
        let from = if begins_here { at } else { at.saturating_sub(1) };
        let to = entries.partition_point(|e| self.is_below_end(&e.first_key));
        // The mean size includes the wide pages. All of those are needed for a block that lies inside the range.
        let mean_bytes = size / (self.meta.blocks(Section::Cells) + self.meta.blocks(Section::Deletes)).max(1) as u64;
        let (mut chosen, mut rows, mut bytes) = (Vec::new(), 0_usize, 0_u64);
        for at in (from..to).map(|at| if self.scan.reverse { from + to - 1 - at } else { at }) {
            if section == Section::Cells && is_outside(&entries[at].bounds, self.scan) {
                continue;
            }
            let is_inside = at > from && at + 1 < to;
            bytes += DECODED_RATIO * if is_inside { mean_bytes } else { u64::from(entries[at].length) };
            if chosen.len() == MAX_BLOCKS || rows >= self.limits.rows || bytes > self.limits.bytes {
                break;
            }
            // Of the first block, only the first row is known to be in the range, and only in a reverse scan.
            rows += if chosen.is_empty() { usize::from(self.scan.reverse) } else { entries[at].rows as usize };
            chosen.push(at);
        }
        chosen
    }

    /// The first rows of the range in a block, at most `limit`.
    fn rows_of(&self, block: &ColumnarBlock, limit: usize) -> Range<usize> {
        let from = if self.range.start.is_empty() { 0 } else { block.row_at_or_above(&self.range.start) };
        let count = block.count_before(&(from..block.rows()), self.range.end.as_deref(), false);
        if self.scan.reverse { from + count - count.min(limit)..from + count } else { from..from + count.min(limit) }
    }
}

fn has_wide_columns(block: &ColumnarBlock) -> bool {
    block.columns().iter().any(|slot| !slot.wide().is_empty())
}

/// Whether a range overlaps the keys from a first to a last one.
fn meets(range: &KeyRange, keys: Option<&(Bytes, Bytes)>) -> bool {
    keys.is_some_and(|(first, last)| range.start <= *last && range.end.as_ref().is_none_or(|end| first < end))
}
