//! Integrity state of a tablet: the ledger that tells orphaned SSTables from live ones, and the results of scrubs.

use crate::compaction::{Names, Target};
use crate::format::{Manifest, ScrubRecord, SstableName};
use common::objects::Damage;
use common::time::Micros;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

/// The names that one flush or compaction has allocated. Its writers share the list.
type Allocated = Arc<Mutex<Vec<SstableName>>>;

/// No other lock is taken while one of its synchronous locks is held.
#[derive(Debug)]
pub(crate) struct Integrity {
    /// The SSTables of the manifest with which this owner began to serve. Their last readers retire them, so they are never orphans.
    pub(crate) inherited: BTreeSet<SstableName>,
    /// The outputs of flushes and compactions that have failed.
    abandoned: Mutex<Vec<Allocated>>,
    /// Bytes of the orphans that the last collection kept because the tablet is damaged.
    pub(crate) withheld_bytes: AtomicU64,
    /// When this owner began to serve.
    pub(crate) opened_at: Micros,
    /// When the last complete scrub began.
    pub(crate) scrubbed_at: Mutex<Option<Micros>>,
    /// What is wrong with the newest manifest in the store.
    pub(crate) manifest_damage: Mutex<Option<Damage>>,
    /// The scrub record as the store has it, once it has been read. Held while it is read or written.
    pub(crate) stored_record: tokio::sync::Mutex<Option<ScrubRecord>>,
}

impl Integrity {
    pub(crate) fn new(manifest: &Manifest, opened_at: Micros) -> Self {
        Self {
            inherited: manifest.named().collect(),
            abandoned: Mutex::default(),
            withheld_bytes: AtomicU64::new(0),
            opened_at,
            scrubbed_at: Mutex::default(),
            manifest_damage: Mutex::default(),
            stored_record: tokio::sync::Mutex::default(),
        }
    }

    /// Begins the outputs of a flush or compaction.
    pub(crate) fn begin_outputs(&self) -> PendingOutputs<'_> {
        PendingOutputs { integrity: self, names: Some(Allocated::default()) }
    }

    pub(crate) fn has_abandoned(&self) -> bool {
        !self.abandoned.lock().is_empty()
    }

    /// The abandoned outputs whose writers have all stopped.
    pub(crate) fn abandoned(&self) -> BTreeSet<SstableName> {
        let mut all = self.abandoned.lock();
        all.retain(|names| Arc::strong_count(names) > 1 || !names.lock().is_empty());
        all.iter().filter(|names| Arc::strong_count(names) == 1).flat_map(|names| names.lock().clone()).collect()
    }

    /// Forgets abandoned outputs that have been collected.
    pub(crate) fn forget_abandoned(&self, collected: &BTreeSet<SstableName>) {
        self.abandoned.lock().retain(|names| names.lock().first().is_none_or(|first| !collected.contains(first)));
    }
}

/// The SSTables that a flush or compaction is writing. They become orphans if this is dropped before [`Self::commit`].
pub(crate) struct PendingOutputs<'a> {
    integrity: &'a Integrity,
    /// `None` once they are committed.
    names: Option<Allocated>,
}

impl PendingOutputs<'_> {
    /// The same target, whose SSTables belong to these outputs.
    pub(crate) fn track(&self, target: Target) -> Target {
        let (next, allocated) = (target.names.clone(), self.names.clone().unwrap_or_default());
        let names: Names = Arc::new(move || {
            let name = next();
            allocated.lock().push(name);
            name
        });
        Target { names, ..target }
    }

    /// Adds SSTables that are written already.
    pub(crate) fn adopt(&self, names: impl Iterator<Item = SstableName>) {
        if let Some(allocated) = &self.names {
            allocated.lock().extend(names);
        }
    }

    /// A manifest lists them now, or a base owns them.
    pub(crate) fn commit(mut self) {
        self.names = None;
    }
}

impl Drop for PendingOutputs<'_> {
    fn drop(&mut self) {
        if let Some(names) = self.names.take() {
            self.integrity.abandoned.lock().push(names);
        }
    }
}
