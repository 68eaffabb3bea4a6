//! Metric metadata, as one replicated record for each table and metric family.
//!
//! Senders repeat their metadata, so storing it is best effort and never fails a write of samples. A record does not hold the
//! metric's name. Readers find it through the series that they may see.

use cluster_client::Cluster;
use common::Result;
use common::ids::TableId;
use common::schema::Table;
use common::time::Micros;
use foldhash::HashSet;
use parking_lot::Mutex;
use protocol::catalog::series_records::{self, SeriesRecord};
use protocol::catalog::{Catalog, RecordWrite};
use protocol::rpc::master::Command;
use serde::{Deserialize, Serialize};
use series_wire::{Metadata, MetadataList};
use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::Instant;

/// Every gateway holds all records in memory.
const MAX_FAMILIES_PER_TABLE: usize = 10_000;
const MAX_RECORDS: usize = 50_000;
/// Different programs may describe one metric differently.
const MAX_VARIANTS: usize = 3;
/// At a limit, only a record of this age gives way, so that senders cannot cause constant writes.
const REPLACEABLE_AGE: Duration = Duration::from_secs(24 * 3600);
const WRITES_PER_COMMAND: usize = 500;
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// An entry is compared with the catalog once in this time.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const MAX_CHECKED: usize = 1 << 18;

/// The start of the current interval, and the hashes of its entries.
static CHECKED: LazyLock<Mutex<(Instant, HashSet<u64>)>> = LazyLock::new(|| Mutex::new((Instant::now(), HashSet::default())));

/// One description of a metric, as the query API shows it.
#[derive(PartialEq, Serialize, Deserialize)]
pub struct Description {
    #[serde(rename = "type")]
    kind: String,
    help: String,
    unit: String,
}

/// The descriptions of a metric family, the newest first.
pub fn find(catalog: &Catalog, table: TableId, family: &str) -> Vec<Description> {
    catalog.record(&SeriesRecord::Metadata.key(table, family)).and_then(|record| record.parse().ok()).unwrap_or_default()
}

/// Stores the entries that are new.
pub async fn store(cluster: &Cluster, table: &Table, list: &MetadataList) {
    let entries = if list.is_empty() { Vec::new() } else { unchecked(table.id, list) };
    if entries.is_empty() {
        return;
    }
    let outcome = tokio::time::timeout(STORE_TIMEOUT, Box::pin(write(cluster, table, &entries))).await;
    if let Err(error) = outcome.unwrap_or_else(|_| Err(common::Error::deadline("the masters did not answer"))) {
        tracing::warn!(table = %table.name, %error, "failed to store metric metadata; will retry when it is sent again");
    }
}

fn unchecked(table: TableId, list: &MetadataList) -> Vec<Metadata<'_>> {
    let (since, hashes) = &mut *CHECKED.lock();
    if since.elapsed() >= CHECK_INTERVAL || hashes.len() >= MAX_CHECKED {
        *since = Instant::now();
        hashes.clear();
    }
    list.iter().filter(|entry| hashes.insert(hashes.hasher().hash_one((table, entry)))).collect()
}

async fn write(cluster: &Cluster, table: &Table, entries: &[Metadata<'_>]) -> Result<()> {
    let writes = plan(&cluster.catalog(), table, entries, cluster.clock().now().before(REPLACEABLE_AGE))?;
    for writes in writes.chunks(WRITES_PER_COMMAND) {
        cluster.submit(Command::WriteRecords { writes: writes.to_vec(), with: None, note: None }).await?;
    }
    Ok(())
}

/// The writes that add `entries` within the limits. Records that were written before `old` may be replaced.
fn plan(catalog: &Catalog, table: &Table, entries: &[Metadata<'_>], old: Micros) -> Result<Vec<RecordWrite>> {
    let prefix = SeriesRecord::Metadata.prefix(table.id);
    // The metric names of such a table are personal data, and help texts may repeat them.
    if table.spec.subject.is_some() {
        return Ok(catalog.records_under(&prefix).map(|record| RecordWrite::delete(&record.key)).collect());
    }
    let changed = changed_records(catalog, table.id, entries, old);
    if changed.is_empty() {
        return Ok(Vec::new());
    }
    let mut writes: Vec<_> = series_records::orphans(catalog).collect();
    let in_cluster = catalog.records_under(series_records::PREFIX).count() - writes.len();
    let mut room =
        MAX_FAMILIES_PER_TABLE.saturating_sub(catalog.records_under(&prefix).count()).min(MAX_RECORDS.saturating_sub(in_cluster));
    let mut replaceable = catalog.records_under(&prefix).filter(|record| record.written_at < old && !changed.contains_key(&record.key));
    for (key, variants) in &changed {
        if catalog.record(key).is_none() {
            if room == 0 {
                let Some(victim) = replaceable.next() else { continue };
                writes.push(RecordWrite::delete(&victim.key));
            }
            room = room.saturating_sub(1);
        }
        writes.push(RecordWrite::put(key, variants)?);
    }
    Ok(writes)
}

fn changed_records(catalog: &Catalog, table: TableId, entries: &[Metadata<'_>], old: Micros) -> BTreeMap<String, Vec<Description>> {
    let mut changed = BTreeMap::new();
    for entry in entries {
        let (key, stored) = (SeriesRecord::Metadata.key(table, entry.name), find(catalog, table, entry.name));
        let new = Description { kind: entry.kind.into(), help: entry.help.into(), unit: entry.unit.into() };
        if !stored.contains(&new) && (stored.len() < MAX_VARIANTS || catalog.record(&key).is_some_and(|record| record.written_at < old)) {
            let variants = changed.entry(key).or_insert(stored);
            variants.insert(0, new);
            variants.truncate(MAX_VARIANTS);
        }
    }
    changed
}
