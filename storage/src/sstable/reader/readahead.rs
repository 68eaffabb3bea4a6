//! Block readahead for columnar scans: loads blocks together with the separately stored pages of their wide columns.

use super::Reader;
use crate::sstable::Section;
use crate::sstable::block::Block;
use crate::sstable::block::column::ColumnPage;
use crate::sstable::block::columnar::WidePage;
use crate::sstable::cache_admission::{CacheAdmission, CacheMode};
use crate::sstable::index::IndexEntry;
use bytes::Bytes;
use common::Result;
use std::sync::Arc;

/// Prefetched blocks in object order, and the pages of their wide columns by offset.
#[derive(Debug)]
pub(crate) struct PrefetchedBlocks {
    pub(in crate::sstable) blocks: Vec<Block>,
    pub(in crate::sstable) pages: Vec<(u64, Arc<ColumnPage>)>,
}

impl Reader {
    /// Whether the metadata is in memory.
    pub(crate) fn is_open(&self) -> bool {
        self.cached_meta().is_some()
    }

    /// The keys at which one index partition ends and the next begins. There are none until the SSTable [is open](Self::is_open).
    pub(crate) fn partition_boundaries(&self) -> Vec<Bytes> {
        let Some(meta) = self.cached_meta() else { return Vec::new() };
        let keys = meta.top(Section::Cells).iter().skip(1).map(|partition| &partition.first_key);
        keys.filter(|key| self.range().contains(key)).cloned().collect()
    }

    /// The first key and the rows of each block that begins in its range, in key order. Nothing is read: an index partition that is not
    /// cached counts as one block with estimated rows, and there are none until the SSTable [is open](Self::is_open).
    pub(crate) fn block_boundaries(&self) -> Vec<(Bytes, u32)> {
        let Some(meta) = self.cached_meta() else { return Vec::new() };
        let mean_rows = meta.properties.rows / meta.blocks(Section::Cells).max(1) as u64;
        let mut out = Vec::new();
        for (n, partition) in meta.top(Section::Cells).iter().enumerate() {
            match self.partition_now(&meta, Section::Cells, n) {
                Ok(entries) => out.extend(entries.iter().filter(|e| !e.continues).map(|e| (e.first_key.clone(), e.rows))),
                Err(_) => {
                    let rows = mean_rows.saturating_mul(u64::from(partition.entries));
                    out.push((partition.first_key.clone(), u32::try_from(rows).unwrap_or(u32::MAX)));
                }
            }
        }
        out.retain(|(key, _)| self.range().contains(key));
        out
    }

    /// Bytes that the cache of all readers may hold in memory.
    pub(crate) fn cache_bytes(&self) -> u64 {
        self.context.cache.capacity()
    }

    /// Reads blocks at rising offsets and decodes their columns at `places` of the dictionary, the pages of wide ones
    /// included; each page is shown to `look` with the number of its place in the list. With `keys`, front-coded keys are decoded too. Of
    /// pages that do not decode nothing is said: whoever asks for them is told. What was read is decoded in one go, for as long as that
    /// takes: were windows decoded in turns, the one that is waited for would be done with the last. Blocks `fill`
    /// the cache on disk, and memory as far as there is `room`.
    ///
    /// # Errors
    /// `Corrupt` naming object and offset, `NotFound`, `Unavailable`.
    pub(crate) async fn read_ahead(
        &self,
        entries: &[IndexEntry],
        (keys, places): (bool, &[Option<u32>]),
        (fill, room): (bool, &CacheAdmission),
        look: impl Fn(usize, &ColumnPage) + Send,
    ) -> Result<PrefetchedBlocks> {
        let blocks = self.blocks_of_scan(entries, fill, room).await?;
        let mut wide: Vec<(&WidePage, usize)> = Vec::new();
        for block in &blocks {
            let Block::Columnar(block) = block else { continue };
            if keys && block.key_columns().is_none() {
                block.put_keys_together();
            }
            for (i, place) in places.iter().enumerate() {
                let Some(place) = place else { continue };
                wide.extend(block.wide(*place).iter().map(|page| (page, i)));
                if let Ok(Some(page)) = block.column(*place) {
                    look(i, &page);
                }
            }
        }
        let places: Vec<_> = wide.iter().map(|(page, _)| *page).collect();
        let mut pages = Vec::with_capacity(places.len());
        for ((place, i), page) in wide.iter().zip(self.wide_pages(&places, fill).await.unwrap_or_default()) {
            look(*i, &page);
            pages.push((place.offset, page));
        }
        Ok(PrefetchedBlocks { blocks, pages })
    }

    /// Reads only those that memory lacks: scans of the same rows often go side by side.
    pub(super) async fn blocks_of_scan(&self, entries: &[IndexEntry], fill: bool, room: &CacheAdmission) -> Result<Vec<Block>> {
        let keep = |entry: &IndexEntry| if fill { room.take(entry.length) } else { CacheMode::Not };
        let cached: Vec<_> = entries.iter().map(|entry| self.block_kept(entry, || keep(entry))).collect();
        let missing: Vec<_> = entries.iter().zip(&cached).filter_map(|(entry, block)| block.is_none().then_some(entry)).collect();
        let read = self.read_blocks(&missing, fill).await?;
        missing.iter().zip(&read).for_each(|(entry, block)| self.keep_block(entry, block, keep(entry)));
        let mut read = read.into_iter();
        Ok(cached.into_iter().filter_map(|block| block.or_else(|| read.next())).collect())
    }
}
