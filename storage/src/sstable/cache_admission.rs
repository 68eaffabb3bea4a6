//! Scan-resistant cache admission: decides whether the blocks that a scan reads enter the block cache, and in which form.
//!
//! A scan that does not fit in the cache would evict the blocks of other readers, and then its own first blocks.
//! It may still fit in encoded form, because blocks of small rows then take about a tenth of the memory.

use crate::format::SstableRef;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Quarters of the cache that one scan may fill.
const MAX_SCAN_QUARTERS: u64 = 3;
/// Every scan caches decoded blocks until it has read 1/n of the cache's capacity, because it may be a short, repeated scan.
const SHORT_SCAN_DIVISOR: u64 = 128;
/// What a decoded block takes beside twice its stored bytes, about: for the key and version of each row, and for each cell.
const ROW_BYTES: u64 = 56;
const CELL_BYTES: u64 = 8;

/// The form in which a block is cached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CacheMode {
    /// With all that anybody decodes of it.
    Decoded,
    /// [Bare](super::ColumnarBlock::bare): each scan decodes what it needs.
    Bare,
    Not,
}

/// The cache admission state of one scan. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct CacheAdmission {
    /// Stored bytes of blocks that may still stay decoded.
    first: Arc<AtomicU64>,
    /// What becomes of those behind them.
    rest: CacheMode,
}

impl CacheAdmission {
    /// For a scan of these, with a cache of so many bytes.
    pub(crate) fn of<'a>(sstables: impl Iterator<Item = &'a SstableRef>, cache: u64) -> Self {
        let (stored, spread) = sstables.fold((0, 0), |sum, s| (sum.0 + s.size, sum.1 + s.rows * ROW_BYTES + s.puts * CELL_BYTES));
        let sizes = [(CacheMode::Decoded, 2 * stored + spread), (CacheMode::Bare, stored)];
        let rest = sizes.into_iter().find(|(_, bytes)| *bytes <= cache / 4 * MAX_SCAN_QUARTERS).map_or(CacheMode::Not, |(keep, _)| keep);
        Self { first: Arc::new(AtomicU64::new(cache / SHORT_SCAN_DIVISOR)), rest }
    }

    /// How the scan's next block stays, which has so many stored bytes.
    pub(super) fn take(&self, bytes: u32) -> CacheMode {
        let take = |left: u64| (left > 0).then(|| left.saturating_sub(bytes.into()));
        self.first.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take).map_or(self.rest, |_| CacheMode::Decoded)
    }
}
