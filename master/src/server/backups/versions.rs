//! The versions of raw tables for cuts and restore points. They have every acknowledged write, and all of each commit or none of it.

use crate::server::node::Node;
use crate::state::{ClusterState, catalog};
use cluster_client::Cluster;
use common::Result;
use common::ids::TableId;
use common::schema::TableKind;
use common::version::VersionMap;
use protocol::runtime::RuntimeEnv;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a poll waits for one table.
const TABLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A client that routes by the present state.
pub(super) fn client(node: &Node) -> Arc<Cluster> {
    let connect = || Cluster::shown(&RuntimeEnv { net: node.clients.net().clone(), ..RuntimeEnv::machine(node.clock.clone()) });
    let (cluster, feed) = node.backups.client.get_or_init(connect);
    feed.show(catalog(&node.state().state));
    cluster.clone()
}

/// Polls the raw tables of `state` that are not dropped, and whose tablets are all open.
pub(super) async fn poll(cluster: &Cluster, state: &ClusterState) -> BTreeMap<TableId, Result<VersionMap>> {
    let closed = BTreeSet::from_iter(state.tablets.values().filter(|tablet| !tablet.open).map(|tablet| tablet.table));
    let tables: Vec<_> =
        state.tables.values().filter(|t| t.kind == TableKind::Raw && t.is_listed() && !closed.contains(&t.id)).cloned().collect();
    let found = cluster.snapshots(&tables, Some(TABLE_TIMEOUT)).await;
    found.into_iter().map(|(table, snapshot)| (table, snapshot.map(|snapshot| snapshot.version))).collect()
}
