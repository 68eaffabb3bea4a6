//! Bases: compaction results that reads use before the manifest may list them.
//!
//! Old versions stay readable for minutes, so most SSTables of a view whose rows change every second hold replaced rows. A *base* has only
//! the rows that are visible at one seq. Reads from that seq on take it in place of the SSTables that it *covers*. These stay in the
//! manifest, unmerged, until no reader needs them. The base then replaces them there.
//!
//! Only the owner knows its bases. Another owner finds them to be orphans, and makes new ones.

use super::sstable_handle::SstHandle;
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
