//! Missed erasures: a gateway that was cut off from the masters has the tables checked again when it returns.
//!
//! Tablets refuse its rows meanwhile, so this is a second line of defence.

use super::receipt::{self, Erasure};
use cluster_client::Cluster;
use common::Result;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use protocol::catalog::erasure::{DONE, LEDGER_KEY, UNCHECKED, progress};
use protocol::catalog::{Catalog, RecordWrite};
use protocol::rpc::master::Command;
use std::time::Duration;

/// The pause before each request, in which writes that were checked against the old ledger can end.
const DELAY: Duration = Duration::from_secs(2);
/// Tables in one command.
const MAX_TABLES: usize = 100;

/// Follows the catalog until it is dropped.
pub(super) async fn watch(cluster: &Cluster) {
    let mut known = cluster.catalog();
    loop {
        let current = cluster.catalog_after(known.version).await;
        let tables = unguarded_tables(&known, &current);
        for batch in tables.chunks(MAX_TABLES) {
            while let Err(e) = request_checks(cluster, batch).await {
                tracing::warn!(error = %e, "cannot have tables checked for an erasure that this gateway missed; will retry");
            }
        }
        if current.version == known.version {
            // A cluster that is going down answers at once.
            tokio::time::sleep(DELAY).await;
        }
        known = current;
    }
}

/// The raw tables whose rows were compared with the ledger while this gateway still wrote by `known`.
fn unguarded_tables(known: &Catalog, current: &Catalog) -> Vec<TableId> {
    let missed_erasure = has_missed_erasure(known, current);
    if current.record(LEDGER_KEY).is_none() || (!missed_erasure && known.tables.is_same(&current.tables)) {
        return Vec::new();
    }
    let missed_declaration = |table: &Table| {
        known.tables.stored(table.id).is_some_and(|old| old.spec.subject != table.spec.subject)
            && current.record(&format!("{UNCHECKED}{}", table.id)).is_none()
    };
    let with_subject = current.tables.all().filter(|table| table.kind == TableKind::Raw && table.spec.subject.is_some());
    with_subject.filter(|table| missed_erasure || missed_declaration(table)).map(|table| table.id).collect()
}

/// Whether an erasure has finished with subjects that `known` lacks. An unfinished one verifies the tables itself.
fn has_missed_erasure(known: &Catalog, current: &Catalog) -> bool {
    let is_known = |done: Erasure| receipt::find(known, done.id).is_ok_and(|seen| seen.subjects == done.subjects);
    progress(known) != progress(current)
        && current.records_under(DONE).any(|record| known.record(&record.key).is_none() && !record.parse().is_ok_and(is_known))
}

async fn request_checks(cluster: &Cluster, tables: &[TableId]) -> Result<()> {
    tokio::time::sleep(DELAY).await;
    let version = cluster.catalog().version;
    let writes =
        tables.iter().map(|table| RecordWrite::put(format!("{UNCHECKED}{table}"), &(*table, version))).collect::<Result<Vec<_>>>()?;
    cluster.submit(Command::write_records(writes)).await.map(drop)
}
