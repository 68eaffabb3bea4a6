//! Snapshot reads for a session: every scan of a table in one session reads the same version of that table.

use cluster_client::Cluster;
use common::Error;
use common::ids::TableId;
use common::schema::Table;
use common::version::VersionMap;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// The version of each table that a session reads: given, or taken at its first use and kept.
#[derive(Debug)]
pub(super) struct Versions {
    cluster: Arc<Cluster>,
    pins: HashMap<TableId, VersionMap>,
    /// A plain lock for finding the cell; taking the snapshot waits on the cell alone.
    taken: Mutex<HashMap<TableId, Arc<OnceCell<VersionMap>>>>,
}

impl Versions {
    pub(super) fn new(cluster: Arc<Cluster>, pins: HashMap<TableId, VersionMap>) -> Self {
        Self { cluster, pins, taken: Mutex::default() }
    }

    pub(super) fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    pub(super) async fn of(&self, table: &Table) -> Result<VersionMap, Error> {
        if let Some(pin) = self.pins.get(&table.id) {
            return Ok(pin.clone());
        }
        let cell = self.taken.lock().entry(table.id).or_default().clone();
        cell.get_or_try_init(|| self.cluster.snapshot(table)).await.cloned()
    }
}
