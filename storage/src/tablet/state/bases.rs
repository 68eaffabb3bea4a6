//! Bases: compaction results that reads use before the manifest may list them.
//!
//! Old versions stay readable for minutes, so most SSTables of a view whose rows change every second hold replaced rows. A *base* has only
//! the rows that are visible at one seq. Reads from that seq on take it in place of the SSTables that it *covers*. These stay in the
//! manifest, unmerged, until no reader needs them. The base then replaces them there.
//!
//! Only the owner knows its bases. Another owner finds them to be orphans, and makes new ones.

use super::read_view::{SstHandle, State};
use crate::format::SstableRef;
use common::ids::{Epoch, Seq, TabletId};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The rows that are visible at a seq, which is flushed.
#[derive(Debug)]
pub(crate) struct Base {
    pub(crate) at: Seq,
    pub(crate) sstables: Vec<SstHandle>,
    owner: (TabletId, Epoch),
    /// Whether a manifest may list its SSTables. Otherwise they are deleted with it.
    may_be_listed: AtomicBool,
}

impl Base {
    pub(crate) fn new(at: Seq, sstables: Vec<SstHandle>, owner: (TabletId, Epoch)) -> Arc<Self> {
        Arc::new(Self { at, sstables, owner, may_be_listed: AtomicBool::new(false) })
    }

    pub(crate) fn covers(&self, file: &SstableRef) -> bool {
        file.seqs.1 <= self.at
    }

    /// Called before the put of a manifest that lists it.
    pub(crate) fn keep_objects(&self) {
        self.may_be_listed.store(true, Ordering::Release);
    }
}

impl Drop for Base {
    fn drop(&mut self) {
        if !*self.may_be_listed.get_mut() {
            self.sstables.iter().for_each(|sstable| sstable.0.retire(self.owner.0, self.owner.1));
        }
    }
}

impl State {
    /// The state with the fewest SSTables for reads at `from` or later. `None` if that is this one.
    pub(crate) fn since(&self, from: Seq) -> Option<Self> {
        let base = self.bases.iter().rfind(|base| base.at <= from)?;
        let newer = self.sstables.iter().filter(|sstable| !base.covers(&sstable.0.entry));
        Some(Self {
            generation: self.generation,
            active: self.active.clone(),
            frozen: self.frozen.clone(),
            sstables: base.sstables.iter().chain(newer).cloned().collect(),
            bases: Vec::new(),
            change_files: self.change_files.clone(),
            readable: self.readable.clone(),
            known: self.known.clone(),
        })
    }

    /// The state that reads of the newest version use.
    pub(crate) fn current(self: Arc<Self>) -> Arc<Self> {
        self.since(Seq::MAX).map_or(self, Arc::new)
    }

    /// Drops the bases that a compaction has outdated. Below the floor, it may have removed a tombstone that hides a row of the base.
    /// An SSTable with seqs on both sides of a base can neither be left out nor be read beside it.
    pub(crate) fn drop_outdated_bases(&mut self) {
        let Self { bases, sstables, readable, .. } = self;
        let is_divided = |base: &Base, file: &SstableRef| file.seqs.0 <= base.at && !base.covers(file);
        bases.retain(|base| readable.floor() <= base.at && !sstables.iter().any(|sstable| is_divided(base, &sstable.0.entry)));
    }
}
