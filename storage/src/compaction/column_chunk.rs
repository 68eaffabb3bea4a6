//! Column-wise compaction: rows of which one version stays, whole, go from column pages to the writer as columns.
//!
//! The merge then compares keys and touches no cell. This is the usual case after an unsorted bulk load, and in a view, whose runs
//! delete the rows that they replace.

use super::outputs::{Outputs, Target};
use super::retain::Retention;
use crate::format::{Delete, SliceKey, SstableRef};
use crate::raw::RawRow;
use crate::read::{Merge, RowPart};
use crate::sstable::{ColumnRun, PickedRows, Reader, Window};
use common::Result;
use common::ids::Seq;
use std::fmt::Debug;
use std::ops::Deref;

/// A chunk is full at this share of a stripe.
const CHUNKS_PER_STRIPE: usize = 8;

/// Where the chunks of one merge go, and their size.
#[derive(Clone, Copy)]
pub(super) struct ColumnTarget {
    slice: SliceKey,
    chunk_bytes: usize,
}

impl ColumnTarget {
    /// `None` unless all cells of `inputs` go to one slice, in SSTables that are much larger than a chunk.
    pub(super) fn of(inputs: &[&SstableRef], target: &Target) -> Option<Self> {
        let (slicer, stripe_bytes) = (&target.slicer, target.layout.stripe_bytes);
        let max_age = slicer.shared_age(inputs.iter().flat_map(|file| file.families.iter().copied()))?;
        let slice = if slicer.is_by_key() { Some(slicer.slice(inputs.first()?.event_times?.0)) } else { None };
        let is_inside = |file: &&SstableRef| match slice {
            Some(slice) => file.event_times.is_some_and(|(first, last)| slicer.slice(first) == slice && slicer.slice(last) == slice),
            None => max_age == 0,
        };
        let fits = inputs.iter().all(is_inside) && target.file_bytes >= stripe_bytes as u64;
        fits.then_some(Self { slice: SliceKey { max_age, slice }, chunk_bytes: stripe_bytes / CHUNKS_PER_STRIPE })
    }
}

/// Rows in key order.
pub(super) struct ColumnChunk {
    target: ColumnTarget,
    picked: PickedRows,
    /// Rows without cells.
    deletes: Vec<RawRow>,
    /// The rows that were read, also those of which nothing stays.
    pub(super) rows: usize,
    /// Their share of the decoded blocks.
    pub(super) bytes_read: usize,
}

/// The parts of one row.
#[derive(Default)]
struct Parts {
    count: usize,
    /// The seq of each version, with its block in the chunk and its row there.
    versions: Vec<(Seq, usize, usize)>,
    /// The seqs of the deletes of the whole row.
    deletes: Vec<Seq>,
    bytes: usize,
}

impl ColumnChunk {
    /// Takes the next rows of `merge`, up to the first that has to be read by itself.
    pub(super) async fn read<R>(merge: &mut Merge<R>, retention: &Retention, target: ColumnTarget) -> Result<Self>
    where
        R: Deref<Target = Reader> + Clone + Debug,
    {
        let mut chunk = Self { target, picked: PickedRows::default(), deletes: Vec::new(), rows: 0, bytes_read: 0 };
        let mut parts = Parts::default();
        merge.begin().await?;
        while !chunk.is_full() {
            if let Some((window, rows, reader)) = merge.peek_unmerged() {
                let Some(block) = chunk.block_of(window, reader, retention).await? else { break };
                chunk.picked.pick(block, window.rows.start..window.rows.start + rows);
                chunk.rows += rows;
                chunk.bytes_read += share(window, rows);
                merge.skip_unmerged(rows).await?;
                continue;
            }
            // In a table with slices, a delete need not belong to the slice of the cells.
            let is_listed = target.slice == SliceKey::default() && chunk.list(merge.peek_parts(), retention, &mut parts).await?;
            if !(is_listed && chunk.take(merge, retention, &mut parts).await?) {
                break;
            }
        }
        Ok(chunk)
    }

    /// The index of a window's block, if its rows can be copied by column.
    async fn block_of(&mut self, window: &Window, reader: &Reader, retention: &Retention) -> Result<Option<usize>> {
        let (known, oldest) = (self.picked.find(&window.block), window.bounds.timestamps.0);
        if known.is_some() || !reader.entry().families.iter().all(|family| retention.keeps_only_version(*family, oldest)) {
            return Ok(known);
        }
        let meta = Box::pin(reader.meta()).await?;
        self.picked.add_block(&window.block, &meta.dictionary)
    }

    /// Lists the parts of the next row. False if some part is neither a plain version nor a delete of the whole row.
    async fn list(&mut self, found: Vec<RowPart<'_>>, retention: &Retention, parts: &mut Parts) -> Result<bool> {
        parts.versions.clear();
        parts.deletes.clear();
        (parts.count, parts.bytes) = (found.len(), 0);
        for part in found {
            match part {
                RowPart::Unread(window, reader) => {
                    let Some(block) = self.block_of(window, reader, retention).await? else { return Ok(false) };
                    parts.versions.push((Seq(window.block.versions()?.of(window.rows.start).1), block, window.rows.start));
                    parts.bytes += share(window, 1);
                }
                RowPart::Read(row) if row.cells.is_empty() && row.deletes.iter().all(|delete| delete.what == Delete::Row) => {
                    parts.deletes.extend(row.deletes.iter().map(|delete| delete.seq));
                    parts.bytes += row.bytes();
                }
                RowPart::Read(_) | RowPart::Restricted => return Ok(false),
            }
        }
        Ok(parts.count > 0)
    }

    /// Consumes the row that `parts` lists. False if more than one version of it stays.
    async fn take<R>(&mut self, merge: &mut Merge<R>, retention: &Retention, parts: &mut Parts) -> Result<bool>
    where
        R: Deref<Target = Reader> + Clone + Debug,
    {
        parts.versions.retain(|(seq, ..)| parts.deletes.iter().all(|delete| delete <= seq || retention.separates(*seq, *delete)));
        let kept = match parts.versions[..] {
            [] => None,
            [(seq, block, row)] => {
                self.picked.pick(block, row..row + 1);
                Some(seq)
            }
            _ => return Ok(false),
        };
        let mut deleted: Option<RawRow> = None;
        for _ in 0..parts.count {
            match (merge.skip_part().await?, &mut deleted) {
                (Some(part), Some(row)) => row.join(part),
                (Some(part), None) => deleted = Some(part),
                (None, _) => {}
            }
        }
        self.deletes.extend(deleted.map(|row| retention.apply_to_deletes(row, kept)).filter(|row| !row.is_empty()));
        self.rows += 1;
        self.bytes_read += parts.bytes;
        Ok(true)
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes_read > self.target.chunk_bytes
    }

    pub(super) async fn write(self, outputs: &mut Outputs) -> Result<()> {
        let (keys, (timestamps, seqs), columns) = (self.picked.keys(), self.picked.versions()?, self.picked.columns());
        let run = ColumnRun { keys: &keys, timestamps: &timestamps, seqs: &seqs, columns: &columns };
        outputs.add_columns_and_deletes(self.target.slice, &run, &self.deletes).await
    }
}

/// The share that some rows have of their decoded block.
fn share(window: &Window, rows: usize) -> usize {
    window.block.weight() as usize * rows / window.block.rows()
}
