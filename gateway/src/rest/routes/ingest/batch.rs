//! The write batches of an ingest: packed rows, each with its line in the request body.

use cluster_client::rows::json::{JsonRows, RowEncoder};
use common::row::packed::PackedRows;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// Rows and bytes of a batch: large enough that a commit is shared by many, small enough that several fit in memory.
const BATCH_ROWS: usize = 1_000;
const BATCH_BYTES: usize = 2 << 20;
/// A batch that is not full is written this long after its first row, if the body is slow.
pub const LINGER: Duration = Duration::from_secs(1);

/// The batch that is being filled.
pub struct Batch {
    pub encoder: RowEncoder,
    lines: Vec<u64>,
    /// When it is written even if it is not full.
    pub due: Option<Instant>,
    /// Room in the write buffer for its long lines.
    pub room: Vec<OwnedSemaphorePermit>,
}

impl Batch {
    pub fn new(rows: Arc<JsonRows>) -> Self {
        Self { encoder: RowEncoder::new(rows), lines: Vec::new(), due: None, room: Vec::new() }
    }

    /// Records the line of a row that was added to the encoder.
    pub fn record(&mut self, line: u64) {
        self.due.get_or_insert_with(|| Instant::now() + LINGER);
        self.lines.push(line);
    }

    pub fn is_full(&self) -> bool {
        self.lines.len() >= BATCH_ROWS || self.encoder.batch().weight() >= BATCH_BYTES
    }

    /// Empties the batch. Returns its rows, their lines and their room.
    pub fn take(&mut self) -> (PackedRows, Vec<u64>, Vec<OwnedSemaphorePermit>) {
        self.due = None;
        (self.encoder.take(), std::mem::take(&mut self.lines), std::mem::take(&mut self.room))
    }
}
