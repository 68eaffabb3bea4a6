//! SSTable reader: loads metadata and blocks on demand, and verifies the checksums on every read from the object store.
//!
//! The metadata at the end of the object, index and filter partitions, and blocks all go to the block cache.
//!
//! - `end`, `meta_slot`: load the metadata at the end of the object, and find it in the cache.
//! - `fresh`: opens a new SSTable with the data that its writer left in memory.
//! - `load`, `wide`, `readahead`: load partitions, blocks and the pages of wide columns.
//! - `lookup`, `row_location`, `rowwise`: point lookups.
//! - `selection`: reads a few rows of a block without decoding or caching the others.
//! - `key_span`: the keys in a key span, which scans intersect with those of other SSTables.
//! - `scrub`: verifies the stored object, and tracks its damage.
//! - `series_pages`: the pages in a file of a metrics table.
//! - `prefetch`, `speculation`, `preload`, `remote`: save round trips to a remote store, within shared limits.

mod end;
mod fresh;
mod key_span;
mod load;
mod lookup;
mod meta_slot;
mod prefetch;
mod preload;
mod readahead;
mod remote;
mod row_location;
mod rowwise;
mod scrub;
mod selection;
mod series_pages;
mod speculation;
mod wide;

use super::Section;
use super::block::Block;
use super::block::column::ColumnPage;
use super::block::columnar::ColumnarBlock;
use super::cache::{BlockCache, Partition, Rows, next_number};
use super::cache_admission::{ByteBudget, CacheMode, ScanPages};
use super::filter::{FilterPartition, IndexProbe, KeyHash};
use super::index::IndexEntry;
use super::meta::Meta;
use super::object::Object;
use crate::format::{SstableRef, names};
use crate::metrics::Metrics;
use crate::range_delete::RangeDelete;
use common::Result;
use common::key::KeyRange;
use common::store::SharedStore;
pub(crate) use key_span::KeysOfBlock;
pub(in crate::sstable) use load::PinnedReads;
pub(crate) use lookup::Found;
use meta_slot::MetaSlot;
use parking_lot::Mutex;
pub(crate) use readahead::PrefetchedBlocks;
pub(crate) use remote::{PrefetchLimits, RemoteLimits};
pub(crate) use row_location::{MergeFreeRead, RowLookup};
pub(crate) use scrub::VerifiedChunks;
pub(in crate::sstable) use selection::{Selection, WantedKeys};
use speculation::WideSample;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// What all readers of an engine share.
#[derive(Clone, Debug)]
pub(crate) struct ReaderContext {
    pub(crate) store: SharedStore,
    pub(crate) cache: Arc<BlockCache>,
    pub(crate) metrics: Arc<Metrics>,
    /// Present if the store is remote.
    pub(crate) remote: Option<Arc<RemoteLimits>>,
}

/// An open SSTable.
pub(crate) struct Reader {
    context: ReaderContext,
    object: Arc<Object>,
    number: u64,
    entry: SstableRef,
    meta: MetaSlot,
    range_deletes: OnceCell<Arc<[RangeDelete]>>,
    /// Never held across an await.
    wide_sample: Mutex<WideSample>,
}

impl std::fmt::Debug for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Reader({})", self.object.path)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        if self.meta.was_loaded() {
            self.context.cache.close_reader(self.number);
            // Partitions that have outlived their metadata are left to eviction.
            let meta = self.cached_meta();
            let offsets = meta.iter().flat_map(|meta| meta.partitions()).chain([series_pages::DIRECTORY]);
            self.context.cache.forget_partitions(offsets.map(|offset| (self.number, offset)).chain([self.meta.key]));
        }
    }
}

/// What must be read before a step can be taken.
#[derive(Clone, Debug)]
pub(super) enum Need {
    Meta,
    /// A filter partition, by number.
    Filter(usize),
    /// A partition of the index, by number.
    Partition(Section, usize),
    /// A block, by its number in its section.
    Block(usize, Box<IndexEntry>),
    /// The rows of a block that a row read [selects](Reader::select).
    Rows(Box<IndexEntry>),
    /// Wide pages of a block: slots and pages.
    Wide(Arc<ColumnarBlock>, Vec<(usize, usize)>),
}

/// Why a step was not taken.
#[derive(Debug)]
pub(super) enum Stop {
    Need(Need),
    Failed(common::Error),
}

impl From<common::Error> for Stop {
    fn from(e: common::Error) -> Self {
        Self::Failed(e)
    }
}

/// A step that reads no store: what it needs must be in memory.
pub(super) type Step<T> = std::result::Result<T, Stop>;

impl Reader {
    /// Opens the SSTable that a manifest names; reads nothing.
    pub(crate) fn new(context: ReaderContext, entry: SstableRef) -> Self {
        let object =
            Object { path: names::sstable(&entry.name), metrics: context.metrics.clone(), given: entry.given, finding: Default::default() };
        Self {
            number: next_number(),
            object: Arc::new(object),
            entry,
            context,
            meta: MetaSlot::new(),
            range_deletes: OnceCell::new(),
            wide_sample: Mutex::default(),
        }
    }

    /// What the manifest says of it.
    pub(crate) fn entry(&self) -> &SstableRef {
        &self.entry
    }

    /// The part of it that counts.
    pub(crate) fn range(&self) -> &KeyRange {
        &self.entry.range
    }

    pub(crate) fn has_range_deletes(&self) -> bool {
        self.entry.range_deletes.is_some()
    }

    /// Whether a row-range delete may cover the key.
    pub(crate) fn may_cover(&self, key: &[u8]) -> bool {
        self.entry.range_deletes.as_ref().is_some_and(|range| range.contains(key))
    }

    /// All its row-range deletes, clipped to the part of it that counts.
    ///
    /// # Errors
    /// `Corrupt` naming object and offset, `Unavailable`.
    pub(crate) async fn range_deletes(&self) -> Result<Arc<[RangeDelete]>> {
        if self.entry.range_deletes.is_none() {
            return Ok(Arc::default());
        }
        if let Some(loaded) = self.range_deletes.get() {
            return Ok(loaded.clone());
        }
        // The tail that holds the metadata may hold them too. A load inside the initialization could not set them.
        let _meta = self.meta().await?;
        self.range_deletes.get_or_try_init(|| self.read_range_deletes()).await.cloned()
    }

    /// Bytes read from the object store so far, by all readers of the context.
    #[cfg(test)]
    pub(crate) fn bytes_read_for_tests(&self) -> u64 {
        self.context.metrics.sstable_bytes_read.get()
    }

    /// A reader of an object of which nothing is known but its size.
    pub(crate) fn of_object(context: ReaderContext, name: crate::format::SstableName, size: u64) -> Self {
        let all = Some((bytes::Bytes::new(), bytes::Bytes::from_static(&[0xFF; 64])));
        let entry = SstableRef {
            name,
            level: 0,
            slice: crate::format::SliceKey::default(),
            families: Vec::new(),
            range: KeyRange::ALL,
            keys: all.clone(),
            delete_keys: all,
            range_deletes: Some(KeyRange::ALL),
            seqs: (common::ids::Seq::ZERO, common::ids::Seq::MAX),
            delete_seqs: None,
            given: None,
            caps: None,
            timestamps: (common::time::Micros::MIN, common::time::Micros::MAX),
            event_times: None,
            size,
            rows: 0,
            puts: 0,
            deletes: 0,
        };
        Self::new(context, entry)
    }

    fn cached_meta(&self) -> Option<Arc<Meta>> {
        self.meta.get(&self.context.cache)
    }

    pub(super) fn meta_now(&self) -> Step<Arc<Meta>> {
        self.cached_meta().ok_or(Stop::Need(Need::Meta))
    }

    fn keep_rows(&self, offset: u64, rows: Rows) {
        self.context.cache.keep_rows((self.number, offset), rows);
    }

    fn keep_partition(&self, offset: u64, partition: Partition) {
        self.context.cache.keep_partition((self.number, offset), partition);
    }

    pub(in crate::sstable) fn partition_now(&self, meta: &Meta, section: Section, n: usize) -> Step<Arc<Vec<IndexEntry>>> {
        let offset = meta.top(section).get(n).map(|p| p.offset);
        match offset.and_then(|offset| self.context.cache.partition((self.number, offset))) {
            Some(Partition::Index(partition)) => {
                self.context.metrics.cache_index_hits.add(1);
                Ok(partition)
            }
            _ => Err(Stop::Need(Need::Partition(section, n))),
        }
    }

    pub(super) fn filter_now(&self, meta: &Meta, n: usize) -> Step<Arc<FilterPartition>> {
        let offset = meta.filter.partitions.get(n).map(|p| p.offset);
        match offset.and_then(|offset| self.context.cache.partition((self.number, offset))) {
            Some(Partition::Filter(filter)) => {
                self.context.metrics.cache_filter_hits.add(1);
                Ok(filter)
            }
            _ => Err(Stop::Need(Need::Filter(n))),
        }
    }

    pub(super) fn block_now(&self, entry: &IndexEntry) -> Option<Block> {
        self.block_kept(entry, || CacheMode::Decoded)
    }

    /// A block that is in memory; `keep` then says how it stays, unless it is decoded there already.
    pub(super) fn block_kept(&self, entry: &IndexEntry, keep: impl FnOnce() -> CacheMode) -> Option<Block> {
        let (block, keep) = match (self.context.cache.rows((self.number, entry.offset))?, keep()) {
            (Rows::Block(block), _) => (block, CacheMode::Not),
            (Rows::Bare(block), CacheMode::Bare(budget) | CacheMode::MostlyBare(budget)) => {
                let block = block.bare();
                self.share_pages(&block, budget);
                (Block::Columnar(Arc::new(block)), CacheMode::Not)
            }
            (Rows::Bare(block), keep) => (Block::Columnar(Arc::new(block.bare())), keep),
            (Rows::StoredBlock(stored), keep) => (self.stored_block(entry, &stored)?, keep),
            _ => return None,
        };
        // What turned out damaged is read again: the store may have been right.
        if block.is_damaged() {
            return None;
        }
        self.keep_block(entry, &block, keep);
        self.context.metrics.cache_hits.add(1);
        Some(block)
    }

    fn keep_block(&self, entry: &IndexEntry, block: &Block, keep: CacheMode) {
        match (keep, block) {
            (CacheMode::Not, _) => {}
            (CacheMode::MostlyBare(_), Block::Columnar(columnar)) if columnar.has_overflow() => {
                self.keep_rows(entry.offset, Rows::Block(block.clone()))
            }
            (CacheMode::Bare(budget) | CacheMode::MostlyBare(budget), Block::Columnar(block)) => {
                self.keep_rows(entry.offset, Rows::Bare(Arc::new(block.bare())));
                self.share_pages(block, budget);
            }
            _ => self.keep_rows(entry.offset, Rows::Block(block.clone())),
        }
    }

    fn share_pages(&self, block: &ColumnarBlock, budget: ByteBudget) {
        block.share_pages(Arc::new(ScanPages { cache: self.context.cache.clone(), reader: self.number, budget }));
    }

    pub(super) fn page_now(&self, offset: u64) -> Option<Arc<ColumnPage>> {
        match self.context.cache.rows((self.number, offset)) {
            Some(Rows::Page(page)) => {
                self.context.metrics.cache_hits.add(1);
                Some(page)
            }
            Some(Rows::StoredPage(stored)) => {
                let page = self.stored_page(offset, &stored.0, stored.1)?;
                self.context.metrics.cache_hits.add(1);
                Some(page)
            }
            _ => None,
        }
    }

    /// Asks the filter; `held` are partitions that the cache may have lost since they were read.
    pub(super) fn ask(&self, meta: &Meta, ask: IndexProbe, hash: KeyHash, held: &[(usize, Arc<FilterPartition>)]) -> Step<bool> {
        match ask {
            IndexProbe::Absent => Ok(false),
            IndexProbe::Present => Ok(true),
            IndexProbe::Partition(n) => match held.iter().find(|(held, _)| *held == n) {
                Some((_, filter)) => Ok(filter.may_contain(hash)),
                None => Ok(self.filter_now(meta, n)?.may_contain(hash)),
            },
        }
    }

    pub(super) fn damaged(&self, offset: u64, why: &str) -> common::Error {
        self.object.damaged(offset, why)
    }
}
