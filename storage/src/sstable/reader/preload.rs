//! Cache warming: loads the metadata, index and filter of an SSTable before any read needs them.

use super::Reader;
use crate::sstable::Section;
use common::Result;

/// Preloading stops once partitions take 1/n of the block cache. They may take half, so preloading evicts none that reads use.
const CACHE_DIVISOR: u64 = 4;
/// The partitions that are read in one request.
const PARTITIONS_PER_READ: usize = 64;

impl Reader {
    /// Loads the index and filter into the block cache and the disk cache, as far as they fit. `cancelled` is checked between reads.
    /// A file that `has_series` gets its block directory loaded instead of its filter.
    ///
    /// # Errors
    /// `Corrupt` naming object and offset, `NotFound`, `Unavailable`.
    pub(crate) async fn preload(&self, has_series: bool, cancelled: impl Fn() -> bool + Send + Sync) -> Result<()> {
        let _permit = match &self.context.remote {
            Some(limits) => limits.index_loads.acquire().await.ok(),
            None => None,
        };
        let cache = &self.context.cache;
        let should_stop = || cancelled() || cache.partition_bytes() >= cache.capacity() / CACHE_DIVISOR;
        if should_stop() {
            return Ok(());
        }
        let meta = self.meta().await?;
        let is_missing = |offset: u64| cache.partition((self.number, offset)).is_none();
        for section in [Section::Cells, Section::Deletes] {
            let top = meta.top(section);
            let missing: Vec<usize> = (0..top.len()).filter(|n| is_missing(top[*n].offset)).collect();
            for numbers in missing.chunks(PARTITIONS_PER_READ) {
                if should_stop() {
                    return Ok(());
                }
                self.read_partitions(section, numbers).await?;
            }
        }
        if has_series {
            return self.directory().await.map(drop);
        }
        let filters = &meta.filter.partitions;
        let missing: Vec<usize> = (0..filters.len()).filter(|n| is_missing(filters[*n].offset)).collect();
        for numbers in missing.chunks(PARTITIONS_PER_READ) {
            if should_stop() {
                return Ok(());
            }
            self.read_filters(numbers).await?;
        }
        Ok(())
    }
}
