//! Replay cache: whole objects of dead WALs, which the tablets of one failover share.
//!
//! With many tablets, each has a few records in most objects. Without the cache, replay takes a request per tablet and object.

use crate::format::LogName;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::OnceCell;

type Slot = Arc<OnceCell<Bytes>>;

/// It evicts nothing: each tablet reads the objects in order, so eviction would make every read miss.
#[derive(Debug)]
pub(crate) struct ReplayCache {
    capacity: u64,
    /// Held for map operations only.
    objects: Mutex<Objects>,
}

#[derive(Debug, Default)]
struct Objects {
    slots: HashMap<(LogName, u64), Slot>,
    bytes: u64,
}

impl ReplayCache {
    pub(crate) fn new(capacity: u64) -> Self {
        Self { capacity, objects: Mutex::default() }
    }

    /// The slot of an object of `size` bytes. `None` if the cache has no room for it.
    pub(super) fn slot(&self, log: LogName, number: u64, size: u64) -> Option<Slot> {
        let mut objects = self.objects.lock();
        if !objects.slots.contains_key(&(log, number)) {
            objects.bytes = objects.bytes.checked_add(size).filter(|bytes| *bytes <= self.capacity)?;
        }
        Some(objects.slots.entry((log, number)).or_default().clone())
    }

    pub(crate) fn clear(&self) {
        *self.objects.lock() = Objects::default();
    }
}
