//! Late declarations: compares the rows of tables that got a subject with the ledger, and starts an erasure if it finds any.
//!
//! The masters note these tables in the command that declares the subject.

use super::receipt::{self, Erasure, ErasureState};
use super::{raw_rows, request};
use cluster_client::Cluster;
use common::Result;
use common::ids::{Seq, TableId};
use protocol::catalog::erasure::{CHECKED, OPEN, UNCHECKED};
use protocol::catalog::{Catalog, Record, RecordWrite};
use protocol::rpc::master::Command;
use std::sync::Arc;
use std::time::Duration;

/// Tables in one command.
const MAX_TABLES: usize = 100;
/// How long a change waits for the deletes that it has caused.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The tables that can be checked now. A derived table without a version may still get the rows of a clone.
pub(super) fn due(catalog: &Catalog) -> impl Iterator<Item = (TableId, &Arc<Record>)> {
    let tables = catalog.records_under(UNCHECKED).filter_map(|record| Some((record.parse::<(TableId, u64)>().ok()?.0, record)));
    tables.filter(|(table, _)| catalog.published(*table).is_none_or(|state| state.version > Seq::ZERO))
}

/// Checks the due tables. All that have rows of erased subjects share one erasure.
pub(super) async fn apply_ledger(cluster: &Arc<Cluster>) -> Result<()> {
    let catalog = cluster.catalog();
    let tables: Vec<_> = due(&catalog).take(MAX_TABLES).collect();
    let (mut checked, mut affected, mut outcome) = (Vec::new(), Vec::new(), Ok(()));
    for (id, record) in tables {
        let found = match catalog.tables.stored(id) {
            Some(table) => raw_rows::has_erased(cluster, table, u64::MAX).await,
            None => Ok(false),
        };
        match found {
            Ok(found) => {
                affected.extend(found.then_some(id.0));
                checked.push(record);
            }
            Err(e) => outcome = Err(e),
        }
    }
    let build = |catalog: &Catalog| {
        // A table that was declared again meanwhile stays unchecked.
        let unchanged = checked.iter().filter(|seen| catalog.record(&seen.key).is_some_and(|now| now.version == seen.version));
        let mut writes: Vec<_> = unchanged.map(|seen| RecordWrite::delete(&seen.key).if_version(seen.version)).collect();
        if !writes.is_empty() {
            writes.push(RecordWrite::put(CHECKED, &catalog.version)?);
        }
        if !affected.is_empty() {
            writes.extend(request::join(catalog, cluster.clock().now(), |erasure| erasure.copies.extend(&affected))?.1);
        }
        Ok(((!writes.is_empty()).then(|| Command::write_records(writes)), ()))
    };
    receipt::transact(cluster, build).await.and(outcome)
}

/// Waits until the raw tables that got a subject after the catalog version `since` have no rows of erased subjects.
///
/// Returns a warning if that takes longer.
pub async fn wait_for_ledger(cluster: &Cluster, since: u64) -> Option<String> {
    let is_deleting = |record: &Record| record.parse::<Erasure>().is_ok_and(|e| e.state == ErasureState::Deleting && !e.copies.is_empty());
    let is_pending = |catalog: &Catalog| {
        due(catalog).any(|(_, record)| record.version > since)
            || catalog.records_under(OPEN).any(|record| record.version > since && is_deleting(record))
    };
    let wait = async {
        let mut catalog = cluster.catalog();
        while is_pending(&catalog) {
            catalog = cluster.catalog_after(catalog.version).await;
            // A cluster that is going down answers at once.
            tokio::task::yield_now().await;
        }
    };
    let is_late = tokio::time::timeout(MAX_WAIT, wait).await.is_err();
    is_late.then(|| "rows of erased subjects stay readable until the new subject column is scanned: see `stele privacy list`".to_owned())
}
