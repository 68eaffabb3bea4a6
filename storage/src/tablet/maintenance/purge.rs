//! Tablet purge: removes deleted rows, their tombstones and their keys from SSTables and manifests.

use crate::format::{SstableName, names};
use crate::procedures::Procedures;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::sstable_handle::Sst;
use common::ids::Seq;
use common::register::RETAINED_VERSIONS;
use common::{Error, Result};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How often a sweep looks for SSTables that the garbage collector has yet to delete. That checks pins every 30 s.
const SWEEP_ATTEMPTS: usize = 20;
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);

impl Inner {
    pub(crate) async fn purge(&self, horizon: Seq) -> Result<()> {
        self.flush().await?;
        if self.manifest.lock().await.current().flushed < horizon {
            return Err(Error::unavailable(format!("tablet {} has not reached seq {horizon} yet", self.id)));
        }
        self.purge_change_log(horizon).await?;
        self.snapshots.expire_below(horizon);
        self.age_horizon.release(self.shared.removal_time());
        self.history.lock().samples.forget_below(horizon);
        self.history.lock().samples.forget_bounds();
        let old = self.give_up_bases().await;
        self.compact_together().await?;
        // Manifests have the first and last key of each SSTable. Fencing needs the newest versions, so they are displaced first.
        for _ in 0..=RETAINED_VERSIONS {
            self.put_manifest(None, |_| {}, |_| {}).await?;
        }
        let trim = self.manifest.lock().await.trim();
        trim.await?;
        while self.is_still_read(&old) {
            self.check_serving()?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns all SSTables that there were. A later base has only rows that are visible after the horizon.
    async fn give_up_bases(&self) -> Vec<Weak<Sst>> {
        let _alone = self.compacting.write().await;
        let state = self.state();
        self.drop_bases();
        state.sstables.iter().chain(state.bases.iter().flat_map(|base| &base.sstables)).map(|sstable| Arc::downgrade(&sstable.0)).collect()
    }

    /// Whether a read still holds one of these SSTables that the tablet has replaced.
    fn is_still_read(&self, old: &[Weak<Sst>]) -> bool {
        let state = self.state();
        old.iter().filter_map(Weak::upgrade).any(|held| !state.sstables.iter().any(|live| Arc::ptr_eq(&live.0, &held)))
    }

    fn procedures(&self) -> Procedures {
        Procedures::new(self.shared.config.store.clone(), self.shared.config.pins.clone())
    }

    pub(crate) async fn sweep(&self) -> Result<Vec<String>> {
        let procedures = self.procedures();
        self.collect_orphans().await?;
        // An unreferenced SSTable of this epoch may be about to enter the manifest, so only the garbage collector deletes it.
        let newest = (self.epoch, self.next_sstable.load(Ordering::Acquire));
        let mut left: Vec<SstableName> = procedures.unreferenced(self.id).await?;
        let bases: Vec<_> = self.state().bases.iter().flat_map(|base| &base.sstables).map(|sstable| sstable.0.entry.name).collect();
        left.retain(|name| (name.epoch, name.number) < newest && !bases.contains(name));
        for _ in 0..SWEEP_ATTEMPTS {
            if left.is_empty() {
                break;
            }
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let still = procedures.unreferenced(self.id).await?;
            left.retain(|name| still.contains(name));
        }
        Ok(left.iter().map(|name| names::sstable(name).to_string()).collect())
    }
}
