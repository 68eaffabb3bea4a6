//! The limits of a batch and of a load. A load is a list of batches that travels in one request, and becomes one sorted run.

use super::ColumnarRows;
use crate::{Error, Result, limits};

/// Rows of a batch.
pub const MAX_BATCH_ROWS: usize = 100_000;
/// Columns of a batch. Rows with more distinct columns are sparse, and travel as packed rows.
pub const MAX_BATCH_COLUMNS: usize = 1_024;
/// Rows times columns of a batch. A constant column takes no bytes, so this bounds the memory that a short input can claim.
pub const MAX_BATCH_SLOTS: usize = 4 << 20;
/// The bytes at which a sender ends a load. More: fewer sorted runs for compaction to merge, and more memory in each process.
pub const MAX_LOAD_BYTES: usize = 32 << 20;
/// Batches of a load.
pub const MAX_LOAD_BATCHES: usize = 4_096;
/// The rows and slots at which a sender ends a load. Its last batch may exceed them, so a receiver accepts twice as many.
const FULL_ROWS: usize = 1_500_000;
const FULL_SLOTS: usize = 32 << 20;
/// A smaller load is not worth an SSTable and a manifest.
const MIN_SSTABLE_SLOTS: usize = 1 << 16;

const _: () = assert!(MAX_BATCH_ROWS <= FULL_ROWS && MAX_BATCH_SLOTS <= FULL_SLOTS && 2 * MAX_LOAD_BYTES < limits::MAX_RPC_MESSAGE_BYTES);

/// The size of a load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoadSize {
    /// Its batches.
    pub batches: usize,
    /// Their encoded bytes.
    pub bytes: usize,
    /// Their rows.
    pub rows: usize,
    /// Their keys and cells, null cells included.
    pub slots: usize,
}

impl LoadSize {
    /// The size of these batches.
    pub fn of<'a>(batches: impl IntoIterator<Item = &'a ColumnarRows>) -> Self {
        let mut size = Self::default();
        batches.into_iter().for_each(|batch| size.add(batch));
        size
    }

    /// Counts one more batch.
    pub fn add(&mut self, batch: &ColumnarRows) {
        self.batches += 1;
        self.bytes += batch.encoded().len();
        self.rows += batch.rows();
        self.slots += batch.rows() * (batch.columns().len() + 1);
    }

    /// Whether a sender whose limit is `max_bytes` must add no further batch.
    #[must_use]
    pub fn is_full(&self, max_bytes: usize) -> bool {
        self.bytes >= max_bytes.min(MAX_LOAD_BYTES)
            || self.batches >= MAX_LOAD_BATCHES
            || self.rows >= FULL_ROWS
            || self.slots >= FULL_SLOTS
    }

    /// Whether the load is large enough to become an SSTable.
    #[must_use]
    pub fn fills_sstable(&self) -> bool {
        self.slots >= MIN_SSTABLE_SLOTS
    }

    /// Checks a received load.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the limits.
    pub fn check(&self) -> Result<()> {
        let (rows, slots) = (2 * FULL_ROWS, 2 * FULL_SLOTS);
        if self.batches > MAX_LOAD_BATCHES || self.rows > rows || self.slots > slots {
            return Err(Error::invalid(format!(
                "a load has more than {MAX_LOAD_BATCHES} batches, {rows} rows or {slots} values: send it in parts"
            )));
        }
        Ok(())
    }
}
