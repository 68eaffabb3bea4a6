//! Column-wise compaction: rows that are in one input only, and are kept whole, go from column pages to the writer as columns.
//!
//! The merge then compares keys and touches no cell. This is the usual case after an unsorted bulk load.

use super::outputs::{Outputs, Target};
use super::retain::Retention;
use crate::format::{SliceKey, SstableRef};
use crate::read::Merge;
use crate::sstable::{ColumnRun, PickedRows, Reader};
use common::Result;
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
    pub(super) rows: usize,
    /// Their share of the decoded blocks.
    pub(super) bytes_read: usize,
}

impl ColumnChunk {
    /// Takes the next rows of `merge`, up to the first that has to be read by itself.
    pub(super) async fn read<R>(merge: &mut Merge<R>, retention: &Retention, target: ColumnTarget) -> Result<Self>
    where
        R: Deref<Target = Reader> + Clone + Debug,
    {
        let mut chunk = Self { target, picked: PickedRows::default(), rows: 0, bytes_read: 0 };
        while !chunk.is_full() {
            let Some((window, rows, reader)) = merge.peek_unmerged().await? else { break };
            let (mut index, oldest) = (chunk.picked.find(&window.block), window.bounds.timestamps.0);
            if index.is_none() && reader.entry().families.iter().all(|family| retention.keeps_only_version(*family, oldest)) {
                let meta = reader.meta().await?;
                index = chunk.picked.add_block(&window.block, &meta.dictionary)?;
            }
            let Some(index) = index else { break };
            chunk.picked.pick(index, window.rows.start..window.rows.start + rows);
            chunk.rows += rows;
            chunk.bytes_read += window.block.weight() as usize * rows / window.block.rows();
            merge.skip_unmerged(rows).await?;
        }
        Ok(chunk)
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes_read > self.target.chunk_bytes
    }

    pub(super) async fn write(self, outputs: &mut Outputs) -> Result<()> {
        let (keys, (timestamps, seqs), columns) = (self.picked.keys(), self.picked.versions()?, self.picked.columns());
        outputs.add_columns(self.target.slice, &ColumnRun { keys: &keys, timestamps: &timestamps, seqs: &seqs, columns: &columns }).await
    }
}
