//! Changes of a table's spec by a connector, with optimistic concurrency. Unlike `ChangeTable`, they cannot undo a concurrent apply.

use cluster_client::Cluster;
use common::ErrorKind;
use common::schema::TableSpec;
use connector_api::Result;
use protocol::rpc::master::Command;
use std::time::Duration;

/// How long a refused change waits for the catalog to show other definitions.
const POLLS: usize = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Submits a spec that was derived from the definitions of version `base`.
///
/// Returns false if another change came first. The catalog then has that change, and the caller derives its spec again.
pub(crate) async fn redeclare(cluster: &Cluster, spec: TableSpec, base: u64) -> Result<bool> {
    let command =
        Command::ApplyDefinitions { sources: vec![spec], put: Vec::new(), remove: Vec::new(), base: Some(base), seeds: String::new() };
    let Err(error) = cluster.submit(command).await else { return Ok(true) };
    if error.kind == ErrorKind::FailedPrecondition {
        for _ in 0..POLLS {
            if cluster.catalog().definitions_version != base {
                return Ok(false);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Err(error.into())
}
