//! Deletes the rows of erased subjects that no recomputation removes, such as those of frozen windows and of `scd2` histories.
//!
//! The deletes are an ordinary run: they are claimed, staged and published, and they correct the window records.
//! Such a run also deletes the hidden state of deltas, which no longer matches the rows and can hold values of the subjects.

use super::propagation::closed_windows;
use super::scope::DerivedTable;
use super::{histogram_rows, metrics, raw_rows};
use bytes::Bytes;
use cluster_client::erasure::ErasedRows;
use cluster_client::{Cluster, WriteToken};
use common::Result;
use common::edit::RowEdit;
use common::row::Row;
use common::version::RangeSet;
use derived::artifact::Strategy;
use derived::definition::fold::Part;
use futures::TryStreamExt;
use protocol::catalog::{DeltaState, RunRecord};
use protocol::environment;
use protocol::rpc::master::{Command, Publish};
use runner::publish::claims::{Claim, Claims};
use runner::table::row_digests::row_digests;
use runner::table::snapshot::{MAX_KEYS, TargetSnapshot};
use runner::table::state::{self, Size, StateWriter};
use runner::table::tally::Tallies;
use runner::table::window_records::{self, Coverage, WindowRecord};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

/// The reason and the runner in `system.runs`.
const ERASURE: &str = protocol::catalog::erasure::ERASURE_RUNNER;
/// How long a delete waits for a moment at which the table has no other run.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Deletes the rows of the subjects of all erasures up to `erasure`, and returns their number.
pub(super) async fn delete(cluster: &Arc<Cluster>, derived: &DerivedTable, erasure: u64) -> Result<u64> {
    let (mut batches, mut keys, mut deleted) = (raw_rows::scan(cluster, &derived.table, erasure), BTreeSet::new(), 0);
    while let Some(rows) = batches.try_next().await? {
        keys.extend(rows.into_iter().map(|row| row.key));
        if keys.len() >= MAX_KEYS {
            deleted += run(cluster, derived, &std::mem::take(&mut keys)).await?;
        }
    }
    if !keys.is_empty() {
        deleted += run(cluster, derived, &keys).await?;
    }
    Ok(deleted)
}

/// Deletes a state that the deletes in the inputs may not have reached: one that is stale, or has windows that no run computes.
pub(super) async fn delete_stale_state(cluster: &Arc<Cluster>, derived: &DerivedTable) -> Result<()> {
    let catalog = cluster.catalog();
    let Some(published) = catalog.published(derived.table.id) else { return Ok(()) };
    let closed = closed_windows(&derived.artifact, &catalog, cluster.clock().now()).intersect(&published.windows);
    let is_current = closed.is_empty() && published.delta.as_ref().is_some_and(|delta| delta.covers(&published.windows));
    if !is_current && state::exists(&TargetSnapshot { cluster, table: &derived.table, version: published.version }).await? {
        run(cluster, derived, &BTreeSet::new()).await?;
    }
    Ok(())
}

async fn run(cluster: &Arc<Cluster>, derived: &DerivedTable, keys: &BTreeSet<Bytes>) -> Result<u64> {
    let (table, fingerprint) = (&derived.table, &derived.fingerprint);
    // After the timeout, the claim fails and names the other run.
    let _ = tokio::time::timeout(IDLE_TIMEOUT, until_idle(cluster, derived)).await;
    let (claims, started_at) = (Claims::new(cluster.clone()), cluster.clock().now());
    let _renewal = AbortOnDropHandle::new(tokio::spawn(claims.clone().keep()));
    let whole = Command::Claim {
        table: table.id,
        fingerprint: fingerprint.clone(),
        windows: RangeSet::all(),
        whole: true,
        runner: ERASURE.into(),
        short_ttl: false,
        cut: None,
    };
    let claim = claims.claim(table.id, whole).await?;
    let rows_changed = stage(cluster, derived, &claim, keys).await?;
    let base = TargetSnapshot { cluster, table, version: claim.base };
    let state_rows_changed = StateWriter::clear(&base, claim.run, started_at).await?.rows_changed;
    // The lookups stay, so that their indexes serve the deltas after the next rebuild.
    let mut delta = cluster.catalog().published(table.id).and_then(|published| published.delta.clone()).map(DeltaState::invalidated);
    delta.iter_mut().for_each(|delta| Size::default().report(delta));
    let record = RunRecord {
        table: table.name.clone(),
        reason: ERASURE.into(),
        runner: ERASURE.into(),
        // Readers infer from these where rows may have changed.
        windows: cluster.catalog().published(table.id).map(|published| published.windows.clone()).unwrap_or_default(),
        fingerprint: fingerprint.clone(),
        started_at,
        rows_changed,
        state_rows_changed,
        is_state_only: keys.is_empty(),
        delta,
        ..RunRecord::default()
    };
    let publish = Publish {
        claim: claim.id,
        fingerprint: fingerprint.clone(),
        changed: true,
        // It computes no window, so due windows stay due.
        windows: RangeSet::empty(),
        complete: RangeSet::empty(),
        inputs: Vec::new(),
        resumed: None,
        record: Box::new(record),
    };
    cluster.submit(Command::Publish(Box::new(publish))).await?;
    claim.settle();
    metrics::ROWS_DELETED.inc_by(rows_changed);
    Ok(rows_changed)
}

async fn until_idle(cluster: &Cluster, derived: &DerivedTable) {
    let mut catalog = cluster.catalog();
    while catalog.published(derived.table.id).is_some_and(|published| !published.under_way.is_empty()) {
        catalog = cluster.catalog_after(catalog.version).await;
    }
}

/// Stages the deletes of those `keys` that belong to erased subjects at the claim's base version. Returns their number.
async fn stage(cluster: &Arc<Cluster>, derived: &DerivedTable, claim: &Claim, keys: &BTreeSet<Bytes>) -> Result<u64> {
    let DerivedTable { table, artifact, fingerprint, .. } = derived;
    let Some(mut erased) = ErasedRows::of(&cluster.catalog(), table.id) else { return Ok(0) };
    let base = TargetSnapshot { cluster, table, version: claim.base };
    let old = base.records(&RangeSet::all()).await?;
    let parts = table.family(Part::FAMILY).filter(|_| matches!(artifact.strategy, Strategy::Merge(_))).map(|family| family.id);
    let (boundaries, mut tallies) = (window_records::boundaries(&old), Tallies::default());
    let mut deletes: BTreeSet<Bytes> = keys.iter().filter(|key| histogram_rows::has_key(table, key)).cloned().collect();
    let mut batches = base.rows_of(keys);
    while let Some(rows) = batches.try_next().await? {
        for row in rows.into_iter().filter(|row: &Row| erased.contains(row)) {
            deletes.insert(row.key.clone());
            tallies.add(&boundaries, &row_digests(table, artifact.window.as_ref(), parts, row)?, &[]);
        }
    }
    let touched = old.iter().filter(|record| tallies.before(&record.windows).rows > 0);
    let windows = touched.fold(RangeSet::empty(), |all, record| all.union(&record.windows));
    let own = WindowRecord::of(claim.run, windows, fingerprint, &[]);
    let records = window_records::update(old, &tallies, own, Coverage::SomeRowsOfWindows);
    // Hidden rows sort before all others.
    let mut edits = window_records::edits(table, records, cluster.clock().now())?;
    deletes.iter().for_each(|key| RowEdit::delete(key).pack(&mut edits));
    cluster.stage(table, WriteToken { run: claim.run, environment: environment::of(&table.name) }, edits.into()).await?;
    Ok(deletes.len() as u64)
}
