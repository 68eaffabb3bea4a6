//! The stored snapshot of the state machine, and two ordering rules that openraft does not enforce.
//!
//! 1. The stored snapshot never moves backwards. A build runs concurrently with an install and may finish after it.
//! 2. The log is purged only up to a durable snapshot. openraft purges without waiting for an install, so a crash in between would
//!    leave a gap between the snapshot and the log.

use super::disk::{self, Disk};
use common::{Error, Result};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::watch;

/// Writes snapshots. Clones share the state.
#[derive(Clone, Debug)]
pub(super) struct SnapshotStore {
    disk: Disk,
    /// Held from the comparison with the stored index until the write is done; never across an await.
    writing: Arc<Mutex<()>>,
    /// The last log index in the stored snapshot, or the reason why an install failed.
    durable: watch::Sender<Result<u64>>,
}

/// Follows the index of the stored snapshot.
#[derive(Clone, Debug)]
pub(super) struct DurableIndex(watch::Receiver<Result<u64>>);

impl SnapshotStore {
    /// `index` is that of the snapshot on `disk`, 0 without one.
    pub(super) fn new(disk: Disk, index: u64) -> Self {
        Self { disk, writing: Arc::default(), durable: watch::Sender::new(Ok(index)) }
    }

    /// Whether a write may keep its thread waiting.
    pub(super) fn waits(&self) -> bool {
        self.disk.waits()
    }

    pub(super) fn load(&self) -> Result<Option<Vec<u8>>> {
        self.disk.get(disk::SNAPSHOT)
    }

    /// Stores the snapshot that ends at `index`, unless a newer one is stored.
    pub(super) fn save(&self, index: u64, bytes: &[u8]) -> Result<()> {
        let _writing = self.writing.lock();
        let stored = self.durable.borrow().clone()?;
        if index >= stored {
            self.disk.put(&[(disk::SNAPSHOT, bytes)])?;
            self.durable.send_modify(|durable| *durable = Ok(index));
        }
        Ok(())
    }

    /// Fails the purge that waits for an install.
    pub(super) fn fail(&self, error: &Error) {
        let _writing = self.writing.lock();
        self.durable.send_modify(|durable| *durable = Err(error.clone()));
    }

    pub(super) fn durable_index(&self) -> DurableIndex {
        DurableIndex(self.durable.subscribe())
    }
}

impl DurableIndex {
    /// Returns once a snapshot that includes `index` is on disk.
    pub(super) async fn reached(&mut self, index: u64) -> Result<()> {
        let durable = self.0.wait_for(|durable| !matches!(durable, Ok(stored) if *stored < index)).await;
        durable.map_err(|_| Error::unavailable("the state machine has stopped"))?.clone().map(drop)
    }
}
