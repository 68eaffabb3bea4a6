//! The end of a tablet, and looking for objects that nobody names.

use super::{NO_WAL, Procedures, Referrer};
use crate::format::{Manifest, NO_SEGMENT, SstableName, names};
use crate::manifest::ManifestStore;
use crate::wal::saved_requests;
use common::ids::{Epoch, TabletId};
use common::store::{SharedStore, delete_objects, failed};
use common::{Error, Result};
use futures::TryStreamExt;
use std::collections::{BTreeMap, BTreeSet};

/// SSTables per pin query to the master.
const PIN_CHECK_BATCH_SIZE: usize = 256;

impl Procedures {
    /// Ends a tablet that has been dropped, split or merged: its manifest names nothing any more, and what nobody else
    /// holds of its SSTables is deleted. Returns how many are still held; call it again until there are none. The tablet
    /// must have been closed, and `epoch` be higher than its last owner's.
    ///
    /// # Errors
    /// `Fenced` if it has a newer owner, `Unavailable`: it can be repeated.
    pub async fn end_tablet(&self, tablet: TabletId, epoch: Epoch) -> Result<usize> {
        let Some((number, found)) = ManifestStore::newest(self.store.clone(), tablet).await? else {
            // It was never born, but SSTables may have been copied for it.
            self.pins.narrow(&Referrer::Tablet(tablet), &[]).await?;
            let there = self.objects(tablet).await?;
            return self.delete_unheld(tablet, epoch, there).await;
        };
        if found.epoch > epoch {
            return Err(Error::fenced(format!("tablet {tablet}: epoch {epoch} is not above {}", found.epoch)));
        }
        if found.named().next().is_some() || found.epoch < epoch || found.log != NO_WAL {
            let empty = Manifest { epoch, sstables: Vec::new(), staged: Vec::new(), change_log: None, ..found };
            // Pins can keep this manifest for years. A WAL that it named would stay as long, with the rows of other tables.
            let empty = Manifest { log: NO_WAL, log_from: NO_SEGMENT, requests_from: Vec::new(), ..empty };
            ManifestStore::take(self.store.clone(), number, empty).await?;
        }
        self.pins.narrow(&Referrer::Tablet(tablet), &[]).await?;
        let there = self.objects(tablet).await?;
        let held = self.delete_unheld(tablet, epoch, there).await?;
        if held == 0 {
            saved_requests::remove_all(&self.store, tablet).await?;
            delete_objects(&self.store, &[names::scrub_record(tablet)]).await?;
            ManifestStore::remove(self.store.clone(), tablet).await?;
        }
        Ok(held)
    }

    /// The SSTables in a tablet's folder that are neither in its manifest nor pinned.
    pub(crate) async fn unreferenced(&self, tablet: TabletId) -> Result<Vec<SstableName>> {
        let mut there = self.objects(tablet).await?;
        let manifest = self.manifest(tablet).await?;
        let named: BTreeSet<_> = manifest.named().collect();
        there.retain(|name| !named.contains(name));
        let mut free = Vec::new();
        for batch in there.chunks(PIN_CHECK_BATCH_SIZE) {
            free.extend(self.pins.deletable(tablet, manifest.epoch, batch).await?);
        }
        Ok(free)
    }

    /// The SSTables in a tablet's folder.
    async fn objects(&self, tablet: TabletId) -> Result<Vec<SstableName>> {
        Ok(list_sstables(&self.store, tablet).await?.into_keys().collect())
    }

    /// Deletes those that nobody holds; how many are held.
    async fn delete_unheld(&self, home: TabletId, epoch: Epoch, objects: Vec<SstableName>) -> Result<usize> {
        let mut held = 0;
        for batch in objects.chunks(PIN_CHECK_BATCH_SIZE) {
            let free = self.pins.deletable(home, epoch, batch).await?;
            held += batch.len() - free.len();
            delete_objects(&self.store, &Vec::from_iter(free.iter().map(names::sstable))).await?;
        }
        Ok(held)
    }
}

/// The SSTables in a tablet's folder, with their sizes.
pub(crate) async fn list_sstables(store: &SharedStore, home: TabletId) -> Result<BTreeMap<SstableName, u64>> {
    let folder = names::sstables_prefix(home);
    let listed: Vec<_> = store.list(Some(&folder)).try_collect().await.map_err(|e| failed("list", &folder, &e))?;
    Ok(listed.iter().filter_map(|o| Some((names::parse_sstable(home, o.location.filename()?)?, o.size))).collect())
}
