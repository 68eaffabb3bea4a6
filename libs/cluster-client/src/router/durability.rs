//! Durability levels of writes. The level `store` is a barrier after the write, on all tablets of its table.
//!
//! A tablet that has changed its owner in between needs no more than that: its new owner has read it from the object store.

use crate::Cluster;
use crate::call::Client;
use common::ids::{TableId, TabletId};
use common::{Error, Result};
use futures::{StreamExt, TryStreamExt, stream};

/// The tablets that are asked at once. Those of one server share a put.
const MAX_CONCURRENT_CALLS: usize = 256;
/// How often the barrier starts again after a split or a merge.
const MAX_ATTEMPTS: usize = 4;

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// Once the WAL of its tablet server has it.
    #[default]
    Wal,
    /// Once the object store has it, so that it survives the loss of all servers.
    Store,
}

impl Durability {
    /// The level of this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        match name {
            "wal" => Some(Self::Wal),
            "store" => Some(Self::Store),
            _ => None,
        }
    }
}

impl Cluster {
    /// Waits until all acknowledged writes of a table are in the object store.
    ///
    /// # Errors
    /// `Unavailable`, which does not invite a repetition of the write.
    pub async fn persist(&self, table: TableId) -> Result<()> {
        let tablets = || Vec::from_iter(self.catalog().tablets_of(table).iter().map(|tablet| tablet.id));
        let mut outcome = Ok(());
        for _ in 0..MAX_ATTEMPTS {
            let asked = tablets();
            let calls = stream::iter(asked.clone()).map(|tablet| self.persist_tablet(table, tablet));
            outcome = calls.buffer_unordered(MAX_CONCURRENT_CALLS).try_collect::<()>().await;
            if outcome.is_ok() || asked == tablets() {
                break;
            }
        }
        outcome.map_err(|e| Error::unavailable(format!("the write is applied, but may not be in the object store yet: {}", e.message)))
    }

    async fn persist_tablet(&self, table: TableId, tablet: TabletId) -> Result<()> {
        self.call(table, tablet, |mut client: Client, target| async move { client.persist(target).await }).await.map(drop)
    }
}
