//! Orphan collection: finds the SSTables in a tablet's folder that nothing will read again, and passes them to garbage collection.
//!
//! An SSTable is an orphan in exactly two cases:
//!
//! 1. An earlier owner wrote it, and the manifest with which this owner began to serve does not name it. Recovery had put all that the
//!    old WAL names into that manifest. Later manifests add only SSTables of this epoch, so nothing here can read it.
//! 2. A flush or compaction of this owner wrote it and failed. That failure may have left a manifest of unknown outcome, so the
//!    SSTable counts only after a later manifest has been put.
//!
//! All other SSTables of this epoch are left alone: a writer, a staged run or a reader may hold them. Snapshots, clones and backups hold
//! SSTables by pins, which garbage collection checks with the master before each delete, together with the epoch.
//!
//! A damaged tablet keeps the orphans of case 1. If its store was rolled back or partly restored, they may be the only copy of its rows.

use crate::format::SstableName;
use crate::procedures::list_sstables;
use crate::shared::Retired;
use crate::tablet::state::inner::Inner;
use common::Result;
use common::objects::Damage;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

impl Inner {
    /// Compares the tablet's folders with its manifest. Records the missing SSTables, and returns the number of orphans that it queued.
    pub(crate) async fn collect_orphans(&self) -> Result<usize> {
        self.check_open()?;
        self.load_scrub_record().await?;
        let abandoned = self.settle_abandoned().await?;
        let stored = self.list_and_find_missing().await?;
        let named: BTreeSet<SstableName> = match self.verify_manifest().await? {
            Some(manifest) => manifest.named().collect(),
            None => stored.keys().filter(|name| name.epoch >= self.epoch).copied().collect(),
        };
        let is_damaged = self.health().damaged_objects > 0;
        // A tablet that has ended lists no SSTables, and so no damage.
        self.check_serving()?;
        let (mut queued, mut withheld) = (0, 0);
        for (name, bytes) in stored.into_iter().filter(|(name, _)| !named.contains(name)) {
            let is_left_over = name.epoch < self.epoch && !self.integrity.inherited.contains(&name);
            if is_left_over && is_damaged {
                withheld += bytes;
            } else if is_left_over || abandoned.contains(&name) {
                // Without a receiver, the engine has stopped.
                let _ = self.shared.gc_queue.send(Retired { name, tablet: self.id, epoch: self.epoch, bytes });
                queued += 1;
            }
        }
        self.integrity.withheld_bytes.store(withheld, Ordering::Relaxed);
        self.integrity.forget_abandoned(&abandoned);
        Ok(queued)
    }

    /// Whether a collection has work to do that the last one has not done.
    pub(crate) fn has_uncollected_orphans(&self) -> bool {
        self.integrity.has_abandoned() || self.integrity.withheld_bytes.load(Ordering::Relaxed) > 0
    }

    /// The outputs of failed flushes and compactions, after a manifest that replaces any of theirs. None during a major compaction.
    async fn settle_abandoned(&self) -> Result<BTreeSet<SstableName>> {
        let abandoned = self.integrity.abandoned();
        match self.compacting.try_read() {
            Ok(_blocks_close) if !abandoned.is_empty() => self.put_manifest(None, |_| {}, |_| {}).await.map(|()| abandoned),
            _ => Ok(BTreeSet::new()),
        }
    }

    /// Lists the tablet's own SSTables with their sizes. Records the live SSTables that a listing lacks or shows with another size.
    async fn list_and_find_missing(&self) -> Result<BTreeMap<SstableName, u64>> {
        let store = &self.shared.config.store;
        // Taken before the listings, and held: these were durable by then, and are not deleted meanwhile.
        let live = self.stored_files();
        let own = list_sstables(store, self.id).await?;
        let mut foreign = BTreeMap::new();
        let homes: BTreeSet<_> = live.iter().map(|file| file.0.entry.name.home).filter(|home| *home != self.id).collect();
        for home in homes {
            foreign.append(&mut list_sstables(store, home).await?);
        }
        for file in live {
            match own.get(&file.0.entry.name).or_else(|| foreign.get(&file.0.entry.name)) {
                None => file.set_damage(Some(Damage::Missing)),
                Some(size) if *size != file.0.entry.size => file.set_damage(Some(Damage::Corrupt)),
                Some(_) => {}
            }
        }
        Ok(own)
    }
}
