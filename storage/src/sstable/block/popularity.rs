//! Promotion policy: decides when row reads use a block often enough to decode all of it.
//!
//! A decoded block takes about ten times the memory of its stored bytes, and decoding it costs about as much as eight excerpts.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

/// The reads after which a block is first considered. Each promotion doubles them, so a block that is evicted again does not thrash.
const FIRST_WINDOW_READS: u32 = 8;
const MAX_DOUBLINGS: u32 = 16;

/// The row reads of one block in the cache. Concurrent updates may be lost.
#[derive(Debug, Default)]
pub(in crate::sstable) struct Popularity {
    was_read: AtomicBool,
    /// In the current window.
    reads: AtomicU32,
    /// The bytes that all row reads had loaded when the window began.
    loaded: AtomicU64,
    promotions: AtomicU32,
}

impl Popularity {
    /// True for the first call only.
    pub(in crate::sstable) fn is_first_read(&self) -> bool {
        !self.was_read.load(Ordering::Relaxed) && !self.was_read.swap(true, Ordering::Relaxed)
    }

    /// Counts a read, and returns whether to promote the block.
    ///
    /// `loaded` is the total that row reads have loaded from the store. If it grows by more than `max_loaded` during a window,
    /// the memory is better spent on other blocks.
    pub(in crate::sstable) fn is_due(&self, loaded: u64, max_loaded: u64) -> bool {
        let reads = self.reads.fetch_add(1, Ordering::Relaxed) + 1;
        if reads == 1 {
            self.loaded.store(loaded, Ordering::Relaxed);
        }
        if reads < FIRST_WINDOW_READS << self.promotions.load(Ordering::Relaxed).min(MAX_DOUBLINGS) {
            return false;
        }
        self.reads.store(0, Ordering::Relaxed);
        let is_due = loaded.saturating_sub(self.loaded.load(Ordering::Relaxed)) <= max_loaded;
        self.promotions.fetch_add(u32::from(is_due), Ordering::Relaxed);
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reads that promote a block, if so many bytes are loaded between two of them.
    fn promotions(loaded_per_read: u64) -> Vec<u64> {
        let block = Popularity::default();
        (1..=100).filter(|read| block.is_due(read * loaded_per_read, 1000)).collect()
    }

    #[test]
    fn promotions_back_off_and_need_a_quiet_cache() {
        assert_eq!(promotions(100), [8]);
        assert_eq!(promotions(0), [8, 24, 56]);
        assert!(promotions(200).is_empty());
    }
}
