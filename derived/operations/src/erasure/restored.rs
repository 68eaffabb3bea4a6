//! Erasure in a restored cluster, whose backup may be older than the ledger. Clients read nothing until it is far enough.
//!
//! 1. `Deleting`: no table runs. The rows of all erased subjects are deleted from every table with a subject.
//! 2. `Recomputing`: an ordinary erasure covers all these tables. Clients wait for its runs, but not for a slow or paused table.

use super::receipt::{self, Erasure, ErasureState};
use super::scope::Scope;
use super::{derived_rows, raw_rows, request};
use cluster_client::Cluster;
use common::Result;
use common::schema::Table;
use protocol::catalog::erasure::{RESTORE_STEP, RestoreStep};
use protocol::catalog::{Catalog, RecordWrite};
use protocol::connectors::captured::Versions;
use protocol::rpc::master::Command;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long clients wait for the runs that recompute the tables without a subject.
const MAX_RECOMPUTE_WAIT: Duration = Duration::from_secs(60);

/// Whether the first step is unfinished. All other erasure work waits for it.
pub(super) fn is_deleting(catalog: &Catalog) -> bool {
    catalog.record(RESTORE_STEP).is_some_and(|record| record.parse::<RestoreStep>().ok() != Some(RestoreStep::Recomputing))
}

/// Does what the current step needs, if the cluster was restored.
pub(super) async fn advance(cluster: &Arc<Cluster>) -> Result<()> {
    let catalog = cluster.catalog();
    let Some(record) = catalog.record(RESTORE_STEP) else { return Ok(()) };
    if is_deleting(&catalog) {
        return delete_rows(cluster).await;
    }
    let is_recomputed = receipt::open(&catalog)?.first().is_none_or(|oldest| oldest.state == ErasureState::Purging);
    if is_recomputed || record.written_at.after(MAX_RECOMPUTE_WAIT) < cluster.clock().now() {
        cluster.submit(Command::write_records(vec![RecordWrite::delete(RESTORE_STEP)])).await?;
    }
    Ok(())
}

async fn delete_rows(cluster: &Arc<Cluster>) -> Result<()> {
    let catalog = cluster.catalog();
    let copies: BTreeSet<u64> = catalog.tables.all().filter(|table| table.spec.subject.is_some()).map(|table| table.id.0).collect();
    // What an erasure had purged in the old cluster says nothing about the restored files.
    for open in receipt::open(&catalog)? {
        let restart = |erasure: &mut Erasure| {
            erasure.state = ErasureState::Deleting;
            erasure.tables.iter_mut().for_each(|table| table.purged = false);
        };
        receipt::update(cluster, open.id, restart).await?;
    }
    let scope = Scope::of(&catalog, &Erasure { copies: copies.clone(), ..Erasure::default() })?;
    for table in &scope.raw {
        delete_raw_rows(cluster, table).await?;
    }
    for environment in &scope.detached {
        cluster.submit(Command::DropEnvironment { environment: environment.clone() }).await?;
    }
    for derived in &scope.derived {
        derived_rows::delete(cluster, derived, u64::MAX).await?;
    }
    let build = |catalog: &Catalog| {
        let (_, mut writes) = request::join(catalog, cluster.clock().now(), |erasure| {
            erasure.copies.extend(&copies);
            scope.hold_histories(erasure);
        })?;
        writes.push(RecordWrite::put(RESTORE_STEP, &RestoreStep::Recomputing)?);
        Ok((Some(Command::write_records(writes)), ()))
    };
    receipt::transact(cluster, build).await
}

/// Queries read a captured table at the version that its source has published. That source is paused, so this publishes the deletes.
async fn delete_raw_rows(cluster: &Arc<Cluster>, table: &Arc<Table>) -> Result<()> {
    let before = cluster.latest_version(table).await?;
    raw_rows::delete(cluster, table, u64::MAX).await?;
    let (after, mut versions) = (cluster.latest_version(table).await?, Versions::of(&cluster.catalog(), &table.name));
    if !versions.published.as_ref().is_some_and(|published| !published.is_empty() && published.is_behind(&after)) {
        return Ok(());
    }
    // With other rows than those of its checkpoint, the source must copy the table again.
    let is_at_checkpoint = versions.checkpoint.as_ref().is_some_and(|checkpoint| !checkpoint.is_behind(&before));
    (versions.checkpoint, versions.published) = (is_at_checkpoint.then(|| after.clone()), Some(after));
    cluster.submit(Command::write_records(vec![RecordWrite::put(Versions::key(&table.name), &versions)?])).await.map(drop)
}
