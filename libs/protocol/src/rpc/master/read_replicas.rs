//! The part of heartbeats about read replicas.

use common::ids::{Epoch, TableId, TabletId};
use common::key::KeyRange;
use common::schema::Table;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// All read replicas that one server should hold.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ReplicaOrders {
    /// The replicas.
    pub replicas: Vec<DesiredReplica>,
    /// Their tables.
    pub tables: Vec<Arc<Table>>,
}

/// One read replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredReplica {
    /// The tablet.
    pub tablet: TabletId,
    /// Its table.
    pub table: TableId,
    /// Its rows.
    pub range: KeyRange,
    /// Changes when a restore or a lost WAL takes writes back. The replica then starts again.
    pub history: u64,
    /// The RPC address and the epoch of the owner, while the tablet is open on another server.
    pub owner: Option<(String, Epoch)>,
}
