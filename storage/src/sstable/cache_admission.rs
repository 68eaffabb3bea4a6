//! What a scan leaves in memory of the blocks that it reads. One that does not fit there would only displace what others read, and then
//! its own beginning; but blocks of small rows take a tenth of the room while nothing of them is decoded.

use crate::format::SstableRef;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Quarters of the cache that one scan may take.
const QUARTERS: u64 = 3;
/// Any scan leaves blocks decoded until it has read one in so many of the cache's bytes: it may be of a short range, and come again.
const FIRST: u64 = 128;
/// What a decoded block takes beside twice its stored bytes, about: for the key and version of each row, and for each cell.
const ROW_BYTES: u64 = 56;
const CELL_BYTES: u64 = 8;

/// How a block stays in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keep {
    /// With all that anybody decodes of it.
    Decoded,
    /// [Bare](super::ColumnarBlock::bare): each scan decodes what it needs.
    Bare,
    Not,
}

/// See the module's page. Clones are of the same scan.
#[derive(Clone, Debug)]
pub(crate) struct Room {
    /// Stored bytes of blocks that may still stay decoded.
    first: Arc<AtomicU64>,
    /// What becomes of those behind them.
    rest: Keep,
}

impl Room {
    /// For a scan of these, with a cache of so many bytes.
    pub(crate) fn of<'a>(sstables: impl Iterator<Item = &'a SstableRef>, cache: u64) -> Self {
        let (stored, spread) = sstables.fold((0, 0), |sum, s| (sum.0 + s.size, sum.1 + s.rows * ROW_BYTES + s.puts * CELL_BYTES));
        let sizes = [(Keep::Decoded, 2 * stored + spread), (Keep::Bare, stored)];
        let rest = sizes.into_iter().find(|(_, bytes)| *bytes <= cache / 4 * QUARTERS).map_or(Keep::Not, |(keep, _)| keep);
        Self { first: Arc::new(AtomicU64::new(cache / FIRST)), rest }
    }

    /// How the scan's next block stays, which has so many stored bytes.
    pub(super) fn take(&self, bytes: u32) -> Keep {
        let take = |left: u64| (left > 0).then(|| left.saturating_sub(bytes.into()));
        self.first.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take).map_or(self.rest, |_| Keep::Decoded)
    }
}
