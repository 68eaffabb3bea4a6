//! SSTable garbage collection: deletes SSTables that their tablet's manifest no longer references and that no reader holds.
//!
//! An engine deletes only the SSTables of its own tablets, and only after all object pins on them are released.

use crate::format::{SstableName, names};
use crate::metrics::Metrics;
use crate::pins::ObjectPins;
use crate::shared::Retired;
use common::ids::{Epoch, TabletId};
use common::objects::Referrer;
use common::store::{SharedStore, delete_objects};
use common::time::Timing;
use common::{ErrorKind, Result};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Obsolete SSTables with their sizes.
type Sstables = BTreeMap<SstableName, u64>;

/// The garbage collector of one engine.
pub(super) struct Collector {
    pub(super) store: SharedStore,
    pub(super) pins: Arc<dyn ObjectPins>,
    pub(super) metrics: Arc<Metrics>,
}

impl Collector {
    /// Runs until the engine stops. Pinned SSTables are checked again later. Those that remain are orphans for the tablet's next owner.
    pub(super) async fn run(self, mut retired: mpsc::UnboundedReceiver<Retired>) {
        let mut dead: BTreeMap<(TabletId, Epoch), Sstables> = BTreeMap::new();
        loop {
            let next = if dead.is_empty() {
                retired.recv().await
            } else {
                match tokio::time::timeout(Timing::current().gc_interval, retired.recv()).await {
                    Ok(next) => next,
                    Err(_) => {
                        self.delete_all(&mut dead).await;
                        continue;
                    }
                }
            };
            let Some(first) = next else { return };
            let mut add = |Retired { name, tablet, epoch, bytes }| dead.entry((tablet, epoch)).or_default().insert(name, bytes);
            add(first);
            while let Ok(more) = retired.try_recv() {
                add(more);
            }
            self.delete_all(&mut dead).await;
        }
    }

    async fn delete_all(&self, dead: &mut BTreeMap<(TabletId, Epoch), Sstables>) {
        let (mut pinned, mut orphaned) = (0, 0);
        for ((tablet, epoch), mut objects) in std::mem::take(dead) {
            match self.give_up(tablet, epoch, &mut objects).await {
                Ok(()) => pinned += objects.values().sum::<u64>(),
                // The next owner, or the tablet's end, decides.
                Err(e) if e.kind == ErrorKind::Fenced => continue,
                Err(e) => {
                    tracing::warn!(tablet = %tablet, error = %e, "failed to delete obsolete SSTables; keeping them for now");
                    orphaned += objects.values().sum::<u64>();
                }
            }
            if !objects.is_empty() {
                dead.insert((tablet, epoch), objects);
            }
        }
        self.metrics.pinned_bytes.set(pinned);
        self.metrics.orphaned_bytes.set(orphaned);
    }

    /// Releases the SSTables of other tablets, and deletes the tablet's own that are not pinned. Removes both from `objects`.
    async fn give_up(&self, tablet: TabletId, epoch: Epoch, objects: &mut Sstables) -> Result<()> {
        let (own, others): (Vec<SstableName>, Vec<SstableName>) = objects.keys().copied().partition(|name| name.home == tablet);
        if !others.is_empty() {
            self.pins.release(&Referrer::Tablet(tablet), &others).await?;
            objects.retain(|name, _| name.home == tablet);
        }
        if own.is_empty() {
            return Ok(());
        }
        let free = self.pins.deletable(tablet, epoch, &own).await?;
        delete_objects(&self.store, &Vec::from_iter(free.iter().map(names::sstable))).await?;
        self.metrics.sstable_bytes_deleted.add(free.iter().filter_map(|name| objects.remove(name)).sum());
        Ok(())
    }
}
