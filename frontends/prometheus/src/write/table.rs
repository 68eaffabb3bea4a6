//! Finds the table of a write.

use crate::target::DEFAULT_TABLE;
use cluster_client::Cluster;
use common::schema::{MetricsSpec, Table, TableSpec};
use common::{Error, ErrorKind, Result};
use gateway::frontend::{admin_action, principal, writable_table};
use protocol::catalog::Author;
use protocol::rpc::master::Command;
use std::net::IpAddr;
use std::sync::Arc;

/// Checks the request's write right and the table's quota. That right is enough to create the default table, whose spec is fixed.
pub async fn for_request(cluster: &Cluster, name: &str, peer: Option<IpAddr>) -> Result<Arc<Table>> {
    complete(cluster, name, peer, writable_table(cluster, name).await).await
}

/// Checks no rights.
pub async fn for_server(cluster: &Cluster, name: &str) -> Result<Arc<Table>> {
    complete(cluster, name, None, cluster.find_writable(name).await).await
}

async fn complete(cluster: &Cluster, name: &str, peer: Option<IpAddr>, found: Result<Arc<Table>>) -> Result<Arc<Table>> {
    let table = match found {
        Err(e) if e.kind == ErrorKind::NotFound && name == DEFAULT_TABLE => {
            Box::pin(admin_action("timeseries/create-table", name, peer, create_default(cluster))).await?
        }
        // A gateway that is not ready may have an outdated catalog.
        Err(e) if e.kind == ErrorKind::NotFound => return cluster.check_masters().and(Err(e)),
        // A derived or system table. A retry cannot help.
        Err(e) if e.kind == ErrorKind::FailedPrecondition => return Err(Error::invalid(e.message)),
        found => found?,
    };
    if !table.is_metrics() {
        return Err(Error::invalid(format!("table '{name}' is not a metrics table: select one that was created with `metrics: {{}}`")));
    }
    Ok(table)
}

async fn create_default(cluster: &Cluster) -> Result<Arc<Table>> {
    let author = Author { who: principal().map(|principal| principal.name.clone()).unwrap_or_default(), ..Author::default() };
    let command = Command::CreateTable { spec: TableSpec::of_metrics(DEFAULT_TABLE, MetricsSpec::default()) };
    let created = match cluster_client::with_author(author, cluster.submit(command)).await {
        Err(e) if e.kind != ErrorKind::AlreadyExists => Err(e),
        _ => cluster.find_writable(DEFAULT_TABLE).await,
    };
    created.map_err(|e| Error::unavailable(format!("cannot create the table '{DEFAULT_TABLE}': {e}")))
}
