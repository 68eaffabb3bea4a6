//! The overlap cache of an engine. Its keys name immutable SSTables, so an entry is never stale. Those of deleted SSTables are evicted.

use crate::EngineConfig;
use crate::metrics::Metrics;
use crate::sstable::{ColumnarBlock, IndexEntry, Reader, ReaderContext, Section};
use arrow_buffer::BooleanBuffer;
use common::ids::Seq;
use common::key::KeyRange;
use quick_cache::sync::Cache;
use quick_cache::{OptionsBuilder, Weighter};
use std::hash::Hash;
use std::sync::Arc;

/// Shared rows and patches may each take 1/n of the block cache's capacity. The block cache shrinks by what they hold.
const CAPACITY_DIVISOR: u64 = 16;
/// Bytes of an entry without its bitmaps, about.
const ENTRY_BYTES: u64 = 160;
/// Bytes of an open SSTable without its blocks and column dictionary, about.
const READER_BYTES: u64 = 2 << 10;
/// Every scanned block looks up shared rows, so that cache is sharded. Patches are few, and the largest must fit a shard.
const SHARED_ROWS_SHARDS: usize = 8;

/// Consecutive rows of an open SSTable: a columnar block, or an excerpt of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct BlockId {
    sstable: u64,
    first_ordinal: u64,
    rows: usize,
}

impl BlockId {
    pub(super) fn of(sstable: &Reader, block: &ColumnarBlock) -> Self {
        Self { sstable: sstable.id(), first_ordinal: block.first_ordinal(), rows: block.rows() }
    }

    pub(super) fn of_entry(sstable: &Reader, entry: &IndexEntry) -> Self {
        Self { sstable: sstable.id(), first_ordinal: entry.first_ordinal, rows: entry.rows as usize }
    }
}

/// The keys that those of a block are intersected with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Other {
    /// A section of the SSTable with this id.
    Section(u64, Section),
    Block(BlockId),
}

/// The rows of a block whose keys also occur elsewhere.
#[derive(Clone, Debug, Default)]
pub(super) struct SharedRows {
    pub(super) rows: Option<BooleanBuffer>,
    /// Only for tombstones: those of `rows` that have a cell older than their tombstone.
    pub(super) affected: Option<BooleanBuffer>,
}

/// All inputs of a patch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct PatchKey {
    pub(super) block: BlockId,
    /// The sections that have cells or tombstones of the patched rows.
    pub(super) inputs: Vec<Other>,
    /// The scan's seq, or the highest seq of the inputs if that is lower.
    pub(super) at: Seq,
    /// The range tombstones over the block.
    pub(super) covers: Vec<(KeyRange, Vec<Seq>)>,
}

/// The rows of a block that other sources change.
#[derive(Clone, Debug)]
pub(super) enum Patch {
    Built {
        /// The rows whose visible cells differ from those in the block.
        replaced: Option<BooleanBuffer>,
        /// Those of them that still exist.
        sstable: Option<Arc<Reader>>,
    },
    /// The rows are too large to keep, so each scan resolves them.
    TooLarge,
}

#[derive(Clone, Debug)]
struct ByBytes;

fn bitmap_bytes(bits: Option<&BooleanBuffer>) -> u64 {
    bits.map_or(0, |bits| bits.inner().capacity() as u64)
}

impl Weighter<(BlockId, Other), SharedRows> for ByBytes {
    fn weight(&self, _: &(BlockId, Other), shared: &SharedRows) -> u64 {
        ENTRY_BYTES + bitmap_bytes(shared.rows.as_ref()) + bitmap_bytes(shared.affected.as_ref())
    }
}

impl Weighter<PatchKey, Patch> for ByBytes {
    fn weight(&self, key: &PatchKey, patch: &Patch) -> u64 {
        let of_key = ENTRY_BYTES * (1 + key.inputs.len() + key.covers.len()) as u64;
        let Patch::Built { replaced, sstable } = patch else { return of_key };
        of_key + bitmap_bytes(replaced.as_ref()) + sstable.as_ref().map_or(0, |sstable| READER_BYTES + sstable.entry().size)
    }
}

fn cache_of<K: Eq + Hash, V: Clone>(bytes: u64, entry_bytes: u64, shards: usize) -> Cache<K, V, ByBytes>
where
    ByBytes: Weighter<K, V>,
{
    let items = usize::try_from(bytes / entry_bytes).unwrap_or(usize::MAX).max(16);
    let options = OptionsBuilder::new().weight_capacity(bytes).estimated_items_capacity(items).shards(shards).build();
    Cache::with_options(options.expect("both capacities are set"), ByBytes, Default::default(), Default::default())
}

/// The cached results of overlap resolution, and what it needs of the engine.
pub(crate) struct OverlapCache {
    shared_rows: Cache<(BlockId, Other), SharedRows, ByBytes>,
    patches: Cache<PatchKey, Patch, ByBytes>,
    pub(super) config: EngineConfig,
    /// The context of in-memory SSTables, apart from their store. Their reads do not count as the engine's I/O or cache traffic.
    pub(super) readers: ReaderContext,
    pub(super) metrics: Arc<Metrics>,
}

impl std::fmt::Debug for OverlapCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OverlapCache")
    }
}

impl OverlapCache {
    pub(crate) fn new(config: &EngineConfig, readers: &ReaderContext) -> Self {
        let bytes = config.cache_bytes / CAPACITY_DIVISOR;
        Self {
            shared_rows: cache_of(bytes, 4 * ENTRY_BYTES, SHARED_ROWS_SHARDS),
            patches: cache_of(bytes, 4 * READER_BYTES, 1),
            config: config.clone(),
            readers: ReaderContext { metrics: Arc::default(), remote: None, ..readers.clone() },
            metrics: readers.metrics.clone(),
        }
    }

    /// See [`EngineConfig::scan_merge_steps`].
    pub(crate) fn merge_steps(&self) -> usize {
        self.config.scan_merge_steps
    }

    pub(super) fn shared_rows(&self, block: BlockId, other: Other) -> Option<SharedRows> {
        self.shared_rows.get(&(block, other))
    }

    pub(super) fn keep_shared_rows(&self, block: BlockId, other: Other, shared: SharedRows) {
        self.shared_rows.insert((block, other), shared);
        self.account();
    }

    pub(super) fn patch(&self, key: &PatchKey) -> Option<Patch> {
        self.patches.get(key)
    }

    pub(super) fn keep_patch(&self, key: PatchKey, patch: Patch) {
        self.patches.insert(key, patch);
        self.account();
    }

    fn account(&self) {
        let bytes = self.shared_rows.weight() + self.patches.weight();
        self.readers.cache.lend(bytes);
        self.metrics.overlap_cache_bytes.set(bytes);
    }
}
