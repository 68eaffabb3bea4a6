//! Merging sources into SSTables.

use super::chunk::{Chunk, UnmergedRows};
use super::column_chunk::{ColumnChunk, ColumnTarget};
use super::outputs::{Output, Outputs, Target};
use super::pool::task_error;
use super::range_deletes::RangeDeletes;
use super::rate_limiter::RateLimiter;
use super::retain::Retention;
use crate::memtable::{Flushed, Memtable, MemtableCursor};
use crate::range_delete::RangeDelete;
use crate::raw::Scan;
use crate::read::{Merge, Sources};
use crate::sstable::{ColumnStats, Reader};
use common::ids::Seq;
use common::key::KeyRange;
use common::time::Micros;
use common::{Error, Result};
use futures::TryFutureExt;
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tracing::Instrument;

/// Rows after which other tasks get their turn.
const YIELD_ROWS: usize = 256;
/// A column chunk with fewer rows costs more than it saves, so a full chunk of single rows follows it.
const MIN_COLUMN_ROWS: usize = 128;

/// Retained rows on their way to the writer.
enum Retained {
    Rows(Box<Chunk>),
    Columns(ColumnChunk),
}

/// Writes what `retention` keeps of all `sources` to new SSTables, none if nothing stays.
///
/// One task reads and merges the rows, and the caller's task encodes and writes them. They hold three chunks at most.
pub(crate) async fn merge<R>(sources: Sources<R>, retention: Retention, target: Target, rate_limiter: &RateLimiter) -> Result<Vec<Output>>
where
    R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static,
{
    let columns = ColumnTarget::of(&sources.sstables.iter().map(|table| table.entry()).collect::<Vec<_>>(), &target);
    let (mut outputs, (sender, chunks)) = (Outputs::new(target), mpsc::channel(1));
    // A set of one: the reader ends when this future is dropped.
    let mut reader = JoinSet::new();
    reader.spawn(read_retained(sources, retention, columns, sender).in_current_span());
    let copied = async {
        write_chunks(chunks, &mut outputs, rate_limiter).await?;
        // The channel also closes if the reader fails, so only its result proves that no row is missing.
        let read = reader.join_next().await.ok_or_else(|| Error::internal("a merge has no reader"))?;
        read.map_err(|e| task_error(&e))?
    };
    let copied = copied.await;
    match copied {
        Ok(range_deletes) => {
            outputs.add_range_deletes(range_deletes);
            outputs.finish().await
        }
        Err(e) => {
            outputs.abort().await;
            Err(e)
        }
    }
}

/// Writes all that a memtable holds to new SSTables.
pub(crate) async fn flush(table: &Arc<Memtable>, target: Target) -> Result<Vec<Output>> {
    if target.slicer.table().is_metrics() {
        return Box::pin(super::series::flush(table, target)).await;
    }
    let mut outputs = Outputs::new(target);
    match copy_table(table, &mut outputs).await {
        Ok(()) => {
            outputs.add_range_deletes(RangeDeletes::new(table.range_deletes(Seq::MAX)).keep(None));
            outputs.finish().await
        }
        Err(e) => {
            outputs.abort().await;
            Err(e)
        }
    }
}

async fn copy_table(table: &Arc<Memtable>, outputs: &mut Outputs) -> Result<()> {
    let (mut cursor, mut rows) = (MemtableCursor::flushing(table), 0usize);
    while let Some(row) = cursor.next_flushed() {
        match row {
            Flushed::Plain(entry) if outputs.push_plain(&entry)? => {}
            Flushed::Plain(entry) => outputs.add(entry.to_raw()).await?,
            Flushed::Raw(row) => outputs.add(row).await?,
        }
        rows += 1;
        if rows.is_multiple_of(YIELD_ROWS) {
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

/// Sends the retained rows in key order, and returns the retained row-range deletes.
async fn read_retained<R>(
    sources: Sources<R>,
    retention: Retention,
    columns: Option<ColumnTarget>,
    chunks: mpsc::Sender<Retained>,
) -> Result<Vec<RangeDelete>>
where
    R: Deref<Target = Reader> + Clone + Debug,
{
    let scan = Arc::new(Scan { fill_cache: false, ..Scan::all(vec![KeyRange::ALL], Seq::MAX) });
    let mut ranges = RangeDeletes::new(sources.range_deletes(Seq::MAX).await?);
    let (mut merge, mut has_more) = (Merge::new(&sources, &scan).with_merge_free_rows(), true);
    let send = |rows: Retained| chunks.send(rows).map_err(|_| Error::internal("the writer of a merge has ended"));
    let every_cell = |_: &ColumnStats, _: Micros| true;
    while has_more {
        tokio::task::yield_now().await;
        let mut prefers_columns = false;
        if let Some(target) = columns {
            let chunk = ColumnChunk::read(&mut merge, &retention, target).await?;
            let (rows, is_full) = (chunk.rows, chunk.is_full());
            if rows > 0 {
                send(Retained::Columns(chunk)).await?;
            }
            if is_full {
                continue;
            }
            prefers_columns = rows >= MIN_COLUMN_ROWS;
        }
        let mut chunk = Box::<Chunk>::default();
        while has_more && let room @ 1.. = chunk.room() {
            if merge.merge_free_rows(room, &every_cell, &mut UnmergedRows { chunk: &mut chunk, retention: &retention }).await? == 0 {
                let row = merge.next().await?;
                has_more = row.is_some();
                if let Some(row) = row {
                    let (bytes, kept) = (row.bytes(), retention.apply(row));
                    ranges.see(&kept);
                    chunk.push(kept, bytes);
                }
            }
            if prefers_columns {
                break;
            }
        }
        send(Retained::Rows(chunk)).await?;
    }
    Ok(ranges.keep(Some(&retention)))
}

async fn write_chunks(mut chunks: mpsc::Receiver<Retained>, outputs: &mut Outputs, rate_limiter: &RateLimiter) -> Result<()> {
    while let Some(retained) = chunks.recv().await {
        let (bytes, written) = match retained {
            Retained::Rows(chunk) => (chunk.bytes_read, chunk.write(outputs).await),
            Retained::Columns(chunk) => (chunk.bytes_read, chunk.write(outputs).await),
        };
        written?;
        rate_limiter.spend(bytes).await;
    }
    Ok(())
}
