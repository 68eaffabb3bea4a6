//! Scan-resistant cache admission: decides whether the blocks that a scan reads enter the block cache, and in which form.
//!
//! A scan that does not fit in the cache would evict the blocks of other readers, and then its own first blocks.
//! It may still fit in encoded form, because blocks of small rows then take about a tenth of the memory.
//! The room that is left then takes the pages that the scan decodes, so the few columns that queries use stay decoded.

use super::block::column::ColumnPage;
use super::block::columnar::PageCache;
use super::cache::{BlockCache, Rows};
use crate::format::SstableRef;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Quarters of the cache that one scan may fill.
const MAX_SCAN_QUARTERS: u64 = 3;
/// Every scan caches decoded blocks until it has read 1/n of the cache's capacity, because it may be a short, repeated scan.
const SHORT_SCAN_DIVISOR: u64 = 128;
const MAX_SHORT_SCAN_BYTES: u64 = 1 << 20;
/// A decoded block is charged for all its columns, although a query reads few. So only a scan that takes at most this much in that form
/// caches all its blocks decoded. Otherwise the tables of one join would evict each other.
const MAX_DECODED_BYTES: u64 = 64 << 20;
/// What a decoded block takes beside twice its stored bytes, about: for the key and version of each row, and for each cell.
const ROW_BYTES: u64 = 56;
const CELL_BYTES: u64 = 8;

/// The form in which a block is cached.
#[derive(Clone, Debug)]
pub(crate) enum CacheMode {
    /// With all that anybody decodes of it.
    Decoded,
    /// [Bare](super::ColumnarBlock::bare): each scan decodes what it needs, and caches those pages within its budget.
    Bare(ByteBudget),
    /// The same, but a block with an overflow page stays decoded. Each scan would otherwise decode that page and the versions again.
    MostlyBare(ByteBudget),
    Not,
}

/// Bytes that a scan may still add to the cache. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct ByteBudget(Arc<AtomicU64>);

impl ByteBudget {
    fn new(bytes: u64) -> Self {
        Self(Arc::new(AtomicU64::new(bytes)))
    }

    /// Takes `bytes`, unless nothing is left.
    fn take(&self, bytes: u64) -> bool {
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| (left > 0).then(|| left.saturating_sub(bytes))).is_ok()
    }
}

/// The cached pages of one SSTable's bare blocks, as one scan uses them.
#[derive(Debug)]
pub(super) struct ScanPages {
    pub(super) cache: Arc<BlockCache>,
    /// The number of the SSTable's reader.
    pub(super) reader: u64,
    pub(super) budget: ByteBudget,
}

impl PageCache for ScanPages {
    fn get(&self, offset: u64) -> Option<Arc<ColumnPage>> {
        let Some(Rows::Page(page)) = self.cache.general((self.reader, offset)) else { return None };
        // A hit counts too. Otherwise each repetition of a scan would add as much again.
        self.budget.take(page.weight());
        Some(page)
    }

    fn put(&self, offset: u64, page: &Arc<ColumnPage>) {
        if self.budget.take(page.weight()) {
            self.cache.keep_rows((self.reader, offset), Rows::Page(page.clone()));
        }
    }
}

/// The cache admission state of one scan. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct CacheAdmission {
    /// Stored bytes of blocks that may still stay decoded.
    first: ByteBudget,
    /// What becomes of those behind them.
    rest: CacheMode,
}

impl CacheAdmission {
    /// For a scan of these, with a cache of so many bytes.
    pub(crate) fn of<'a>(sstables: impl Iterator<Item = &'a SstableRef>, cache: u64) -> Self {
        let (stored, spread) = sstables.fold((0_u64, 0_u64), |sum, s| (sum.0 + s.size, sum.1 + s.rows * ROW_BYTES + s.puts * CELL_BYTES));
        let room = cache / 4 * MAX_SCAN_QUARTERS;
        let rest = match room.checked_sub(stored) {
            _ if 2 * stored + spread <= room.min(MAX_DECODED_BYTES) => CacheMode::Decoded,
            Some(spare) if 2 * stored + spread <= room => CacheMode::MostlyBare(ByteBudget::new(spare.saturating_sub(stored / 2))),
            // A bare block takes more than its stored bytes.
            Some(spare) => CacheMode::Bare(ByteBudget::new(spare.saturating_sub(stored / 2))),
            None => CacheMode::Not,
        };
        Self { first: ByteBudget::new(MAX_SHORT_SCAN_BYTES.min(cache / SHORT_SCAN_DIVISOR)), rest }
    }

    /// How the scan's next block stays, which has so many stored bytes.
    pub(super) fn take(&self, bytes: u32) -> CacheMode {
        if self.first.take(bytes.into()) { CacheMode::Decoded } else { self.rest.clone() }
    }
}
