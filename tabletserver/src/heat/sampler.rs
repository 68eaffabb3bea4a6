//! Reservoir sampling by priority (bottom-k): every row gets a pseudo-random priority, and the rows with the highest ones are kept.
//!
//! The priority is a hash of the row's position in the stream. The sample is therefore deterministic, independent of request
//! boundaries, and free of aliasing with periodic traffic. A row that is not sampled costs one hash and one comparison.

use super::keys::truncate;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The size of one sample. A key with 1% of the traffic is expected in it 20 times.
pub const MAX_SAMPLE_ROWS: usize = 2048;
/// The total size of a server's samples.
pub const MAX_SERVER_ROWS: usize = 65_536;
/// The part of [`MAX_SERVER_ROWS`] that is reserved for small samples, so that traffic which starts late in an interval is sampled.
const RESERVED_ROWS: usize = MAX_SERVER_ROWS / 4;
/// A sample below this size may use the reserve.
const SMALL_SAMPLE_ROWS: usize = 256;

/// The number of rows in all samples of a server.
#[derive(Debug, Default)]
pub struct SampleBudget(AtomicUsize);

impl SampleBudget {
    /// Takes room for one more row in a sample that has `held` rows.
    fn try_take(&self, held: usize) -> bool {
        let limit = if held < SMALL_SAMPLE_ROWS { MAX_SERVER_ROWS } else { MAX_SERVER_ROWS - RESERVED_ROWS };
        let grow = |used: usize| (used < limit).then_some(used + 1);
        held < MAX_SAMPLE_ROWS && self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, grow).is_ok()
    }
}

/// A row in a sample. Rows are ordered by descending priority.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SampledRow {
    priority: Reverse<u64>,
    /// A truncated copy of the row key.
    pub key: Vec<u8>,
    /// The size of the row.
    pub bytes: usize,
}

/// The reads or the writes of one tablet in one interval.
#[derive(Debug, Default)]
pub struct Sample {
    /// The exact number of rows.
    pub rows: u64,
    /// Their exact size.
    pub bytes: u64,
    /// A uniform sample of them, in no particular order.
    pub sampled: Vec<SampledRow>,
}

/// Counts and samples a stream of rows.
#[derive(Debug, Default)]
pub struct Sampler {
    /// The number of rows in all intervals, which is the position of the next row.
    position: AtomicU64,
    bytes: AtomicU64,
    /// The highest priority that was dropped in this interval. It changes only under the lock of `reservoir`.
    floor: AtomicU64,
    /// Held to insert one row, or to take all. Requests never wait for it.
    reservoir: Mutex<Reservoir>,
}

#[derive(Debug, Default)]
struct Reservoir {
    /// The position at the start of the interval.
    start: u64,
    /// The row with the lowest priority is on top.
    rows: BinaryHeap<SampledRow>,
}

impl Sampler {
    /// Counts and samples rows, each given as its key and its size.
    pub fn record<'a>(&self, budget: &SampleBudget, rows: impl ExactSizeIterator<Item = (&'a [u8], usize)>) {
        let first = self.position.fetch_add(rows.len() as u64, Ordering::Relaxed);
        let mut total = 0;
        for (position, (key, bytes)) in (first..).zip(rows) {
            total += bytes as u64;
            let priority = hash_position(position);
            if priority > self.floor.load(Ordering::Relaxed) {
                self.offer(budget, priority, truncate(key), bytes);
            }
        }
        self.bytes.fetch_add(total, Ordering::Relaxed);
    }

    fn offer(&self, budget: &SampleBudget, priority: u64, key: &[u8], bytes: usize) {
        // The sample can do without a row that meets contention, because the totals scale it.
        let Some(mut reservoir) = self.reservoir.try_lock() else { return };
        if budget.try_take(reservoir.rows.len()) {
            reservoir.rows.push(SampledRow { priority: Reverse(priority), key: key.to_vec(), bytes });
            return;
        }
        let mut dropped = priority;
        if let Some(mut lowest) = reservoir.rows.peek_mut()
            && lowest.priority.0 < priority
        {
            dropped = lowest.priority.0;
            lowest.priority = Reverse(priority);
            lowest.bytes = bytes;
            key.clone_into(&mut lowest.key);
        }
        self.floor.fetch_max(dropped, Ordering::Relaxed);
    }

    /// Ends the interval, and returns its rows to the budget.
    pub fn take(&self, budget: &SampleBudget) -> Sample {
        let mut reservoir = self.reservoir.lock();
        let position = self.position.load(Ordering::Relaxed);
        let ended = std::mem::replace(&mut *reservoir, Reservoir { start: position, rows: BinaryHeap::new() });
        self.floor.store(0, Ordering::Relaxed);
        budget.0.fetch_sub(ended.rows.len(), Ordering::Relaxed);
        Sample { rows: position - ended.start, bytes: self.bytes.swap(0, Ordering::Relaxed), sampled: ended.rows.into_vec() }
    }
}

/// The output of the SplitMix64 generator at `position`.
pub fn hash_position(position: u64) -> u64 {
    let x = position.wrapping_add(1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    x ^ (x >> 31)
}
