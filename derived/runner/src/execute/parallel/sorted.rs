//! External sort of one partition: unordered entries go in, and chunks of entries in route order come out.
//!
//! The sort takes its memory from the worker's pool, and spills to disk when that is used up.
//! It moves each entry as one `record` of bytes, where DataFusion's sort would gather five columns in every `merge`.

mod merge;
mod record;

use super::entry::{self, Batches, Entry};
use common::{Error, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{SpillFile, TaskContext};
use futures::stream::{self, StreamExt, TryStreamExt};
use merge::{Merge, Piece};
use query::from_datafusion;
use std::cmp::Reverse;
use std::io::Write;
use std::sync::Arc;

/// Bytes of records that are sorted at a time. They fit a processor's cache, and are not reserved until they are sorted.
const PIECE_BYTES: usize = if cfg!(test) { 1 << 10 } else { 2 << 20 };
/// Bytes of one write to a spill file.
const WRITE_BYTES: usize = 256 << 10;
/// The most spill files of one merge. Each takes a read buffer, or its largest record.
const FAN_IN: usize = 48;
/// At this many spill files, the smallest are merged before more input is read.
const MAX_FILES: usize = 3 * FAN_IN;

/// Sorted entries, read in chunks.
pub struct SortedEntries {
    /// Until the first chunk is asked for.
    input: Option<Batches>,
    /// Sorted records in memory. The reservation is theirs.
    pieces: Vec<Piece>,
    reservation: MemoryReservation,
    files: Vec<Arc<dyn SpillFile>>,
    runtime: Arc<RuntimeEnv>,
    output: Merge,
}

impl SortedEntries {
    /// Sorts the entries of all inputs.
    pub fn of(inputs: Vec<Batches>, context: &TaskContext) -> Self {
        Self {
            input: Some(stream::select_all(inputs).boxed()),
            pieces: Vec::new(),
            reservation: MemoryConsumer::new("SortedEntries").with_can_spill(true).register(context.memory_pool()),
            files: Vec::new(),
            runtime: context.runtime_env(),
            output: Merge::default(),
        }
    }

    /// The next entries of about `bytes` bytes, or none at the end. All entries of one route are in the same chunk.
    /// It must not be called again after an error, or after its future was dropped.
    ///
    /// # Errors
    /// The errors of the inputs, and `ResourceExhausted` if the sort runs out of disk space.
    pub async fn next_chunk(&mut self, bytes: usize) -> Result<Vec<Entry>> {
        if let Some(input) = self.input.take() {
            self.read(input).await?;
            self.output = self.last_merge().await?;
        }
        let mut records = Vec::new();
        let count = self.output.take(&mut records, true, |count, taken| count * size_of::<Entry>() + taken >= bytes).await?;
        if count == 0 {
            self.output = Merge::default();
            self.reservation.free();
        }
        record::entries(&records.into(), count)
    }

    async fn read(&mut self, mut input: Batches) -> Result<()> {
        let mut unsorted = Vec::new();
        while let Some(batch) = input.try_next().await? {
            entry::fields(&batch)?.try_for_each(|fields| record::put(fields, &mut unsorted))?;
            drop(batch);
            if unsorted.len() >= PIECE_BYTES {
                self.add_piece(record::sort(&unsorted)).await?;
                unsorted.clear();
            }
        }
        self.add_piece(record::sort(&unsorted)).await
    }

    async fn add_piece(&mut self, records: Vec<u8>) -> Result<()> {
        let fits = self.reservation.try_grow(records.len()).is_ok();
        self.pieces.push(Piece::in_memory(records));
        tokio::task::yield_now().await;
        if fits { Ok(()) } else { self.spill().await }
    }

    async fn spill(&mut self) -> Result<()> {
        let pieces = Merge::of(std::mem::take(&mut self.pieces));
        self.write(pieces).await?;
        self.reservation.free();
        if self.files.len() >= MAX_FILES {
            let smallest = self.merge_of_smallest(FAN_IN).await?;
            self.write(smallest).await?;
        }
        Ok(())
    }

    /// A sort that has spilled frees all its memory for the steps that follow it.
    async fn last_merge(&mut self) -> Result<Merge> {
        if self.files.is_empty() {
            return Ok(Merge::of(std::mem::take(&mut self.pieces)));
        }
        self.spill().await?;
        while self.files.len() > FAN_IN {
            let smallest = self.merge_of_smallest(FAN_IN.min(self.files.len() + 1 - FAN_IN)).await?;
            self.write(smallest).await?;
        }
        self.merge_of_smallest(self.files.len()).await
    }

    async fn merge_of_smallest(&mut self, count: usize) -> Result<Merge> {
        self.files.sort_by_key(|file| Reverse(file.size()));
        let mut inputs = Vec::with_capacity(count);
        for file in self.files.split_off(self.files.len() - count) {
            inputs.push(Piece::of_file(file.as_ref()).await?);
        }
        Ok(Merge::of(inputs))
    }

    /// Adds a spill file with all records of `merge`.
    async fn write(&mut self, mut merge: Merge) -> Result<()> {
        let file = self.runtime.disk_manager.create_tmp_file("the rows of a run").map_err(|e| from_datafusion(&e))?;
        let (mut writer, mut records) = (file.open_writer().map_err(|e| from_datafusion(&e))?, Vec::new());
        while merge.take(&mut records, false, |_, taken| taken >= WRITE_BYTES).await? > 0 {
            writer.write_all(&records).map_err(|e| e.downcast::<Error>().unwrap_or_else(|e| from_datafusion(&e.into())))?;
            records.clear();
            tokio::task::yield_now().await;
        }
        writer.finish().map_err(|e| from_datafusion(&e))?;
        self.files.push(file);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::execute::parallel::entry::{EntryBuilder, Kind};
    use common::time::Micros;
    use datafusion::execution::runtime_env::RuntimeEnvBuilder;
    use xxhash_rust::xxh3::xxh3_64;

    fn input(routes: &[u8]) -> Batches {
        let mut builder = EntryBuilder::default();
        routes.iter().for_each(|route| builder.push(Kind::Output, &[*route], &[*route], Micros(0), b""));
        stream::iter([builder.finish()]).boxed()
    }

    #[tokio::test]
    async fn chunks_are_sorted_and_never_split_a_route() {
        let mut sorted = SortedEntries::of(vec![input(b"cab"), input(b""), input(b"bb")], &TaskContext::default());
        for expected in ["a", "bbb", "c", "", ""] {
            let routes: Vec<u8> = sorted.next_chunk(1).await.unwrap().iter().map(|entry| entry.route[0]).collect();
            assert_eq!(routes, expected.as_bytes());
        }
    }

    /// The routes repeat, are prefixes of each other, and tie in their first 16 bytes. Some bodies exceed a read buffer.
    #[tokio::test]
    async fn entries_come_back_in_order_with_any_memory() {
        let row = |n: i64| {
            let [length, fill, last, ..] = xxh3_64(&n.to_le_bytes()).to_le_bytes();
            let route = [vec![fill % 2 * 255; usize::from(length % 24)], vec![last % 4 * 85]].concat();
            (route, n, vec![last; if n % 3000 == 0 { 300_000 } else { 20 }])
        };
        let mut expected: Vec<_> = (0..8000).map(row).collect();
        let batch = |rows: &[(Vec<u8>, i64, Vec<u8>)]| {
            let mut builder = EntryBuilder::default();
            rows.iter().for_each(|(route, n, body)| builder.push(Kind::Stored, route, b"key", Micros(*n), body));
            builder.finish().unwrap()
        };
        let batches: Vec<_> = expected.chunks(40).map(batch).collect();
        expected.sort();
        for memory in [1, 20_000, 1 << 30] {
            let context = TaskContext::default().with_runtime(RuntimeEnvBuilder::new().with_memory_limit(memory, 1.0).build_arc().unwrap());
            let mut sorted = SortedEntries::of(vec![stream::iter(batches.clone()).map(Ok).boxed()], &context);
            let entries = sorted.next_chunk(usize::MAX).await.unwrap();
            assert!(entries.is_sorted_by(|a, b| a.route <= b.route) && entries.iter().all(|e| e.kind == Kind::Stored && e.key == "key"));
            let mut found: Vec<_> = entries.iter().map(|entry| (entry.route.to_vec(), entry.time.0, entry.body.to_vec())).collect();
            found.sort();
            assert!(found == expected, "{memory}");
            assert!(sorted.next_chunk(1).await.unwrap().is_empty() && context.memory_pool().reserved() == 0);
        }
    }
}
