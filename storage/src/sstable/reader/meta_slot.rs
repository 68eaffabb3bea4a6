//! Evictable SSTable metadata: the block cache owns it, and a reader finds it there or with a read that still uses it.

use crate::sstable::cache::{BlockCache, CacheKey, Partition, next_number};
use crate::sstable::meta::Meta;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

pub(super) struct MetaSlot {
    pub(super) key: CacheKey,
    /// `None` before the first load. A read that holds the metadata makes progress even if the cache admits nothing.
    latest: Mutex<Option<Weak<Meta>>>,
    /// Held during a load, so that concurrent reads share it.
    pub(super) loading: tokio::sync::Mutex<()>,
}

impl MetaSlot {
    pub(super) fn new() -> Self {
        Self { key: (next_number(), 0), latest: Mutex::default(), loading: tokio::sync::Mutex::default() }
    }

    pub(super) fn get(&self, cache: &BlockCache) -> Option<Arc<Meta>> {
        match cache.partition(self.key) {
            Some(Partition::Meta(meta)) => Some(meta),
            _ => self.latest.lock().as_ref()?.upgrade(),
        }
    }

    pub(super) fn set(&self, cache: &BlockCache, meta: &Arc<Meta>) {
        *self.latest.lock() = Some(Arc::downgrade(meta));
        cache.keep_partition(self.key, Partition::Meta(meta.clone()));
    }

    pub(super) fn was_loaded(&self) -> bool {
        self.latest.lock().is_some()
    }
}
