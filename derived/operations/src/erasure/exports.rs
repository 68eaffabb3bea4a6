//! Erasure in exports: waits until they have delivered the deletes, and lists those that have not.

use super::receipt::Remainder;
use super::scope::Scope;
use cluster_client::Cluster;
use common::Result;
use protocol::catalog::{Catalog, RecordWrite};
use protocol::connectors::export::{ERASURE_DELIVERED, ERASURE_REQUESTED, erasure_token};
use protocol::connectors::{Connector, ConnectorKind, ConnectorState, ConnectorStatus};
use protocol::rpc::master::Command;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The purge then removes the history that a slower export needs, so that it takes a snapshot.
const MAX_WAIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

fn affected(catalog: &Catalog, scope: &Scope) -> Vec<Connector> {
    let is_affected = |table: &str| scope.derived.iter().any(|derived| derived.table.name == table);
    let exports = Connector::all(catalog).filter(|connector| connector.id.kind == ConnectorKind::Export && !connector.removed);
    exports.filter(|export| export.tables.iter().any(|link| is_affected(&link.table))).collect()
}

fn pending(cluster: &Cluster, scope: &Scope) -> Vec<ConnectorStatus> {
    let catalog = cluster.catalog();
    let mut exports = affected(&catalog, scope);
    exports.retain(|e| erasure_token(&catalog, &e.id, ERASURE_REQUESTED) != erasure_token(&catalog, &e.id, ERASURE_DELIVERED));
    exports.into_iter().map(|export| ConnectorStatus::of(&catalog, export, cluster.clock().now())).collect()
}

/// Asks the exports of recomputed tables to deliver, and waits for those that are running.
pub(super) async fn deliver(cluster: &Cluster, scope: &Scope) -> Result<()> {
    for export in affected(&cluster.catalog(), scope) {
        let request = RecordWrite::put(export.id.state_key(ERASURE_REQUESTED), &rand::random::<u64>())?;
        cluster.submit(Command::write_records(vec![request])).await?;
    }
    let (began, is_running) = (Instant::now(), |status: &ConnectorStatus| status.error.is_none() && status.state != ConnectorState::Paused);
    while began.elapsed() < MAX_WAIT && pending(cluster, scope).iter().any(is_running) {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// The Kafka topics that exports write. A tombstone hides a row, but its earlier messages stay until Kafka compacts them.
pub(super) fn topics(catalog: &Catalog, scope: &Scope) -> Vec<Remainder> {
    let remainder = |export: Connector| {
        let (address, topic) =
            (export.connection.address().ok().filter(|address| address.scheme == "kafka")?, &export.tables.first()?.remote);
        Some(Remainder {
            kind: "topic".into(),
            detail: format!("earlier messages and tombstones in {topic} at {address}, and row keys in _stele.{topic}"),
            until: "Kafka has compacted both topics: see their max.compaction.lag.ms and delete.retention.ms".into(),
            name: export.id.name.clone(),
        })
    };
    affected(catalog, scope).into_iter().filter_map(remainder).collect()
}

/// The exports whose targets may still have the erased rows.
pub(super) fn undelivered(cluster: &Cluster, scope: &Scope) -> Vec<Remainder> {
    let remainder = |status: ConnectorStatus| Remainder {
        kind: "export".into(),
        detail: format!("the rows in {}: the export is {}", status.url.unwrap_or_default(), status.state.name()),
        until: format!("it has caught up: see `stele export list {}`", status.id.name),
        name: status.id.name,
    };
    pending(cluster, scope).into_iter().map(remainder).collect()
}
