//! Block cache: parts of SSTables in memory, bounded by their bytes, with the disk cache behind it.
//!
//! It has three pools, and an insertion into one evicts from another only if that one is above its share:
//!
//! | Pool | Holds | Share |
//! |---|---|---|
//! | Partitions | SSTable metadata, and index and filter partitions | Up to half of the cache |
//! | Reserved | The stored blocks, wide pages and excerpts that row reads use | Half of the rest |
//! | General | All that scans, flushes and compactions leave, and the decoded copies of hot blocks | The other half |
//!
//! The last two borrow the room that the other one does not use. The overlap cache of scans takes its bytes from them too. Only row reads would evict the reserved entries of SSTables that are
//! gone, so those are swept out in batches.

use super::block::Block;
use super::block::column::ColumnPage;
use super::block::columnar::ColumnarBlock;
use super::block::rowwise::Rowwise;
use super::disk_cache::DiskCache;
use super::filter::FilterPartition;
use super::index::IndexEntry;
use super::meta::Meta;
use super::page::RawPage;
use common::key::KeyRange;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use quick_cache::{OptionsBuilder, Weighter};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A reader's number and an offset: object names are not reused, but a reader's number is cheaper to hash.
pub(super) type CacheKey = (u64, u64);

/// Of the bytes, partitions may have one in so many.
const PARTITIONS_SHARE: u64 = 2;
/// Bytes of a partition, about.
const PARTITION_BYTES: u64 = 32 << 10;
/// A pool has one shard for so many bytes.
const MIN_SHARD_BYTES: u64 = 8 << 20;
const MAX_SHARDS: u64 = 64;
/// The pools are balanced whenever 1/n of the capacity has been inserted.
const STEP: u64 = 64;
/// Cache capacity per recently seen key.
const BYTES_PER_SEEN_KEY: u64 = 8 << 10;
const MAX_SEEN_KEYS: usize = 1 << 22;
/// A full reserved pool takes one in so many of the blocks that are loaded again.
const REPLACEMENT_INTERVAL: u32 = 4;
/// The most closed readers that wait for a sweep.
const MAX_CLOSED_READERS: usize = 1024;

/// Beside the bytes of a block that is not decoded.
const STORED_EXTRA: u64 = 128;

static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

/// The number of a new reader.
pub(super) fn next_number() -> u64 {
    NEXT_NUMBER.fetch_add(1, Ordering::Relaxed)
}

/// Rows of an SSTable.
#[derive(Clone, Debug)]
pub(super) enum Rows {
    Block(Block),
    /// A block of which nothing is ever decoded: who wants it takes [a copy](ColumnarBlock::bare).
    Bare(Arc<ColumnarBlock>),
    /// Of a wide column, or of a column of a bare block.
    Page(Arc<ColumnPage>),
    /// The rows that a block has in a key range.
    Excerpt(Arc<(KeyRange, Arc<ColumnarBlock>)>),
    /// A block that was just written, decoded when asked for.
    StoredBlock(bytes::Bytes),
    /// A page of a wide column, the same, and how many rows it speaks of.
    StoredPage(Arc<(RawPage, usize)>),
    /// The rows of a block once more, each in one piece.
    Rowwise(Arc<Rowwise>),
}

/// What finds rows.
#[derive(Clone, Debug)]
pub(super) enum Partition {
    Meta(Arc<Meta>),
    Index(Arc<Vec<IndexEntry>>),
    Filter(Arc<FilterPartition>),
    /// The block directory of a file of a metrics table.
    Directory(Arc<series_store::Directory>),
}

impl Rows {
    /// Bytes in memory, about.
    fn weight(&self) -> u64 {
        match self {
            Self::Block(Block::Columnar(block)) => block.weight(),
            Self::Block(Block::Keyed(block)) => block.weight(),
            Self::Bare(block) => block.bare_weight(),
            Self::Page(page) => page.weight(),
            Self::Excerpt(excerpt) => excerpt.1.weight() + STORED_EXTRA,
            Self::StoredBlock(stored) => stored.len() as u64 + STORED_EXTRA,
            Self::Rowwise(rows) => rows.weight(),
            Self::StoredPage(page) => page.0.stored.len() as u64 + STORED_EXTRA,
        }
    }
}

impl Partition {
    /// Bytes in memory, about.
    fn weight(&self) -> u64 {
        match self {
            Self::Index(entries) => {
                entries.iter().map(|e| (192 + e.first_key.len() + e.wide_pages.len() + 96 * e.values.len()) as u64).sum()
            }
            Self::Meta(meta) => meta.weight(),
            Self::Filter(filter) => filter.size() as u64,
            Self::Directory(directory) => directory.memory_bytes() as u64,
        }
    }
}

#[derive(Clone, Debug)]
struct Bytes;

impl Weighter<CacheKey, Rows> for Bytes {
    fn weight(&self, _: &CacheKey, rows: &Rows) -> u64 {
        rows.weight()
    }
}

impl Weighter<CacheKey, Partition> for Bytes {
    fn weight(&self, _: &CacheKey, partition: &Partition) -> u64 {
        partition.weight()
    }
}

/// Each shard evicts by itself, so small shards would evict entries while the pool still has room.
fn pool<V: Clone>(bytes: u64, items: usize) -> Cache<CacheKey, V, Bytes>
where
    Bytes: Weighter<CacheKey, V>,
{
    let shards = (bytes / MIN_SHARD_BYTES).clamp(1, MAX_SHARDS) as usize;
    let options = OptionsBuilder::new().weight_capacity(bytes).estimated_items_capacity(items).shards(shards).build();
    Cache::with_options(options.expect("both capacities are set"), Bytes, Default::default(), Default::default())
}

/// Shared by all readers of an engine.
#[derive(Debug)]
pub(crate) struct BlockCache {
    bytes: u64,
    general: Cache<CacheKey, Rows, Bytes>,
    reserved: Cache<CacheKey, Rows, Bytes>,
    /// The doorkeeper: a direct-mapped table with the fingerprints of the keys that were loaded or inserted lately.
    seen: Box<[AtomicU32]>,
    /// The blocks that [`Self::admits_block`] has been asked about while the reserved pool was full.
    candidates: AtomicU32,
    /// The stored bytes that row reads have loaded so far.
    loaded: AtomicU64,
    partitions: Cache<CacheKey, Partition, Bytes>,
    /// See [`Self::lend`].
    lent: AtomicU64,
    /// Bytes inserted since the pools were balanced.
    inserted: AtomicU64,
    /// Those of the general and the reserved pool.
    capacities: Mutex<[u64; 2]>,
    /// The numbers of the readers that were closed since the last sweep of the reserved pool.
    closed: Mutex<Vec<u64>>,
    disk: Option<DiskCache>,
}

impl BlockCache {
    /// A cache of about `bytes`; blocks are expected to have about `block_bytes`.
    pub(crate) fn new(bytes: u64, block_bytes: usize) -> Self {
        let items = |each: u64| usize::try_from(bytes / each.max(1)).unwrap_or(usize::MAX).max(16);
        Self {
            bytes,
            general: pool(bytes, items(block_bytes as u64)),
            reserved: pool(bytes, items(block_bytes as u64)),
            seen: (0..items(BYTES_PER_SEEN_KEY).min(MAX_SEEN_KEYS)).map(|_| AtomicU32::new(0)).collect(),
            candidates: AtomicU32::new(0),
            loaded: AtomicU64::new(0),
            partitions: pool(bytes / PARTITIONS_SHARE, items(PARTITION_BYTES)),
            lent: AtomicU64::new(0),
            inserted: AtomicU64::new(0),
            capacities: Mutex::new([bytes; 2]),
            closed: Mutex::default(),
            disk: None,
        }
    }

    /// With a disk behind it.
    pub(crate) fn with_disk(self, disk: Option<DiskCache>) -> Self {
        Self { disk, ..self }
    }

    pub(crate) fn disk(&self) -> Option<&DiskCache> {
        self.disk.as_ref()
    }

    /// An entry of either pool. A scan's use does not keep an entry in the reserved pool.
    pub(super) fn rows(&self, key: CacheKey) -> Option<Rows> {
        self.general.get(&key).or_else(|| self.reserved.peek(&key))
    }

    pub(super) fn has_rows(&self, key: CacheKey) -> bool {
        self.general.contains_key(&key) || self.is_reserved(key)
    }

    pub(super) fn general(&self, key: CacheKey) -> Option<Rows> {
        self.general.get(&key)
    }

    /// Inserts into the general pool.
    pub(super) fn keep_rows(&self, key: CacheKey, rows: Rows) {
        self.insert(&self.general, key, rows);
    }

    pub(super) fn reserved(&self, key: CacheKey) -> Option<Rows> {
        self.reserved.get(&key)
    }

    pub(super) fn is_reserved(&self, key: CacheKey) -> bool {
        self.reserved.contains_key(&key)
    }

    /// Inserts into the reserved pool.
    pub(super) fn reserve(&self, key: CacheKey, rows: Rows) {
        self.insert(&self.reserved, key, rows);
    }

    fn insert(&self, pool: &Cache<CacheKey, Rows, Bytes>, key: CacheKey, rows: Rows) {
        let weight = rows.weight();
        pool.insert(key, rows);
        // An entry that comes back is marked as used, so that it displaces unused ones. The pools' own ghost lists do that too, but
        // they get shorter with each change of capacity.
        if self.was_seen(key) {
            drop(pool.get(&key));
        }
        self.count_insertion(weight);
    }

    /// Replaces an entry of the general pool with one in the reserved pool.
    pub(super) fn transfer(&self, key: CacheKey, rows: Rows) {
        self.reserve(key, rows);
        self.general.remove(&key);
    }

    /// Records a key, and returns whether it was recorded lately.
    fn was_seen(&self, (reader, offset): CacheKey) -> bool {
        let hash = xxh3_64_with_seed(&offset.to_le_bytes(), reader);
        let fingerprint = (hash >> 32) as u32 | 1;
        self.seen[hash as u32 as usize % self.seen.len()].swap(fingerprint, Ordering::Relaxed) == fingerprint
    }

    /// Whether a block or page that a row read has loaded enters the reserved pool. It must have been loaded lately.
    ///
    /// A full pool takes only some. If reads are spread evenly, a replacement gains no hit, and costs a third as much as the miss.
    pub(super) fn admits_block(&self, key: CacheKey) -> bool {
        self.was_seen(key)
            && (!self.is_reserved_full() || self.candidates.fetch_add(1, Ordering::Relaxed).is_multiple_of(REPLACEMENT_INTERVAL))
    }

    /// The same for an excerpt. A full pool takes it only if it was decoded lately.
    pub(super) fn admits_excerpt(&self, key: CacheKey) -> bool {
        !self.is_reserved_full() || self.was_seen(key)
    }

    fn is_reserved_full(&self) -> bool {
        self.reserved.weight() + self.bytes / STEP >= self.reserved.capacity()
    }

    /// Adds to [`Self::loaded`].
    pub(super) fn count_loaded(&self, bytes: u32) {
        self.loaded.fetch_add(u64::from(bytes), Ordering::Relaxed);
    }

    /// The stored bytes that row reads have loaded so far.
    pub(super) fn loaded(&self) -> u64 {
        self.loaded.load(Ordering::Relaxed)
    }

    /// Bytes that it may hold in memory.
    pub(super) fn capacity(&self) -> u64 {
        self.bytes
    }

    pub(super) fn partition(&self, key: CacheKey) -> Option<Partition> {
        self.partitions.get(&key)
    }

    pub(super) fn keep_partition(&self, key: CacheKey, partition: Partition) {
        let weight = partition.weight();
        self.partitions.insert(key, partition);
        self.count_insertion(weight);
    }

    /// Their reader goes, and nobody will ask for them.
    pub(super) fn forget_partitions(&self, keys: impl Iterator<Item = CacheKey>) {
        keys.for_each(|key| drop(self.partitions.remove(&key)));
        self.balance();
    }

    /// Has a later sweep remove the reserved entries of a reader.
    pub(super) fn close_reader(&self, reader: u64) {
        let mut closed = self.closed.lock();
        closed.push(reader);
        let is_full = closed.len() >= MAX_CLOSED_READERS;
        drop(closed);
        if is_full {
            self.sweep();
        }
    }

    /// Visits the whole reserved pool, if any reader was closed.
    fn sweep(&self) {
        let mut closed = std::mem::take(&mut *self.closed.lock());
        if !closed.is_empty() {
            closed.sort_unstable();
            self.reserved.retain(|key, _| closed.binary_search(&key.0).is_err());
        }
    }

    /// Sets the bytes of its capacity that another cache holds.
    pub(crate) fn lend(&self, bytes: u64) {
        self.count_insertion(self.lent.swap(bytes, Ordering::Relaxed).abs_diff(bytes));
    }

    fn count_insertion(&self, weight: u64) {
        if self.inserted.fetch_add(weight, Ordering::Relaxed) + weight > self.bytes / STEP {
            self.sweep();
            self.balance();
        }
    }

    /// Divides what partitions and the lent bytes leave between the other pools.
    fn balance(&self) {
        let Some(mut capacities) = self.capacities.try_lock() else { return };
        self.inserted.store(0, Ordering::Relaxed);
        let taken = self.partitions.weight() + self.lent.load(Ordering::Relaxed);
        let (rest, step) = (self.bytes.saturating_sub(taken), (self.bytes / STEP).max(1));
        let pools = [(&self.general, self.reserved.weight()), (&self.reserved, self.general.weight())];
        for ((pool, other), capacity) in pools.into_iter().zip(capacities.iter_mut()) {
            let due = (rest - other.min(rest / 2)) / step * step;
            // A pool grows only by more than a step, so that it does not oscillate.
            if due < *capacity || due > capacity.saturating_add(step) {
                *capacity = due;
                pool.set_capacity(due);
            }
        }
    }

    /// Bytes of everything kept, about.
    pub(crate) fn bytes(&self) -> u64 {
        self.general.weight() + self.reserved_bytes() + self.partition_bytes()
    }

    /// Bytes in the pool of row reads, about.
    pub(crate) fn reserved_bytes(&self) -> u64 {
        self.reserved.weight()
    }

    /// Bytes of partitions of index and filters kept, about.
    pub(crate) fn partition_bytes(&self) -> u64 {
        self.partitions.weight()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sstable::block::column::Values;
    use crate::sstable::filter::{FilterBuilder, FilterPartition};

    fn filter() -> Partition {
        let mut builder = FilterBuilder::default();
        (0..1000u32).for_each(|n| builder.add_row(&n.to_be_bytes(), None).unwrap());
        Partition::Filter(Arc::new(FilterPartition::decode(&builder.finish().unwrap().partitions).unwrap()))
    }

    fn page(bytes: usize) -> Rows {
        let offsets = arrow_buffer::OffsetBuffer::new(vec![0, bytes as i32].into());
        let values = Values::Var { offsets, data: vec![7; bytes].into() };
        Rows::Page(Arc::new(ColumnPage { present: None, values, exceptions: Default::default(), memo: Default::default() }))
    }

    #[test]
    fn a_full_reserved_pool_admits_less() {
        let cache = BlockCache::new(1 << 20, 4 << 10);
        assert!(cache.admits_excerpt((1, 0)));
        assert_eq!([(); 3].map(|()| cache.admits_block((1, 1))), [false, true, true]);
        (0..500).for_each(|n| cache.reserve((2, n), page(4 << 10)));
        assert_eq!([(); 2].map(|()| cache.admits_excerpt((3, 0))), [false, true]);
        assert!(!cache.admits_block((3, 1)));
        assert_eq!((0..10 * REPLACEMENT_INTERVAL).filter(|_| cache.admits_block((3, 1))).count(), 10);
    }

    #[test]
    fn rows_give_way_to_lent_bytes() {
        let cache = BlockCache::new(1 << 20, 4 << 10);
        (0..500).for_each(|n| cache.keep_rows((1, n), page(4 << 10)));
        assert!(cache.bytes() > 3 << 18, "{}", cache.bytes());
        cache.lend(1 << 18);
        assert!(cache.bytes() <= 3 << 18, "{}", cache.bytes());
    }

    #[test]
    fn partitions_stay_whatever_rows_come_and_leave_them_the_rest() {
        let cache = BlockCache::new(1 << 20, 4 << 10);
        let partitions: Vec<CacheKey> = (0..100).map(|n| (1, n)).collect();
        partitions.iter().for_each(|key| cache.keep_partition(*key, filter()));
        let of_partitions = cache.partition_bytes();
        assert!(of_partitions > 100_000 && of_partitions < 300_000, "{of_partitions}");
        for n in 0..2000 {
            cache.keep_rows((2, n), page(4 << 10));
            assert!(cache.bytes() <= (1 << 20) + (1 << 20) / STEP, "{}", cache.bytes());
        }
        assert!(partitions.iter().all(|key| cache.partition(*key).is_some()));
        let kept = (0..2000).filter(|n| cache.rows((2, *n)).is_some()).count();
        assert!(kept > 100 && kept < 256, "{kept} pages of 4 KiB beside {of_partitions} bytes of partitions");
        cache.forget_partitions(partitions.iter().copied());
        assert_eq!(cache.partition_bytes(), 0);
        (0..2000).for_each(|n| cache.keep_rows((3, n), page(4 << 10)));
        assert!(cache.bytes() > (1 << 20) * 3 / 4, "{}", cache.bytes());
    }

    #[test]
    fn each_pool_keeps_its_half_and_lends_what_it_does_not_use() {
        const BYTES: u64 = 1 << 20;
        let cache = BlockCache::new(BYTES, 4 << 10);
        (0..100).for_each(|n| cache.reserve((1, n), page(4 << 10)));
        (0..2000).for_each(|n| cache.keep_rows((2, n), page(4 << 10)));
        assert!((0..100).all(|n| cache.is_reserved((1, n))));
        assert!(cache.bytes() > BYTES * 7 / 8 && cache.bytes() <= BYTES + BYTES / STEP, "{}", cache.bytes());
        (100..2000).for_each(|n| cache.reserve((1, n), page(4 << 10)));
        assert!(cache.reserved_bytes().abs_diff(BYTES / 2) < BYTES / 16, "{}", cache.reserved_bytes());
        assert!(cache.bytes() <= BYTES + BYTES / STEP, "{}", cache.bytes());

        let cache = BlockCache::new(BYTES, 4 << 10);
        (0..2000).for_each(|n| cache.reserve((1, n), page(4 << 10)));
        assert!(cache.reserved_bytes() > BYTES * 7 / 8, "{}", cache.reserved_bytes());
        (0..2000).for_each(|n| cache.keep_rows((2, n), page(4 << 10)));
        assert!(cache.reserved_bytes().abs_diff(BYTES / 2) < BYTES / 16, "{}", cache.reserved_bytes());
    }

    #[test]
    fn scans_get_the_room_of_a_closed_reader() {
        let cache = BlockCache::new(1 << 20, 4 << 10);
        (0..100).for_each(|n| cache.reserve((1 + n % 2, n), page(4 << 10)));
        cache.close_reader(1);
        (0..20).for_each(|n| cache.keep_rows((3, n), page(4 << 10)));
        assert!((0..100).all(|n| cache.is_reserved((1 + n % 2, n)) == (n % 2 == 1)));
    }

    #[test]
    fn partitions_have_half_at_most() {
        let cache = BlockCache::new(1 << 20, 4 << 10);
        (0..4000).for_each(|n| cache.keep_partition((1, n), filter()));
        assert!(cache.partition_bytes() <= 1 << 19, "{}", cache.partition_bytes());
        (0..2000).for_each(|n| cache.keep_rows((2, n), page(4 << 10)));
        assert!(cache.bytes() - cache.partition_bytes() > 1 << 18);
    }

    #[test]
    fn a_cache_of_nothing_keeps_nothing() {
        let cache = BlockCache::new(0, 4096);
        cache.keep_partition((1, 1), filter());
        cache.keep_rows((1, 2), page(100));
        assert_eq!(cache.bytes(), 0);
    }
}
