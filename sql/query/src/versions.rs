//! Snapshot reads for a session: every scan of a table in one session reads the same version of that table.

use cluster_client::Cluster;
use common::Error;
use common::ids::TableId;
use common::schema::Table;
use common::time::Micros;
use common::version::VersionMap;
use parking_lot::Mutex;
use protocol::catalog::{Catalog, Tablet};
use protocol::connectors::captured;
use protocol::rpc::tablet::StatusResponse;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use tokio::sync::OnceCell;

/// The tablets of a table in key order, each with its row count and size.
pub(super) type TabletSizes = Arc<Vec<(Tablet, StatusResponse)>>;

/// The version of each table that a session reads: given, or taken at its first use and kept.
#[derive(Debug)]
pub(super) struct Versions {
    cluster: Arc<Cluster>,
    pins: HashMap<TableId, VersionMap>,
    /// The time of `FOR SYSTEM_TIME AS OF`.
    time: Option<Micros>,
    /// The catalog at the first use of any table. All tables of a source are read at its checkpoint in it.
    catalog: OnceLock<Arc<Catalog>>,
    /// A plain lock for finding the cell; taking the snapshot waits on the cell alone.
    taken: Mutex<HashMap<TableId, Arc<OnceCell<VersionMap>>>>,
    /// Locked like `taken`.
    sizes: Mutex<HashMap<TableId, Arc<OnceCell<Option<TabletSizes>>>>>,
}

impl Versions {
    pub(super) fn new(cluster: Arc<Cluster>, pins: HashMap<TableId, VersionMap>) -> Self {
        Self { cluster, pins, time: None, catalog: OnceLock::new(), taken: Mutex::default(), sizes: Mutex::default() }
    }

    /// The versions at an earlier time.
    pub(super) fn as_of(&self, time: Micros) -> Self {
        Self { time: Some(time), ..Self::new(self.cluster.clone(), HashMap::new()) }
    }

    pub(super) fn time(&self) -> Option<Micros> {
        self.time
    }

    pub(super) fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// The sizes of a table's tablets, fetched once a session. `None` if a tablet does not answer.
    pub(super) async fn sizes(&self, table: &Table) -> Option<TabletSizes> {
        let cell = self.sizes.lock().entry(table.id).or_default().clone();
        cell.get_or_init(|| async { self.cluster.status(table).await.ok().map(Arc::new) }).await.clone()
    }

    /// The versions that have been taken so far.
    pub(super) fn taken(&self) -> Vec<(TableId, VersionMap)> {
        self.taken.lock().iter().filter_map(|(table, cell)| Some((*table, cell.get()?.clone()))).collect()
    }

    pub(super) async fn of(&self, table: &Table) -> Result<VersionMap, Error> {
        if let Some(pin) = self.pins.get(&table.id) {
            return Ok(pin.clone());
        }
        let cell = self.taken.lock().entry(table.id).or_default().clone();
        if let Some(time) = self.time {
            return cell.get_or_try_init(|| self.cluster.version_at(table, time)).await.cloned();
        }
        if let Some(published) = captured::Versions::of(self.catalog.get_or_init(|| self.cluster.catalog()), &table.name).published {
            return Ok(cell.get_or_init(|| async { published }).await.clone());
        }
        cell.get_or_try_init(|| self.cluster.snapshot(table)).await.cloned()
    }
}
