//! Cost estimates for a change plan: the current row count and the input bytes of each table that the plan builds.

use cluster_client::Cluster;
use common::Result;
use common::ids::TableId;
use common::version::RangeSet;
use derived::deploy::plan::{Change, Entry};
use protocol::catalog::Catalog;
use protocol::rpc::master::{Command, Reply};
use runner::table::snapshot::TargetSnapshot;
use std::collections::{HashMap, hash_map};
use std::sync::Arc;

/// The page size for listing tablets.
const TABLETS_PER_PAGE: u32 = 1_000;

/// Fills in rows and bytes of definitions that are computed anew. Bytes are those of all that they read, as it lies in the store:
/// windows may take less.
///
/// # Errors
/// `Unavailable` and the like.
pub async fn estimate(cluster: &Arc<Cluster>, entries: &mut [Entry]) -> Result<()> {
    let catalog = cluster.catalog();
    let mut bytes: HashMap<TableId, u64> = HashMap::new();
    let is_built = |e: &&mut Entry| matches!(e.change, Change::Added | Change::Breaking | Change::Additive | Change::Changed);
    for entry in entries.iter_mut().filter(is_built).filter(|entry| !entry.view) {
        entry.rows = rows(cluster, &catalog, entry.renamed_from.as_ref().unwrap_or(&entry.name)).await?;
        for input in entry.inputs.iter().filter_map(|name| catalog.table(name)) {
            entry.bytes += match bytes.entry(input.id) {
                hash_map::Entry::Occupied(known) => *known.get(),
                hash_map::Entry::Vacant(new) => *new.insert(stored(cluster, input.id).await?),
            };
        }
    }
    Ok(())
}

/// Rows (merge: parts) of a table, as its window records say.
async fn rows(cluster: &Arc<Cluster>, catalog: &Catalog, name: &str) -> Result<u64> {
    let Some(table) = catalog.table(name) else { return Ok(0) };
    let version = catalog.published(table.id).map(|p| p.version).unwrap_or_default();
    let records = TargetSnapshot { cluster, table, version }.records(&RangeSet::all()).await?;
    Ok(records.iter().map(|r| r.rows).sum())
}

/// Bytes of a table's tablets.
async fn stored(cluster: &Arc<Cluster>, table: TableId) -> Result<u64> {
    let (mut bytes, mut after) = (0, None);
    loop {
        let Reply::Tablets { tablets, more } =
            cluster.submit(Command::ListTablets { table: Some(table), after, limit: TABLETS_PER_PAGE }).await?
        else {
            return Ok(bytes);
        };
        bytes += tablets.iter().map(|t| t.bytes).sum::<u64>();
        match tablets.last().filter(|_| more) {
            Some(last) => after = Some((last.name.clone(), last.range.start.clone())),
            None => return Ok(bytes),
        }
    }
}
