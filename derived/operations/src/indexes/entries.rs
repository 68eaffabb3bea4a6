//! Index entries: batches of a scan or a change scan of the base table go in, and sorted edits are staged at the index's tablets.
//!
//! Entries are sorted in chunks, each of which is staged by itself. Compaction merges them later, so memory does not limit a build.

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::Int8Type;
use cluster_client::{Cluster, WriteToken};
use common::edit::{EditCell, RowEdit};
use common::ids::RunId;
use common::schema::{IndexLayout, ROW_MARKER, Table};
use common::time::Micros;
use common::{Error, Result};
use protocol::rpc::tablet::{IMAGE_COLUMN, OLD_IMAGE};
use std::ops::Range;

/// The memory of a chunk's keys and slots at which it is staged.
const CHUNK_BYTES: usize = 48 << 20;
/// A chunk with more entries is sorted on a blocking thread.
const MAX_INLINE_ENTRIES: usize = 4_096;
/// The leading bytes of a key from which its head is taken.
const HEAD_SOURCE_BYTES: usize = 64;
/// The sorted keys that are fetched from memory together, so that their cache misses overlap.
const PREFETCHED_KEYS: usize = 64;

/// Stages the entries of one run.
pub(super) struct EntryWriter<'a> {
    cluster: &'a Cluster,
    base: &'a Table,
    index: &'a Table,
    run: RunId,
    chunk: Chunk,
    /// The part numbers that are left.
    parts: Range<u32>,
    entries: u64,
    growth: i64,
}

impl<'a> EntryWriter<'a> {
    pub(super) fn new(cluster: &'a Cluster, base: &'a Table, index: &'a Table, run: RunId) -> Self {
        Self { cluster, base, index, run, chunk: Chunk::default(), parts: 0..u32::MAX, entries: 0, growth: 0 }
    }

    /// The number of entries so far.
    pub(super) fn entries(&self) -> u64 {
        self.entries
    }

    /// The bytes of the inserted keys, less those of the deleted ones.
    pub(super) fn growth(&self) -> i64 {
        self.growth
    }

    /// Deletes the entries of the batch's old images, and inserts those of all other rows. Both images of a row must be in one batch.
    pub(super) async fn push(&mut self, batch: &RecordBatch, has_images: bool) -> Result<()> {
        let images = batch.columns().last().filter(|_| has_images).and_then(|images| images.as_primitive_opt::<Int8Type>());
        if has_images && images.is_none() {
            return Err(Error::internal(format!("a change scan of '{}' lacks the column {IMAGE_COLUMN}", self.base.name)));
        }
        let (chunk, growth) = (&mut self.chunk, &mut self.growth);
        let add = |row: usize, key: &[u8]| {
            let is_delete = images.is_some_and(|images| images.value(row) == OLD_IMAGE);
            *growth += if is_delete { -(key.len() as i64) } else { key.len() as i64 };
            chunk.push(key, is_delete);
        };
        IndexLayout::of(self.index)?.for_each_entry(self.base, batch, add)?;
        self.entries += batch.num_rows() as u64;
        if self.chunk.bytes() >= CHUNK_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Stages the entries that are left.
    pub(super) async fn flush(&mut self) -> Result<()> {
        let (chunk, now, mut marker) = (std::mem::take(&mut self.chunk), self.cluster.clock().now(), Vec::new());
        EditCell { family: self.index.marker_family(), qualifier: ROW_MARKER, value: &[] }.pack(&mut marker);
        let edits = if chunk.slots.len() <= MAX_INLINE_ENTRIES {
            chunk.into_edits(&marker, now)
        } else {
            let sorted = tokio::task::spawn_blocking(move || chunk.into_edits(&marker, now)).await;
            sorted.map_err(|e| Error::internal(format!("the sort of index entries failed: {e}")))?
        };
        self.cluster.stage_parts(self.index, WriteToken { run: self.run, environment: "" }, edits.into(), &mut self.parts).await
    }
}

/// Unsorted entries.
#[derive(Default)]
struct Chunk {
    keys: Vec<u8>,
    slots: Vec<Slot>,
}

struct Slot {
    /// The key's bytes at the first positions in which the chunk's keys differ. Most comparisons need no more.
    head: u128,
    start: usize,
    length: u32,
    is_delete: bool,
}

impl Chunk {
    fn push(&mut self, key: &[u8], is_delete: bool) {
        self.slots.push(Slot { head: 0, start: self.keys.len(), length: key.len() as u32, is_delete });
        self.keys.extend_from_slice(key);
    }

    fn bytes(&self) -> usize {
        self.keys.len() + size_of_val(self.slots.as_slice())
    }

    /// The packed edits in key order. An entry that is both deleted and inserted stays: the row's values differ only after the cut.
    fn into_edits(self, marker: &[u8], timestamp: Micros) -> Vec<u8> {
        let Self { keys, mut slots } = self;
        let key = |slot: &Slot| &keys[slot.start..][..slot.length as usize];
        let positions = varying_positions(slots.iter().map(key));
        for slot in &mut slots {
            let bytes = key(slot);
            slot.head = positions.iter().fold(0, |head, at| (head << 8) | u128::from(bytes.get(*at).copied().unwrap_or(0)));
        }
        slots.sort_unstable_by(|a, b| a.head.cmp(&b.head).then_with(|| (key(a), a.is_delete).cmp(&(key(b), b.is_delete))));
        slots.dedup_by(|later, first| later.head == first.head && key(later) == key(first));
        let mut edits = Vec::with_capacity(keys.len() + slots.len() * (marker.len() + size_of::<u128>()));
        for group in slots.chunks(PREFETCHED_KEYS) {
            let ends = group.iter().map(key).flat_map(|bytes| [bytes.first(), bytes.last()]);
            std::hint::black_box(ends.flatten().fold(0_u8, |sum, byte| sum ^ byte));
            for slot in group {
                let insert = RowEdit { key: key(slot), sets: marker, timestamp, ..RowEdit::default() };
                let edit = if slot.is_delete { RowEdit::delete(insert.key) } else { insert };
                edit.pack(&mut edits);
            }
        }
        edits
    }
}

/// The first positions at which some of the keys differ, if they are padded with zeros. Their bytes fit a head.
fn varying_positions<'k>(keys: impl Iterator<Item = &'k [u8]>) -> Vec<usize> {
    let (mut any, mut all) = ([0_u8; HEAD_SOURCE_BYTES], [u8::MAX; HEAD_SOURCE_BYTES]);
    for key in keys {
        let (mut padded, known) = ([0_u8; HEAD_SOURCE_BYTES], key.len().min(HEAD_SOURCE_BYTES));
        padded[..known].copy_from_slice(&key[..known]);
        for ((any, all), byte) in any.iter_mut().zip(&mut all).zip(&padded) {
            (*any, *all) = (*any | byte, *all & byte);
        }
    }
    (0..HEAD_SOURCE_BYTES).filter(|at| any[*at] != all[*at]).take(size_of::<u128>()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edits_are_sorted_and_an_insert_outlives_the_delete_of_its_key() {
        let (mut chunk, long) = (Chunk::default(), [7; 20]);
        for (key, is_delete) in [(&long[..], true), (&b"b"[..], true), (&long[..17], false), (&long[..], false), (&b"b\0"[..], false)] {
            chunk.push(key, is_delete);
        }
        let packed = chunk.into_edits(b"marker", Micros(1));
        let edits: Vec<_> = RowEdit::unpack(&packed).map(|edit| edit.map(|edit| (edit.key, edit.clears)).unwrap()).collect();
        assert_eq!(edits, [(&long[..17], false), (&long[..], false), (&b"b"[..], true), (&b"b\0"[..], false)]);
    }
}
