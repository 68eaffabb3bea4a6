//! Requests that tables reach a time. They are records of the catalog, so that they reach the runner of each table.

use cluster_client::Cluster;
use common::Result;
use common::ids::TableId;
use common::time::Micros;
use protocol::catalog::RecordWrite;
use protocol::catalog::table_state::{REQUEST_PREFIX, request_key};
use protocol::rpc::master::Command;
use std::collections::HashSet;

/// The most records of one command.
const MAX_WRITES: usize = 64;

/// Asks for runs at `time` or later, and removes the requests of dropped tables.
///
/// A concurrent call can replace the time by an earlier one, so callers repeat this while they wait.
///
/// # Errors
/// `Unavailable` and the like.
pub async fn request(cluster: &Cluster, tables: &[TableId], time: Micros) -> Result<()> {
    let catalog = cluster.catalog();
    let is_needed = |key: &String| catalog.record(key).and_then(|record| record.parse().ok()) < Some(time);
    let mut writes =
        tables.iter().copied().map(request_key).filter(is_needed).map(|key| RecordWrite::put(key, &time)).collect::<Result<Vec<_>>>()?;
    if writes.is_empty() {
        return Ok(());
    }
    let live: HashSet<String> = catalog.definitions.values().map(|definition| request_key(definition.table)).collect();
    writes.extend(
        catalog.records_under(REQUEST_PREFIX).filter(|record| !live.contains(&record.key)).map(|record| RecordWrite::delete(&record.key)),
    );
    writes.truncate(MAX_WRITES);
    cluster.submit(Command::write_records(writes)).await.map(drop)
}
