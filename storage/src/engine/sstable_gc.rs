//! SSTable garbage collection: deletes SSTables that their tablet's manifest no longer references and that no reader holds.
//!
//! An engine deletes only the SSTables of its own tablets, and only after all object pins on them are released.

use crate::format::{SstableName, names};
use crate::pins::ObjectPins;
use crate::shared::Retired;
use common::ids::{Epoch, TabletId};
use common::objects::Referrer;
use common::store::{SharedStore, delete_objects};
use common::{ErrorKind, Result};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Time between checks whether obsolete SSTables are still pinned.
const PIN_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The obsolete SSTables of each tablet and epoch.
type ObsoleteSstables = BTreeMap<(TabletId, Epoch), Vec<SstableName>>;

/// Runs until the engine stops. Pinned SSTables are checked again later. The scrubber finds those that remain at shutdown.
pub(super) async fn run(store: SharedStore, pins: Arc<dyn ObjectPins>, mut retired: mpsc::UnboundedReceiver<Retired>) {
    let mut dead = ObsoleteSstables::new();
    loop {
        let next = if dead.is_empty() {
            retired.recv().await
        } else {
            match tokio::time::timeout(PIN_CHECK_INTERVAL, retired.recv()).await {
                Ok(next) => next,
                Err(_) => {
                    delete_all(&store, pins.as_ref(), &mut dead).await;
                    continue;
                }
            }
        };
        let Some(first) = next else { return };
        let mut add = |Retired { name, tablet, epoch }| dead.entry((tablet, epoch)).or_default().push(name);
        add(first);
        while let Ok(more) = retired.try_recv() {
            add(more);
        }
        delete_all(&store, pins.as_ref(), &mut dead).await;
    }
}

async fn delete_all(store: &SharedStore, pins: &dyn ObjectPins, dead: &mut ObsoleteSstables) {
    for ((tablet, epoch), mut objects) in std::mem::take(dead) {
        // Each erasure queues the pinned ones again.
        objects.sort_unstable();
        objects.dedup();
        let left = match give_up(store, pins, (tablet, epoch), &objects).await {
            Ok(left) => left,
            // The next owner, or the tablet's end, decides.
            Err(e) if e.kind == ErrorKind::Fenced => continue,
            Err(e) => {
                tracing::warn!(tablet = %tablet, error = %e, "failed to delete obsolete SSTables; keeping them for now");
                objects
            }
        };
        if !left.is_empty() {
            dead.insert((tablet, epoch), left);
        }
    }
}

/// Releases what belongs to others, deletes what is free; returns what is not.
async fn give_up(
    store: &SharedStore,
    pins: &dyn ObjectPins,
    (tablet, epoch): (TabletId, Epoch),
    objects: &[SstableName],
) -> Result<Vec<SstableName>> {
    let (own, others): (Vec<_>, Vec<_>) = objects.iter().partition(|name| name.home == tablet);
    if !others.is_empty() {
        pins.release(&Referrer::Tablet(tablet), &others).await?;
    }
    if own.is_empty() {
        return Ok(own);
    }
    let free = pins.deletable(tablet, epoch, &own).await?;
    let mut left: Vec<_> = own.into_iter().filter(|name| !free.contains(name)).collect();
    if let Err(e) = delete_objects(store, &Vec::from_iter(free.iter().map(names::sstable))).await {
        tracing::warn!(error = %e, "failed to delete an obsolete SSTable; will retry");
        left.extend(free);
    }
    Ok(left)
}
