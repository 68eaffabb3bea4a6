//! The replica's side: applies updates to a tablet that takes no writes, and that the engine never flushes or compacts.

use super::messages::{Change, ReplicaCursor, ReplicaUpdate};
use crate::compaction::SnapshotList;
use crate::format::{History, SstableRef};
use crate::manifest::ManifestStore;
use crate::memtable::Memtable;
use crate::shared::Shared;
use crate::tablet::lifecycle::open::{begin, first_manifest};
use crate::tablet::lifecycle::replay::Replayed;
use crate::tablet::state::inner::Status;
use crate::tablet::state::read_view::{Frozen, SstHandle};
use crate::tablet::state::sstable_handle::Sst;
use crate::tablet::{Tablet, TabletOpen};
use common::Result;
use common::ids::Seq;
use common::time::Micros;
use common::version::VersionMap;
use futures::future::join_all;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long an update waits for its new SSTables to be preloaded. The loads then go on in the background.
const PRELOAD_TIMEOUT: Duration = Duration::from_millis(500);
/// The stored bytes of new SSTables whose rows one update preloads, newest first. Of the others it loads only indexes and filters.
const PRELOAD_BYTES: u64 = 4 << 20;

/// A copy of one tablet at one epoch of its owner.
#[derive(Debug)]
pub struct ReadReplica {
    tablet: Tablet,
    digest: Option<u64>,
    /// The SSTables that have left the read view.
    replaced: Vec<Weak<Sst>>,
}

impl ReadReplica {
    pub(crate) fn new(shared: &Arc<Shared>, open: &TabletOpen) -> Self {
        let manifest = first_manifest(shared, open);
        let empty = Replayed::of(&manifest, open.table.clone());
        let inner = begin(shared, open, ManifestStore::detached(manifest), empty);
        *inner.status.write() = Status::Closing;
        // Only the owner knows which seqs below the floor its history retains.
        inner.history.lock().samples = History::new(open.range.clone(), Micros::MAX, Seq::MAX);
        Self { tablet: Tablet { inner, is_replica: true }, digest: None, replaced: Vec::new() }
    }

    /// Takes over the open SSTables of a replica of an earlier epoch, with their cached blocks. It must precede the first update.
    pub fn inherit(&mut self, earlier: &Tablet) {
        self.tablet.inner.change_state(|state| state.sstables = earlier.inner.state().sstables.clone());
    }

    /// The handle for reads, which are valid after the first update. It must not be flushed, compacted or purged.
    #[must_use]
    pub fn tablet(&self) -> &Tablet {
        &self.tablet
    }

    /// The size of its memtables, with their columnar copies.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.tablet.inner.state().memtable_bytes() + self.tablet.inner.memtable_copy_bytes() as usize
    }

    /// The request for the next update.
    pub fn cursor(&mut self) -> ReplicaCursor {
        self.replaced.retain(|sstable| sstable.strong_count() > 0);
        let still_read = self.replaced.iter().filter_map(Weak::upgrade).map(|sstable| sstable.entry.name).collect();
        let (epoch, seq) = (self.tablet.epoch(), self.tablet.visible());
        ReplicaCursor { epoch, seq, digest: self.digest, still_read, has_room: true, wants_flush: false }
    }

    /// Applies the answer to the last [cursor](Self::cursor). Readers see all of it at once.
    ///
    /// # Errors
    /// `Corrupt` if its rows do not decode. The replica then stays readable, but takes no further update.
    pub async fn apply(&mut self, update: ReplicaUpdate) -> Result<()> {
        let ReplicaUpdate { seq, floor, points, digest, sstables, memtables, .. } = update;
        let sstables = match sstables {
            Some(listed) => Some(self.open_sstables(listed).await),
            None => None,
        };
        let mut memtables = memtables.into_iter().map(|(first, changes)| self.extend(first, changes)).collect::<Result<Vec<_>>>()?;
        self.tablet.inner.change_state(|state| {
            state.active = memtables.pop().unwrap_or_else(Memtable::new);
            state.frozen = memtables.into_iter().map(|table| Frozen { table, upto: seq, ingested: None }).collect();
            state.readable = SnapshotList::new(points, floor);
            if let Some(sstables) = sstables {
                state.sstables = sstables;
            }
        });
        self.tablet.inner.visible.set(seq);
        self.digest = Some(digest);
        Ok(())
    }

    /// Adds changes to the memtable that begins at `first`. They stay invisible until the seq is published.
    fn extend(&self, first: Seq, changes: Vec<Change>) -> Result<Arc<Memtable>> {
        let state = self.tablet.inner.state();
        let known = state.memtables().find(|memtable| memtable.seqs().is_some_and(|seqs| seqs.0 == first)).cloned();
        let memtable = known.unwrap_or_else(Memtable::new);
        for change in changes {
            change.apply(&memtable, |rows| rows.share(&self.tablet.inner.shapes))?;
        }
        Ok(memtable)
    }

    async fn open_sstables(&mut self, listed: Vec<(SstableRef, Option<VersionMap>)>) -> Vec<SstHandle> {
        let (shared, state) = (&self.tablet.inner.shared, self.tablet.inner.state());
        let key = |entry: &SstableRef| (entry.name, entry.range.start.clone());
        let mut open: HashMap<_, _> = state.sstables.iter().map(|sstable| (key(&sstable.0.entry), sstable.clone())).collect();
        let (mut all, mut added) = (Vec::new(), Vec::new());
        for (entry, caps) in listed {
            // Only compaction looks at levels.
            let entry = SstableRef { caps, level: 0, ..entry };
            match open.remove(&key(&entry)) {
                Some(known) if known.0.entry == entry => all.push(known),
                _ => {
                    let new = SstHandle(Sst::open(shared, entry));
                    all.push(new.clone());
                    added.push(new);
                }
            }
        }
        if shared.config.remote_store {
            preload(added).await;
        }
        self.replaced.extend(open.values().map(|sstable| Arc::downgrade(&sstable.0)));
        all
    }
}

/// A failure is left to the reads, which load what is missing.
async fn preload(mut sstables: Vec<SstHandle>) {
    sstables.sort_by_key(|sstable| std::cmp::Reverse(sstable.0.entry.seqs.1));
    let (mut bytes, mut loads) = (0, Vec::new());
    for sstable in sstables {
        bytes += sstable.0.entry.size;
        let with_rows = bytes <= PRELOAD_BYTES;
        loads.push(tokio::spawn(async move {
            if sstable.preload(false, || false).await.is_ok() && with_rows {
                let _ = sstable.preload_rows().await;
            }
        }));
    }
    let _ = tokio::time::timeout(PRELOAD_TIMEOUT, join_all(loads)).await;
}

impl Tablet {
    /// Whether this is the handle of a [`ReadReplica`].
    #[must_use]
    pub fn is_replica(&self) -> bool {
        self.is_replica
    }

    /// Waits until `seq` is visible, for at most `timeout`. Returns whether it is.
    pub async fn reaches(&self, seq: Seq, timeout: Duration) -> bool {
        self.visible() >= seq || matches!(tokio::time::timeout(timeout, self.inner.wait_visible(seq)).await, Ok(Ok(())))
    }
}
