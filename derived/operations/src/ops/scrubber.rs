//! Background scrubber: verifies each derived table once a day, and verifies and repairs a table as soon as a read finds corruption.

use super::verify::{Repair, verify};
use cluster_client::{Cluster, with_author};
use common::Result;
use common::ids::TableId;
use common::time::{DAY_MICROS, Micros};
use protocol::catalog::{Author, Definition};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// How often the scrubber checks which tables are due for their daily verification.
const SCHEDULE_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The minimum interval between verifications of a table after failed reads. Reads keep failing until the repair is done.
const MIN_REPAIR_INTERVAL: Duration = Duration::from_secs(60);
/// For a table with more rows than this, the scrubber verifies only the objects of one tablet per day.
const MAX_FULL_SCRUB_ROWS: u64 = 5_000_000;
const DAY: Duration = Duration::from_micros(DAY_MICROS.cast_unsigned());

/// Repairs the tables and indexes that reads at this gateway find damaged, until it is dropped.
pub async fn repair_suspects(cluster: Arc<Cluster>) {
    // Monotonic.
    let mut rest_until: HashMap<TableId, Duration> = HashMap::new();
    loop {
        let suspects = cluster.take_suspects().await;
        rest_until.retain(|_, until| *until > cluster.clock().monotonic());
        let indexes = cluster.catalog().tables.indexes().map(|index| index.id).filter(|id| suspects.contains(id)).collect();
        if let Err(e) = cluster.rebuild_indexes(indexes, false).await {
            tracing::warn!(error = %e, "a damaged index could not be replaced");
        }
        for definition in cluster.catalog().definitions.values().filter(|d| suspects.contains(&d.table)) {
            if !rest_until.contains_key(&definition.table) {
                log_failure(definition, repair(&cluster, definition, "a read has come upon damage").await);
                rest_until.entry(definition.table).or_insert(cluster.clock().monotonic() + MIN_REPAIR_INTERVAL);
            }
        }
    }
}

/// Verifies each table at its time of the day, one after the other, until it is dropped.
pub async fn verify_daily(cluster: Arc<Cluster>) {
    let mut last_check = cluster.clock().now();
    loop {
        tokio::time::sleep(SCHEDULE_CHECK_INTERVAL).await;
        let (catalog, now) = (cluster.catalog(), cluster.clock().now());
        for definition in catalog.definitions.values().filter(|d| is_due(d, last_check, now)) {
            log_failure(definition, daily(&cluster, definition, now).await);
        }
        last_check = now;
    }
}

/// Whether a table's time of the day lies in `(after, until]`, and it is a day old. Its id says that time, so no restart forgets it;
/// steps of the golden ratio spread neighbours over the day (Knuth, TAOCP 6.4).
fn is_due(definition: &Definition, after: Micros, until: Micros) -> bool {
    let time = (u128::from(definition.table.0.wrapping_mul(0x9E37_79B9_7F4A_7C15)) * DAY.as_micros()) >> u64::BITS;
    let days = |at: Micros| (at.0 - i64::try_from(time).unwrap_or_default()).div_euclid(DAY_MICROS);
    days(after) < days(until) && definition.applied_at.after(DAY) <= until
}

async fn daily(cluster: &Arc<Cluster>, definition: &Definition, now: Micros) -> Result<()> {
    let table = cluster.table(&definition.name)?;
    let tablets = cluster.status(&table).await?;
    if tablets.iter().map(|(_, status)| status.row_estimate).sum::<u64>() <= MAX_FULL_SCRUB_ROWS {
        return repair(cluster, definition, "the daily verification has found it unsound").await;
    }
    let turn = usize::try_from(now.0 / DAY_MICROS).unwrap_or_default() % tablets.len();
    cluster.survey(&tablets[turn].0).await.inspect_err(|e| cluster.suspect(&table, e))
}

async fn repair(cluster: &Arc<Cluster>, definition: &Definition, why: &str) -> Result<()> {
    let author = Author { who: "stele".into(), why: why.into(), ..Author::default() };
    let found = with_author(author, verify(cluster, definition, Repair::Yes)).await?;
    if let Some(error) = found.error {
        tracing::error!(table = %found.table, error, lost = %found.lost, repair = found.repair, "a derived table is {}", found.state);
    }
    Ok(())
}

fn log_failure(definition: &Definition, verified: Result<()>) {
    if let Err(e) = verified {
        tracing::warn!(table = %definition.name, error = %e, "a derived table could not be verified, or not repaired");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_table_is_due_once_a_day_and_few_at_a_time() {
        let definition = |id| {
            let text = String::new;
            Definition { name: text(), table: TableId(id), document: text(), fingerprint: text(), paused: false, applied_at: Micros(0) }
        };
        let hour = |n: i64| Micros(n * DAY_MICROS / 24);
        let due = |n: i64| (1..=240).filter(|id| is_due(&definition(*id), hour(n), hour(n + 1))).count();
        assert_eq!((0..23).map(due).sum::<usize>(), 0, "they are new");
        assert_eq!((24..48).map(due).sum::<usize>(), 240);
        assert!((24..48).all(|n| due(n) <= 12));
    }
}
