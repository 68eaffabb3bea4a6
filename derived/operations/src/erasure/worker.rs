//! The erasure worker of a gateway. It works only while it holds the lease, and holds the lease only while there is work.
//!
//! The lease avoids duplicate work. Correctness does not depend on it, because all steps are idempotent.

use super::procedure::Procedure;
use super::receipt::{self, Erasure, ErasureState};
use super::scope::Scope;
use super::{derived_rows, metrics, missed, raw_rows, request, restored, unchecked};
use cluster_client::Cluster;
use common::Result;
use common::schema::TableKind;
use common::time::Timing;
use protocol::catalog::erasure::{QUARANTINE, QuarantinedTable, RESTORE_STEP};
use protocol::catalog::{Catalog, RecordWrite};
use protocol::rpc::master::Command;
use std::sync::Arc;
use std::time::Duration;

const LEASE: &str = "erasure/lease";
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
const _: () = assert!(RENEWAL_INTERVAL.as_millis() * 3 <= Timing::DEFAULT.task_lease.as_millis());
/// The pause between two looks for work.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Executes erasures until it is dropped.
pub async fn run(cluster: Arc<Cluster>) {
    let _metrics = metrics::register(&cluster);
    tokio::join!(missed::watch(&cluster), work(&cluster));
}

async fn work(cluster: &Arc<Cluster>) {
    loop {
        let catalog = cluster.catalog();
        if !has_work(&catalog) {
            cluster.catalog_after(catalog.version).await;
        } else if let Err(e) = work_under_lease(cluster).await {
            tracing::debug!(error = %e, "this gateway does not hold the erasure lease");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn has_work(catalog: &Catalog) -> bool {
    receipt::any_open(catalog)
        || catalog.record(RESTORE_STEP).is_some()
        || catalog.records_under(QUARANTINE).next().is_some()
        || unchecked::due(catalog).next().is_some()
}

fn lease_version(cluster: &Cluster) -> u64 {
    cluster.catalog().record(LEASE).map_or(0, |record| record.version)
}

async fn work_under_lease(cluster: &Arc<Cluster>) -> Result<()> {
    let seen = lease_version(cluster);
    if seen != 0 {
        tokio::time::sleep(Timing::current().task_lease).await;
    }
    let version = renew(cluster, seen).await?;
    tokio::select! {
        ended = hold(cluster, version) => ended,
        () = repeat(|| restored::advance(cluster)) => Ok(()),
        () = repeat(|| execute_oldest(cluster)) => Ok(()),
        () = repeat(|| delete_for_queued(cluster)) => Ok(()),
        () = repeat(|| release_quarantined(cluster)) => Ok(()),
        () = repeat(|| unchecked::apply_ledger(cluster)) => Ok(()),
    }
}

async fn renew(cluster: &Cluster, version: u64) -> Result<u64> {
    cluster.submit(Command::write_records(vec![RecordWrite::put(LEASE, &rand::random::<u64>())?.if_version(version)])).await?;
    Ok(lease_version(cluster))
}

/// Renews the lease while there is work, and then gives it up.
async fn hold(cluster: &Cluster, mut version: u64) -> Result<()> {
    loop {
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        if !has_work(&cluster.catalog()) {
            return cluster.submit(Command::write_records(vec![RecordWrite::delete(LEASE).if_version(version)])).await.map(drop);
        }
        version = renew(cluster, version).await?;
    }
}

async fn repeat<F: Future<Output = Result<()>>>(step: impl Fn() -> F) {
    loop {
        if let Err(e) = Box::pin(step()).await {
            metrics::FAILURES.inc();
            tracing::warn!(error = %e, "an erasure step failed; will retry");
            tokio::time::sleep(Timing::current().erasure_retry_delay).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn execute_oldest(cluster: &Arc<Cluster>) -> Result<()> {
    let catalog = cluster.catalog();
    let Some(erasure) = receipt::open(&catalog)?.into_iter().next().filter(|_| !restored::is_deleting(&catalog)) else { return Ok(()) };
    Procedure::new(cluster, erasure.id).execute().await
}

/// Deletes the raw rows of the next erasure early, because the running one can take hours.
async fn delete_for_queued(cluster: &Arc<Cluster>) -> Result<()> {
    let open = receipt::open(&cluster.catalog())?;
    let Some(seen) = open.get(1).filter(|erasure| erasure.state == ErasureState::Deleting) else { return Ok(()) };
    Procedure::new(cluster, seen.id).delete_raw_rows().await?;
    let queue = |now: &mut Erasure| {
        if !now.started && now.subjects == seen.subjects && now.copies == seen.copies {
            now.state = ErasureState::Queued;
        }
    };
    receipt::update(cluster, seen.id, queue).await.map(drop)
}

/// Applies the ledger to restored and cloned tables, and gives them their names.
async fn release_quarantined(cluster: &Arc<Cluster>) -> Result<()> {
    let catalog = cluster.catalog();
    let quarantined: Vec<QuarantinedTable> = catalog.records_under(QUARANTINE).map(|record| record.parse()).collect::<Result<_>>()?;
    let mut outcome = Ok(());
    for record in quarantined {
        outcome = outcome.and(release(cluster, &catalog, &record).await);
    }
    outcome
}

async fn release(cluster: &Arc<Cluster>, catalog: &Catalog, record: &QuarantinedTable) -> Result<()> {
    // Restored files can also hold the subjects under tombstones, where no scan finds them.
    if let Some(table) = catalog.table_by_id(record.table)
        && (record.restored || raw_rows::has_erased(cluster, table, u64::MAX).await?)
    {
        // The purge is recorded first. After a crash, no row may be left to show that it is needed.
        request::purge_copy(cluster, table.id).await?;
        if table.kind == TableKind::Derived {
            let scope = Scope::of(catalog, &Erasure { copies: [table.id.0].into(), ..Erasure::default() })?;
            let derived = scope.derived.iter().find(|derived| derived.table.id == table.id);
            let unknown = || common::Error::internal(format!("the restored table '{}' has no definition", table.name));
            derived_rows::delete(cluster, derived.ok_or_else(unknown)?, u64::MAX).await?;
        } else {
            raw_rows::delete(cluster, table, u64::MAX).await?;
        }
    }
    cluster.submit(Command::ReleaseTable { table: record.table }).await.map(drop)
}
