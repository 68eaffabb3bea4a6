//! Checksum verification of a stored SSTable, in one sequential pass that bypasses all caches and hands out the bytes.

use super::load::Check;
use super::{Reader, ReaderContext};
use crate::format::SstableName;
use crate::sstable::Section;
use crate::sstable::block::Block;
use crate::sstable::block::columnar::WidePage;
use crate::sstable::cache::BlockCache;
use crate::sstable::index::IndexEntry;
use crate::sstable::object::Object;
use bytes::Bytes;
use common::Result;
use common::objects::Damage;
use common::store::{SharedStore, failed};
use object_store::ObjectStoreExt;
use object_store::path::Path;
use std::ops::Range;
use std::sync::Arc;

/// The size of a chunk. One that includes the wide columns of a stripe is larger.
const CHUNK_BYTES: u64 = 4 << 20;
/// Filter partitions that are read at once. Each has about 28 KiB.
const FILTER_BATCH: usize = 64;
/// Bytes and block size of a private cache that holds next to nothing.
const CACHE: (u64, usize) = (1 << 20, 64 << 10);

impl Reader {
    /// What reads and scrubs have found wrong with the stored object.
    pub(crate) fn damage(&self) -> Option<Damage> {
        self.object.damage()
    }

    /// Replaces the finding.
    pub(crate) fn set_damage(&self, damage: Option<Damage>) {
        self.object.set_damage(damage);
    }

    /// Compares the object's size with the manifest's.
    pub(super) async fn check_size(&self) -> Result<()> {
        match self.context.store.head(&self.object.path).await {
            Ok(found) if found.size == self.entry.size => Ok(()),
            Ok(found) => {
                let why = format!("the object has {} bytes instead of {}", found.size, self.entry.size);
                Err(self.damaged(found.size.min(self.entry.size), &why))
            }
            Err(object_store::Error::NotFound { .. }) => Err(self.object.missing()),
            Err(e) => Err(failed("look up", &self.object.path, &e)),
        }
    }

    /// Verifies the size and the metadata sections. Returns the index entries of all blocks, the last in the object first.
    async fn verify_metadata(&self) -> Result<Vec<IndexEntry>> {
        self.check_size().await?;
        let meta = self.meta().await?;
        let filters: Vec<usize> = (0..meta.filter.partitions.len()).collect();
        for numbers in filters.chunks(FILTER_BATCH) {
            self.read_filters(numbers).await?;
        }
        self.read_range_deletes().await?;
        let mut blocks = self.whole_index(Section::Cells).await?;
        blocks.extend(self.whole_index(Section::Deletes).await?);
        blocks.sort_unstable_by_key(|entry| std::cmp::Reverse(entry.offset));
        Ok(blocks)
    }
}

/// Reads an SSTable from its first byte to its last. It holds the index, one chunk and the wide columns of one stripe.
pub(crate) struct VerifiedChunks {
    reader: Reader,
    /// The blocks that are yet to be read, the next one last. `None` before the first chunk.
    blocks: Option<Vec<IndexEntry>>,
    /// The offset of the next chunk.
    offset: u64,
    /// The last bytes between two blocks, with their offset. They are the wide pages of the blocks that follow.
    wide_pages: (u64, Bytes),
}

impl VerifiedChunks {
    /// Reads the object at `path`, which must be the SSTable `name` of `size` bytes.
    pub(crate) fn new(store: SharedStore, path: Path, name: SstableName, size: u64) -> Self {
        let context = ReaderContext { store, cache: Arc::new(BlockCache::new(CACHE.0, CACHE.1)), metrics: Arc::default(), remote: None };
        let mut reader = Reader::of_object(context, name, size);
        reader.object = Arc::new(Object { path, metrics: Arc::default(), given: None, finding: Default::default() });
        Self { reader, blocks: None, offset: 0, wide_pages: (0, Bytes::new()) }
    }

    /// The kind of damage, after a `Corrupt` error.
    pub(crate) fn damage(&self) -> Damage {
        self.reader.damage().unwrap_or(Damage::Corrupt)
    }

    /// The next bytes, or `None` after the last.
    ///
    /// # Errors
    /// `Corrupt` if the object is missing or damaged, `Unavailable`.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>> {
        let mut blocks = match self.blocks.take() {
            Some(blocks) => blocks,
            None => self.reader.verify_metadata().await?,
        };
        let (start, size) = (self.offset, self.reader.entry.size);
        let mut batch = Vec::new();
        while let Some(entry) = blocks.pop_if(|entry| batch.is_empty() || entry.offset < start + CHUNK_BYTES) {
            batch.push(entry);
        }
        self.blocks = Some(blocks);
        let end = batch.last().map_or(size.min(start + CHUNK_BYTES), |last| last.offset + u64::from(last.length));
        if batch.is_empty() && start == size {
            return Ok(None);
        }
        if end <= start {
            return Err(self.reader.damaged(start, "blocks overlap"));
        }
        let chunk = self.reader.get(start..end).await?;
        if chunk.len() as u64 != end - start {
            return Err(self.reader.damaged(start, "the object is cut short"));
        }
        for entry in &batch {
            self.verify_block(entry, &(start, chunk.clone())).await?;
        }
        self.offset = end;
        Ok(Some(chunk))
    }

    /// Verifies the next block and its wide pages, and advances the offset past it.
    async fn verify_block(&mut self, entry: &IndexEntry, chunk: &(u64, Bytes)) -> Result<()> {
        let end = entry.offset + u64::from(entry.length);
        let (Some(gap), Some(stored)) = (slice(chunk, self.offset..entry.offset), slice(chunk, entry.offset..end)) else {
            return Err(self.reader.damaged(entry.offset, "blocks overlap"));
        };
        if !gap.is_empty() {
            self.wide_pages = (self.offset, gap);
        }
        self.offset = end;
        let Block::Columnar(block) = self.reader.parse(entry, &stored, Check::Now)? else { return Ok(()) };
        let pages: Vec<&WidePage> = block.columns().iter().flat_map(|slot| slot.wide()).collect();
        for page in pages {
            match slice(&self.wide_pages, page.offset..page.offset + u64::from(page.head.stored)) {
                Some(stored) => page.head.verify(&stored).map_err(|d| self.reader.damaged(page.offset, d.0))?,
                None => drop(self.reader.load_pages(&[page], false).await?),
            }
        }
        Ok(())
    }
}

/// A range of the object, if it lies within these bytes that begin at an offset.
fn slice((offset, bytes): &(u64, Bytes), range: Range<u64>) -> Option<Bytes> {
    let (from, to) = (range.start.checked_sub(*offset)? as usize, range.end.checked_sub(*offset)? as usize);
    (from <= to && to <= bytes.len()).then(|| bytes.slice(from..to))
}
