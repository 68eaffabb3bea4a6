//! The memtable of a metrics table: sample batches and row mutations go into a [`Head`].

use super::{Batch, Memtable};
use crate::format::RowRef;
use bytes::Bytes;
use common::ids::Seq;
use common::schema::ROW_MARKER;
use series_model::{STALE_NAN, SampleBatch, key};
use series_store::{Head, Selection};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// About how much larger a head is than the SSTables that it is flushed to.
pub(crate) const HEAD_BYTES_PER_STORED_BYTE: u64 = 8;

impl Memtable {
    /// `None` until it has a sample or the tombstone of one.
    pub(crate) fn head(&self) -> Option<&Arc<Head>> {
        self.head.get()
    }

    /// Inserts samples that the WAL holds from segment `log_from` on.
    pub(crate) fn insert_samples(&self, batch: &SampleBatch, seq: Seq, log_from: u64) {
        self.widen((seq, seq), 0, log_from);
        self.times().add_samples(seq, batch.times());
        self.change_head(batch.len(), |head| _ = head.insert(batch, seq.0));
    }

    /// Inserts validated row mutations as samples and tombstones. They become visible together, so all get the first seq.
    pub(crate) fn insert_sample_rows(&self, batch: &Batch, log_from: u64) {
        let Some(seq) = batch.entries.first().map(|entry| entry.seq) else { return };
        self.widen((seq, seq), 0, log_from);
        let mut times = Vec::with_capacity(batch.entries.len());
        self.change_head(batch.entries.len(), |head| {
            for row in batch.entries.iter().map(|entry| entry.row()) {
                if let Some((name, labels, time)) = key::parse(row.key()) {
                    head.put(name, labels, time, sample_value(&row), seq.0);
                    times.push(time);
                }
            }
        });
        self.times().add_samples(seq, &times);
    }

    /// Inserts the tombstone of one sample, for a memtable that is only flushed.
    pub(crate) fn insert_sample_tombstone(&self, name: &str, labels: &str, time: i64, seq: Seq) {
        self.widen((seq, seq), 0, u64::MAX);
        self.change_head(1, |head| head.put(name, labels, time, None, seq.0));
    }

    fn change_head(&self, samples: usize, change: impl FnOnce(&Head)) {
        let before = self.head().map_or(0, |head| head.stats().bytes);
        let head = self.head.get_or_init(Arc::default);
        change(head);
        // The sum wraps to the right value if the head has shrunk.
        self.bytes.fetch_add(head.stats().bytes.wrapping_sub(before), Ordering::Relaxed);
        self.count.fetch_add(samples, Ordering::Release);
    }
}

/// The value that a row sets: a stale marker if it sets only the row marker, and `None` if it only deletes.
fn sample_value(row: &RowRef<'_>) -> Option<f64> {
    let mut values = row.cells().filter(|cell| row.column(cell.column).is_some_and(|(_, qualifier)| qualifier != ROW_MARKER));
    let value = values.find_map(|cell| cell.value.try_into().ok()).map(f64::from_be_bytes);
    value.or((row.cell_count() > 0).then_some(STALE_NAN))
}

/// The key prefixes of about `wanted` series, each with an equal share of the bytes that a flush would write.
pub(super) fn key_samples(head: &Arc<Head>, wanted: usize) -> Vec<(Bytes, u64)> {
    let stats = head.stats();
    let step = stats.series.div_ceil(wanted.max(1)).max(1);
    let bytes = stats.bytes as u64 / HEAD_BYTES_PER_STORED_BYTE * step as u64 / stats.series.max(1) as u64;
    let (mut cursor, mut samples, mut position) = (head.cursor(Selection::default(), false), Vec::new(), 0_usize);
    while cursor.advance() {
        if position.is_multiple_of(step) {
            let mut prefix = Vec::new();
            key::write_series_prefix(cursor.name(), cursor.labels(), &mut prefix);
            samples.push((prefix.into(), bytes.max(1)));
        }
        position += 1;
    }
    samples
}
