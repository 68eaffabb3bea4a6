//! Reference-counted SSTable handle. The SSTable goes to garbage collection once it has left the manifest and its last reader is done.

use crate::compaction::Output;
use crate::format::{SstableName, SstableRef};
use crate::shared::{Retired, Shared};
use crate::sstable::{Fresh, Reader};
use common::ids::{Epoch, TabletId};
use common::key::KeyRange;
use common::time::Micros;
use std::collections::HashMap;
use std::ops::Deref;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc;

/// The data that the writers of new SSTables left in memory.
pub(crate) type FreshSstables = HashMap<SstableName, Arc<Fresh>>;

/// A live SSTable: its reader, manifest entry and level.
#[derive(Debug)]
pub(crate) struct Sst {
    reader: Reader,
    /// As it was opened; its level may have changed.
    pub(crate) entry: SstableRef,
    level: AtomicU32,
    /// Its bytes within the tablet's range. If it reaches beyond that range, as after a split, they are measured in the background.
    pub(crate) own_bytes: OnceLock<u64>,
    retired_by: OnceLock<(TabletId, Epoch)>,
    gc_queue: mpsc::UnboundedSender<Retired>,
}

impl Sst {
    /// Opens a live SSTable; reads nothing of it yet.
    pub(crate) fn open(shared: &Shared, entry: SstableRef) -> Arc<Self> {
        Self::open_fresh(shared, entry, None)
    }

    /// Opens a live SSTable with what its writer left, if it left something.
    pub(crate) fn open_fresh(shared: &Shared, entry: SstableRef, fresh: Option<&Fresh>) -> Arc<Self> {
        let context = shared.reader.clone();
        let reader = match fresh {
            Some(fresh) => Reader::fresh(context, entry.clone(), fresh),
            None => Reader::new(context, entry.clone()),
        };
        let level = AtomicU32::new(entry.level);
        let is_own = entry.keys.as_ref().is_none_or(|(first, last)| entry.range.contains(first) && entry.range.contains(last));
        let own_bytes = if is_own { OnceLock::from(entry.size) } else { OnceLock::new() };
        Arc::new(Self { reader, entry, level, own_bytes, retired_by: OnceLock::new(), gc_queue: shared.gc_queue.clone() })
    }

    /// What the newest manifest says of it.
    pub(crate) fn current(&self) -> SstableRef {
        SstableRef { level: self.level(), ..self.entry.clone() }
    }

    pub(crate) fn level(&self) -> u32 {
        self.level.load(Ordering::Acquire)
    }

    /// A manifest has put it on another level.
    pub(crate) fn move_to(&self, level: u32) {
        self.level.store(level, Ordering::Release);
    }

    /// The tablet's manifest no longer names it: its last reader sends it to the graveyard.
    pub(crate) fn retire(&self, tablet: TabletId, epoch: Epoch) {
        let _ = self.retired_by.set((tablet, epoch));
    }
}

impl Deref for Sst {
    type Target = Reader;

    fn deref(&self) -> &Reader {
        &self.reader
    }
}

impl Drop for Sst {
    fn drop(&mut self) {
        if let Some((tablet, epoch)) = self.retired_by.get().copied() {
            // Without a receiver the engine is gone; the object is then an orphan for the next owner.
            let _ = self.gc_queue.send(Retired { name: self.entry.name, tablet, epoch, bytes: self.entry.size });
        }
    }
}

/// An SSTable as a source of reads.
#[derive(Clone, Debug)]
pub(crate) struct SstHandle(pub(crate) Arc<Sst>);

impl Deref for SstHandle {
    type Target = Reader;

    fn deref(&self) -> &Reader {
        &self.0
    }
}

impl SstHandle {
    /// Whether a row with this event time may lie in it.
    pub(crate) fn may_hold(&self, time: Micros) -> bool {
        self.0.entry.event_times.is_none_or(|(low, high)| low <= time && time <= high)
    }
}

/// What the manifest says of a new SSTable.
pub(crate) fn reference(output: &Output, level: u32, range: &KeyRange) -> SstableRef {
    let (finished, p) = (&output.finished, &output.finished.properties);
    // An upper bound above the last event time tells writers that a cell of this SSTable may shadow theirs.
    let marker = output.event_times.filter(|_| output.late_cells).map(|(_, last)| Micros(last.0.saturating_add(1)));
    SstableRef {
        name: finished.name,
        level: if output.low { 0 } else { level },
        slice: output.slice,
        families: output.families.clone(),
        range: range.clone(),
        keys: p.keys.clone(),
        delete_keys: p.delete_keys.clone(),
        range_deletes: p.range_deletes.clone(),
        seqs: p.seqs,
        delete_seqs: p.delete_seqs,
        given: None,
        caps: None,
        timestamps: (p.timestamps.0, p.timestamps.1.max(marker.unwrap_or(p.timestamps.1))),
        event_times: output.event_times,
        size: finished.size,
        rows: p.rows,
        puts: p.puts,
        deletes: p.deletes,
    }
}
