//! Estimates from the index of an SSTable: where its bytes lie, and how many of its rows are new.

use super::Section;
use super::block::Block;
use super::index::IndexEntry;
use super::reader::{Need, PinnedReads, Reader};
use bytes::Bytes;
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;

/// The most blocks that an estimate of new rows reads.
const SAMPLED_BLOCKS: usize = 4;
/// From this many index partitions on, their first keys suffice as coarse samples.
const MIN_SAMPLED_PARTITIONS: usize = 16;

impl Reader {
    /// Keys along the part of it that counts, each with the bytes that lie from it to the next.
    ///
    /// # Errors
    /// `Corrupt` naming object and offset, `NotFound`, `Unavailable`.
    pub(crate) async fn samples(&self) -> Result<Vec<(Bytes, u64)>> {
        let index = self.whole_index(Section::Cells).await?;
        // The first block may begin before the range; what of it lies inside is not known, so it counts whole.
        let inside = |i: usize| {
            let begins_before_end = self.range().end.as_ref().is_none_or(|end| index[i].first_key < *end);
            begins_before_end && index.get(i + 1).is_none_or(|next| next.first_key > self.range().start)
        };
        // Wide pages lie before their stripe's blocks: to the next block's end it is all bytes of the rows.
        let mut behind = 0;
        let mut samples = Vec::new();
        for (i, entry) in index.iter().enumerate() {
            let end = entry.offset + u64::from(entry.length);
            let bytes = end.saturating_sub(behind);
            behind = end;
            if inside(i) {
                samples.push((entry.first_key.clone().max(self.range().start.clone()), bytes));
            }
        }
        Ok(samples)
    }

    /// As [`Self::samples`], with at most one read of the index. All blocks count as equally large.
    pub(crate) async fn coarse_samples(&self) -> Result<Vec<(Bytes, u64)>> {
        let (meta, range) = (self.meta().await?, self.range());
        let (top, block_bytes) = (meta.top(Section::Cells), self.entry().size / meta.blocks(Section::Cells).max(1) as u64);
        let from = top.partition_point(|p| p.first_key < range.start).saturating_sub(1);
        let to = top.partition_point(|p| range.end.as_ref().is_none_or(|end| p.first_key < *end));
        let mut samples: Vec<_> = if (from..to).len() >= MIN_SAMPLED_PARTITIONS {
            top[from..to].iter().map(|p| (p.first_key.clone(), u64::from(p.entries) * block_bytes)).collect()
        } else {
            let partitions = self.read_partitions(Section::Cells, &Vec::from_iter(from..to)).await?;
            partitions.iter().flat_map(|entries| entries.iter()).map(|entry| (entry.first_key.clone(), block_bytes)).collect()
        };
        samples.retain(|(key, _)| range.contains(key));
        Ok(samples)
    }

    /// Estimates the rows in `range` that have a cell numbered above `seq`. Blocks with both older and newer cells are sampled.
    ///
    /// # Errors
    /// As [`Self::samples`].
    pub(crate) async fn rows_above(&self, seq: Seq, range: &KeyRange) -> Result<u64> {
        let mut blocks = self.whole_index(Section::Cells).await?;
        blocks.retain(|entry| entry.bounds.seqs.1 > seq && range.contains(&entry.first_key) && self.range().contains(&entry.first_key));
        let (new, mixed): (Vec<_>, Vec<_>) = blocks.into_iter().partition(|entry| entry.bounds.seqs.0 > seq);
        let (mut sampled, mut above) = (0_u64, 0);
        for entry in mixed.iter().step_by(mixed.len().div_ceil(SAMPLED_BLOCKS).max(1)) {
            let block = match self.block_now(entry) {
                Some(block) => Some(block),
                None => self.load_blocks(&[entry], true).await?.pop(),
            };
            let Some(Block::Columnar(block)) = block else { continue };
            sampled += block.rows() as u64;
            for row in 0..block.rows() {
                above += u64::from(block.may_have_cells_above(row, seq.0)?);
            }
        }
        let rows = |entries: &[IndexEntry]| entries.iter().map(|entry| u64::from(entry.rows)).sum::<u64>();
        Ok(rows(&new) + rows(&mixed) * above / sampled.max(1))
    }

    /// All index entries of a section.
    pub(super) async fn whole_index(&self, section: Section) -> Result<Vec<IndexEntry>> {
        let meta = &self.meta().await?;
        let mut index = Vec::with_capacity(meta.blocks(section));
        for n in 0..meta.top(section).len() {
            match self.partition_now(meta, section, n) {
                Ok(partition) => index.extend(partition.iter().cloned()),
                Err(_) => {
                    let mut held = PinnedReads::default();
                    self.fetch(Need::Partition(section, n), true, &mut held).await?;
                    index.extend(held.partitions.iter().flat_map(|(_, _, partition)| partition.iter().cloned()));
                }
            }
        }
        Ok(index)
    }
}
