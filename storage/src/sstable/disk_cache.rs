//! Disk cache: the stored bytes of SSTables on a local disk. It is kept across restarts.
//!
//! An entry is one unit of reading: a block, a wide page, a partition or a tail. Entries are verified before they are inserted, and again
//! when they are read. `folder` empties a cache that belongs to another cluster.
//!
//! If the disk fails, is full or hangs, lookups miss. After repeated failures the cache is turned off.

mod folder;

use crate::config::DiskCacheConfig;
use crate::format::{LogName, SstableName};
use crate::metrics::Metrics;
use arc_swap::ArcSwapOption;
use boxed::boxed;
use bytes::Bytes;
use common::ids::{Epoch, TabletId};
use common::{Error, Result};
use foyer::{
    BlockEngineConfig, Code, DeviceBuilder, FsDeviceBuilder, HybridCache, HybridCacheBuilder, HybridCachePolicy, PsyncIoEngineConfig,
    RecoverMode,
};
use std::io::{Read, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Bytes that wait for the disk; decoded blocks have a cache of their own.
const MEMORY_BYTES: usize = 8 << 20;
/// The disk is written and emptied in pieces of at least this size. Each piece is a file that stays open.
const PIECE_BYTES: usize = 16 << 20;
/// Pieces grow with the cache so that there are at most so many: a quarter of the usual limit of 1,024 open files.
const MAX_PIECES: usize = 256;
/// Pieces grow no further than this, as foyer's offsets have 32 bits. A cache above 512 GiB has more than [`MAX_PIECES`].
const MAX_PIECE_BYTES: usize = 2 << 30;
/// Larger entries are not kept.
const MAX_ENTRY: usize = PIECE_BYTES / 2;
/// A slower read counts as unanswered, because the object store is not much slower than this.
const READ_TIMEOUT: Duration = Duration::from_millis(500);
/// Failures without a success between them after which the disk is not asked any more.
const MAX_FAILURES: u64 = 16;

/// Identifies a byte range of an SSTable by its start offset. The range is always read as a unit.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct DiskCacheKey {
    name: SstableName,
    offset: u64,
}

impl Code for DiskCacheKey {
    fn encode(&self, writer: &mut impl Write) -> foyer::Result<()> {
        let SstableName { home, epoch, number } = self.name;
        [home.0, epoch.0, number, self.offset].iter().try_for_each(|n| n.encode(writer))
    }

    fn decode(reader: &mut impl Read) -> foyer::Result<Self> {
        let mut number = || u64::decode(reader);
        let (home, epoch) = (TabletId(number()?), Epoch(number()?));
        Ok(Self { name: SstableName { home, epoch, number: number()? }, offset: number()? })
    }

    fn estimated_size(&self) -> usize {
        4 * size_of::<u64>()
    }
}

/// The size of the pieces of a cache of `capacity` bytes.
fn piece_bytes(capacity: usize) -> usize {
    capacity.div_ceil(MAX_PIECES).next_multiple_of(1 << 20).clamp(PIECE_BYTES, MAX_PIECE_BYTES)
}

fn cannot_open(path: &Path, error: &dyn std::fmt::Display) -> Error {
    Error::unavailable(format!("cannot open the cache folder '{}': {error}", path.display()))
}

async fn build(path: &Path, capacity: usize) -> Result<HybridCache<DiskCacheKey, Bytes>> {
    let device = FsDeviceBuilder::new(path).with_capacity(capacity).build().map_err(|e| cannot_open(path, &e))?;
    HybridCacheBuilder::new()
        .with_name("stele")
        .with_policy(HybridCachePolicy::WriteOnInsertion)
        .with_flush_on_close(false)
        .memory(MEMORY_BYTES)
        .with_weighter(|_: &DiskCacheKey, stored: &Bytes| stored.len())
        .storage()
        .with_io_engine_config(PsyncIoEngineConfig::new())
        .with_engine_config(BlockEngineConfig::new(device).with_block_size(piece_bytes(capacity)))
        .with_recover_mode(RecoverMode::Quiet)
        .build()
        .await
        .map_err(|e| cannot_open(path, &e))
}

/// A secondary cache of stored SSTable bytes on a local disk.
pub(crate) struct DiskCache {
    /// `None` while it is closed.
    cache: ArcSwapOption<HybridCache<DiskCacheKey, Bytes>>,
    /// Locked during a wipe.
    folder: tokio::sync::Mutex<PathBuf>,
    capacity: usize,
    metrics: Arc<Metrics>,
    /// In a row.
    failures: AtomicU64,
}

impl std::fmt::Debug for DiskCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DiskCache")
    }
}

impl DiskCache {
    /// Opens the cache for the server incarnation `user`, with the entries that an earlier one left.
    ///
    /// # Errors
    /// `Unavailable`, naming the folder; `InvalidArgument` for one that is too small.
    pub(crate) async fn open(config: &DiskCacheConfig, user: LogName, metrics: Arc<Metrics>) -> Result<Self> {
        let DiskCacheConfig { folder: path, bytes, .. } = config;
        let least = DiskCacheConfig::MIN_BYTES;
        let capacity = usize::try_from(*bytes).map_err(|_| Error::invalid(format!("a disk cache of {bytes} bytes")))?;
        if *bytes < least {
            return Err(Error::invalid(format!("a disk cache of {bytes} bytes; it needs at least {least}")));
        }
        metrics.disk_cache_bytes_kept.set(folder::claim(config, user).map_err(|e| cannot_open(path, &e))?);
        let cache = ArcSwapOption::from_pointee(build(path, capacity).await?);
        Ok(Self { cache, folder: tokio::sync::Mutex::new(path.clone()), capacity, metrics, failures: AtomicU64::new(0) })
    }

    /// Deletes the cache's files, and starts again with new ones. Removing an entry would leave its bytes on the disk.
    ///
    /// # Errors
    /// `Unavailable`. The cache is then off until a later call succeeds.
    pub(crate) async fn wipe(&self) -> Result<()> {
        let path = self.folder.lock().await;
        self.close().await;
        let owned = path.clone();
        let emptied = tokio::task::spawn_blocking(move || folder::empty(&owned)).await;
        emptied.map_err(|e| cannot_open(&path, &e))?.map_err(|e| cannot_open(&path, &e))?;
        self.cache.store(Some(Arc::new(build(&path, self.capacity).await?)));
        self.failures.store(0, Ordering::Relaxed);
        Ok(())
    }

    fn is_off(&self) -> bool {
        self.failures.load(Ordering::Relaxed) >= MAX_FAILURES
    }

    fn failed(&self, why: &dyn std::fmt::Display) {
        self.metrics.disk_cache_failures.add(1);
        let failures = self.failures.fetch_add(1, Ordering::Relaxed) + 1;
        if failures == 1 || failures == MAX_FAILURES {
            let off = failures == MAX_FAILURES;
            tracing::warn!(error = %why, off, "failed to read the disk cache; reading from the object store");
        }
    }

    /// The bytes of a range of an SSTable, if they are here: as they were inserted, or damaged since.
    pub(crate) async fn get(&self, name: SstableName, range: &Range<u64>) -> Option<Bytes> {
        self.find(name, range.start).await.filter(|stored| stored.len() as u64 == range.end - range.start)
    }

    /// The entry at `offset`, whatever its length.
    #[boxed]
    pub(crate) async fn find(&self, name: SstableName, offset: u64) -> Option<Bytes> {
        let cache = self.cache.load_full().filter(|_| !self.is_off() && name != super::IN_MEMORY)?;
        let found = match tokio::time::timeout(READ_TIMEOUT, cache.get(&DiskCacheKey { name, offset })).await {
            Ok(Ok(found)) => found,
            Ok(Err(e)) => {
                self.failed(&e);
                return None;
            }
            Err(_) => {
                self.failed(&"no answer");
                return None;
            }
        };
        self.failures.store(0, Ordering::Relaxed);
        Some(found?.value().clone())
    }

    /// Keeps verified bytes of an SSTable. Never waits: what the disk cannot take in time is not kept.
    pub(crate) fn insert(&self, name: SstableName, offset: u64, stored: Bytes) {
        if stored.len() <= MAX_ENTRY
            && name != super::IN_MEMORY
            && !self.is_off()
            && let Some(cache) = &*self.cache.load()
        {
            self.metrics.disk_cache_bytes_written.add(stored.len() as u64);
            cache.insert(DiskCacheKey { name, offset }, stored);
        }
    }

    /// What was read from here turned out damaged.
    pub(crate) fn remove(&self, name: SstableName, offset: u64) {
        self.metrics.disk_cache_failures.add(1);
        if let Some(cache) = &*self.cache.load() {
            cache.remove(&DiskCacheKey { name, offset });
        }
    }

    /// Whether something is here, most likely.
    pub(crate) fn has(&self, name: SstableName, offset: u64) -> bool {
        !self.is_off() && self.cache.load().as_ref().is_some_and(|cache| cache.contains(&DiskCacheKey { name, offset }))
    }

    /// Writes the pending entries and stops.
    pub(crate) async fn close(&self) {
        if let Some(cache) = self.cache.swap(None)
            && let Err(e) = cache.close().await
        {
            tracing::warn!(error = %e, "failed to close the disk cache; its newest entries may be lost");
        }
    }

    #[cfg(test)]
    pub(crate) async fn find_for_tests(&self, name: SstableName, offset: u64) -> Option<Bytes> {
        self.cache.load_full()?.get(&DiskCacheKey { name, offset }).await.unwrap().map(|entry| entry.value().clone())
    }

    /// Waits for what is on its way to the disk, and forgets what lies before it in memory.
    #[cfg(test)]
    pub(crate) async fn settle_for_tests(&self) {
        let cache = self.cache.load_full().unwrap();
        cache.storage().wait().await;
        cache.memory().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::folder::{MARKER, PIECE_PREFIX};
    use super::*;
    use common::ids::{Incarnation, ServerId};

    fn name(number: u64) -> SstableName {
        SstableName { home: TabletId(3), epoch: Epoch(2), number }
    }

    fn stored(n: u64) -> Bytes {
        Bytes::from(vec![n as u8; 64 << 10])
    }

    async fn open(folder: &std::path::Path, bytes: u64, incarnation: u64) -> Result<DiskCache> {
        let config = DiskCacheConfig { folder: folder.to_owned(), bytes, cluster: "a".into() };
        DiskCache::open(&config, LogName { server: ServerId(1), incarnation: Incarnation(incarnation) }, Arc::default()).await
    }

    async fn cache(folder: &std::path::Path) -> DiskCache {
        open(folder, DiskCacheConfig::MIN_BYTES, 1).await.unwrap()
    }

    async fn found(cache: &DiskCache, n: u64) -> Option<Bytes> {
        cache.get(name(n), &(7..7 + (64 << 10))).await
    }

    #[tokio::test]
    async fn stored_bytes_are_found_again_until_newer_ones_need_their_place() {
        let folder = tempfile::tempdir().unwrap();
        let cache = cache(folder.path()).await;
        // 128 MiB through a disk of 64 MiB.
        for n in 0..2048 {
            cache.insert(name(n), 7, stored(n));
            if n % 64 == 63 {
                cache.settle_for_tests().await;
            }
        }
        let mut last = 0;
        for n in 0..2048 {
            if let Some(bytes) = found(&cache, n).await {
                assert_eq!(bytes, stored(n));
                last += u64::from(n >= 1536);
                assert!(n > 512, "{n} is still there");
            }
        }
        assert!(last > 256, "{last} of the last 512");
        assert!(cache.get(name(2047), &(8..9)).await.is_none() && found(&cache, 3000).await.is_none());
        assert!(cache.get(name(2047), &(7..9)).await.is_none(), "another length");
        cache.remove(name(2047), 7);
        assert!(found(&cache, 2047).await.is_none());
        cache.close().await;
    }

    #[tokio::test]
    async fn entries_survive_restarts_until_they_are_evicted() {
        let folder = tempfile::tempdir().unwrap();
        // Each start begins a new piece, and there are four.
        for n in 1..=8 {
            let cache = open(folder.path(), DiskCacheConfig::MIN_BYTES, n).await.unwrap();
            assert_eq!(found(&cache, n - 1).await, (n > 1).then(|| stored(n - 1)));
            cache.insert(name(n), 7, stored(n));
            cache.settle_for_tests().await;
            cache.close().await;
        }
        let files = std::fs::read_dir(folder.path()).unwrap().map(|file| file.unwrap());
        let bytes: u64 = files.filter(|file| file.file_name() != MARKER).map(|file| file.metadata().unwrap().len()).sum();
        assert!(bytes <= DiskCacheConfig::MIN_BYTES, "{bytes}");
        assert!(found(&cache(folder.path()).await, 8).await.is_none(), "an earlier incarnation starts empty");
    }

    #[tokio::test]
    async fn an_unusable_size_or_folder_is_reported() {
        let folder = tempfile::tempdir().unwrap();
        assert!(open(folder.path(), 1 << 20, 1).await.unwrap_err().message.contains("at least"));
        std::fs::write(folder.path().join("file"), "x").unwrap();
        assert!(open(&folder.path().join("file"), DiskCacheConfig::MIN_BYTES, 1).await.unwrap_err().message.contains("file'"));
    }

    #[tokio::test]
    async fn a_disk_that_loses_what_it_had_has_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let cache = cache(folder.path()).await;
        (0..64).for_each(|n| cache.insert(name(n), 7, stored(n)));
        cache.settle_for_tests().await;
        for (i, file) in std::fs::read_dir(folder.path()).unwrap().enumerate() {
            let file = std::fs::OpenOptions::new().write(true).open(file.unwrap().path()).unwrap();
            let length = file.metadata().unwrap().len();
            // Cut short, or all zeros.
            file.set_len(0).unwrap();
            file.set_len(if i % 2 == 0 { length } else { 0 }).unwrap();
        }
        for n in 0..64 {
            assert!(found(&cache, n).await.is_none(), "{n}");
            cache.insert(name(n), 7, stored(n));
        }
    }

    #[tokio::test]
    async fn a_large_cache_has_few_files_and_none_of_an_earlier_cache() {
        let folder = tempfile::tempdir().unwrap();
        let earlier = folder.path().join(format!("{PIECE_PREFIX}00001000"));
        std::fs::write(&earlier, "x").unwrap();
        let cache = open(folder.path(), 20 << 30, 1).await.unwrap();
        let pieces = std::fs::read_dir(folder.path()).unwrap().filter(|file| file.as_ref().unwrap().file_name() != MARKER).count();
        assert!(pieces <= MAX_PIECES && !earlier.exists());
        cache.insert(name(1), 7, stored(1));
        cache.settle_for_tests().await;
        assert_eq!(found(&cache, 1).await, Some(stored(1)));
    }
}
