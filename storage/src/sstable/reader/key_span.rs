//! The keys that an SSTable has in a key span, block by block. Scans intersect them with the keys of other SSTables.

use super::Reader;
use crate::sstable::Section;
use crate::sstable::block::columnar::ColumnarBlock;
use crate::sstable::block::items::read_deletes;
use crate::sstable::block::{Block, keyed};
use crate::sstable::cache_admission::CacheAdmission;
use crate::sstable::index::{BlockKind, IndexEntry};
use bytes::Bytes;
use common::ids::Seq;
use common::{Error, Result};
use std::sync::Arc;

/// The row keys of one block.
#[derive(Debug)]
pub(crate) enum KeysOfBlock {
    Columnar(Arc<ColumnarBlock>),
    /// The ascending keys of a keyed block, each with the highest seq of its tombstones there, or zero.
    Listed(Vec<(Bytes, Seq)>),
}

impl Reader {
    /// Identifies this open SSTable within the process.
    pub(crate) fn id(&self) -> u64 {
        self.number
    }

    /// The blocks of a section that may have keys from `first` to `last`, inclusive, in key order.
    ///
    /// # Errors
    /// `Corrupt` naming object and offset, `NotFound`, `Unavailable`.
    pub(crate) async fn entries_between(&self, section: Section, first: &[u8], last: &[u8]) -> Result<Vec<IndexEntry>> {
        let meta = &self.meta().await?;
        let top = meta.top(section);
        let from = top.partition_point(|p| p.first_key[..] < *first).saturating_sub(1);
        let to = top.partition_point(|p| p.first_key[..] <= *last);
        let mut entries = Vec::new();
        for n in from..to {
            let mut partition = self.partition_now(meta, section, n).ok();
            if partition.is_none() {
                partition = self.read_partitions(section, &[n]).await?.pop();
            }
            let partition = partition.ok_or_else(|| Error::internal("an index partition was not read"))?;
            let start = partition.partition_point(|e| e.first_key[..] < *first).saturating_sub(1);
            entries.extend(partition[start..].iter().take_while(|e| e.first_key[..] <= *last).cloned());
        }
        Ok(entries)
    }

    /// Loads the keys of blocks at ascending offsets. The blocks enter the caches like those of the scan that `room` belongs to.
    ///
    /// # Errors
    /// `Corrupt` naming object and offset, `NotFound`, `Unavailable`.
    pub(crate) async fn keys_of_blocks(&self, entries: &[IndexEntry], fill: bool, room: &CacheAdmission) -> Result<Vec<KeysOfBlock>> {
        let blocks = self.blocks_of_scan(entries, fill, room).await?;
        let keys = |(entry, block): (&IndexEntry, Block)| match block {
            Block::Columnar(block) => Ok(KeysOfBlock::Columnar(block)),
            Block::Keyed(block) => listed_keys(&block, entry.kind).map(KeysOfBlock::Listed).map_err(|d| self.damaged(entry.offset, d.0)),
        };
        entries.iter().zip(blocks).map(keys).collect()
    }
}

fn listed_keys(block: &keyed::Block, kind: BlockKind) -> crate::codec::Result<Vec<(Bytes, Seq)>> {
    let (mut keys, mut deletes) = (Vec::new(), Vec::new());
    for entry in block.all()? {
        if kind == BlockKind::Deletes {
            read_deletes(block, entry.body, Seq::MAX, &mut deletes)?;
        }
        keys.push((entry.key, deletes.drain(..).map(|delete| delete.seq).max().unwrap_or(Seq::ZERO)));
    }
    Ok(keys)
}
