//! Concurrent writes: the rows that get a seq while a bulk load is being built.
//!
//! The load has chosen its timestamp before them, and gets its seq after them. It validates against these rows, as a transaction does
//! under optimistic concurrency control.

use super::commit_queue::Effect;
use common::row::columnar::CellColumn;
use common::time::Micros;
use parking_lot::Mutex;

/// The memory of the recorded rows. Beyond it, every key counts as written.
const MAX_BYTES: usize = 64 << 20;
/// The memory of a row besides its key.
const ROW_OVERHEAD_BYTES: usize = 16;

/// Written rows, each as its key and the timestamp of its latest cell.
#[derive(Debug, Default)]
pub(crate) struct WrittenRows {
    keys: CellColumn,
    latest: Vec<Micros>,
    /// Whether rows were written that are not listed.
    is_incomplete: bool,
}

impl WrittenRows {
    pub(crate) fn count(&self) -> usize {
        self.latest.len()
    }

    /// Whether `conflicts` may hold for a written row.
    pub(crate) fn may_have(&self, conflicts: impl Fn(&[u8], Micros) -> bool) -> bool {
        let is_conflict = |(row, latest): (usize, &Micros)| self.keys.cell(row, &mut [0; 16]).is_some_and(|key| conflicts(key, *latest));
        self.is_incomplete || self.latest.iter().enumerate().any(is_conflict)
    }
}

/// The rows that were written since the last [`Self::take`]. No other lock is taken while its lock is held.
#[derive(Debug, Default)]
pub(crate) struct ConcurrentWrites(Mutex<WrittenRows>);

impl ConcurrentWrites {
    /// Records an append to the WAL.
    pub(crate) fn record(&self, effect: &Effect) {
        let mut rows = self.0.lock();
        match effect {
            Effect::Write(batch) if rows.keys.data_bytes() + rows.count() * ROW_OVERHEAD_BYTES < MAX_BYTES => {
                for entry in &batch.entries {
                    rows.keys.push(entry.row().key());
                    rows.latest.push(entry.latest_cell());
                }
            }
            Effect::DeleteRange(_) | Effect::Note => {}
            _ => rows.is_incomplete = true,
        }
    }

    pub(crate) fn take(&self) -> WrittenRows {
        std::mem::take(&mut *self.0.lock())
    }
}
