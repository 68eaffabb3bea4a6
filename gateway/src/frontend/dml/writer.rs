//! The writes of a transaction, with backpressure. Metrics tables take them one by one.

use crate::admission::write_each;
use crate::app::App;
use bytes::Bytes;
use cluster_client::{Coordinator, TableWrites, Written};
use common::ids::TableId;
use common::key::KeyRange;
use common::row::RowMutation;
use common::schema::Table;
use common::transaction::{Condition, RowWrite};
use common::{Error, Result};
use sql_dml::{Progress, Writes};
use std::time::Duration;
use tokio::time::Instant;

/// The weight of the rows that are sent together, if they are written one by one.
const BATCH_BYTES: usize = 1 << 20;
/// How long one batch is retried.
const RETRY_TIME: Duration = Duration::from_secs(30);
const DEFAULT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// See [`sql_dml::Host::write`]. `progress` is right also if this fails or is dropped.
pub(super) async fn write(app: &App, writes: Writes<'_>, progress: &mut Progress) -> Result<Option<(TableId, Bytes)>> {
    let Writes { tables, staged, coordinator, commits } = writes;
    // A plain write of one row is atomic too, and costs less.
    let is_plain = |rows: &[RowWrite]| commits && coordinator.is_none() && matches!(rows, [RowWrite { condition: Condition::Always, .. }]);
    let is_plain = matches!(&tables[..], [only] if !only.truncates && only.table.spec.table_constraints.is_empty() && is_plain(&only.rows));
    let (by_row, together): (Vec<_>, Vec<_>) = tables.into_iter().partition(|writes| is_plain || writes.table.is_metrics());
    if !together.is_empty() || !staged.is_empty() {
        let (deadline, rows) = (Instant::now() + RETRY_TIME, together.iter().map(|writes| writes.rows.len()).sum::<usize>());
        let bytes: usize = together.iter().flat_map(|writes| &writes.rows).map(RowWrite::weight).sum();
        // The permit is not kept: the write buffers have their own limit, and a wait for locks must not hold up other writers.
        while let Some(error) = app.admission.acquire(bytes.min(BATCH_BYTES), Instant::now()).await.err() {
            pause(error, deadline).await?;
        }
        let coordinator = coordinator.get_or_insert_with(|| Coordinator::new(app.cluster.clone()));
        match if commits { coordinator.commit(together, &mut progress.is_in_doubt).await? } else { coordinator.stage(together).await? } {
            Written::Done => progress.rows += if commits { rows } else { 0 },
            Written::Conflict(table, key) => return Ok(Some((table, key))),
        }
    }
    if !by_row.is_empty() {
        // Plain writes would wait for its locks.
        *coordinator = None;
    }
    for writes in by_row {
        Box::pin(write_by_row(app, writes, progress)).await?;
    }
    Ok(None)
}

async fn write_by_row(app: &App, TableWrites { table, truncates, mut rows }: TableWrites, progress: &mut Progress) -> Result<()> {
    rows.retain(|write| !write.row.mutations.is_empty());
    if rows.iter().any(|write| !matches!(write.condition, Condition::Always)) {
        return Err(Error::internal(format!("table '{}' takes no conditional write", table.name)));
    }
    if truncates {
        progress.open_definitions += 1;
        app.cluster.delete(&table, vec![KeyRange::ALL]).await?;
    }
    let mut rows = rows.into_iter();
    while let Some(batch) = next_batch(&mut rows) {
        write_batch(app, &table, batch.into_iter().map(|write| write.row).collect(), progress).await?;
    }
    progress.open_definitions -= usize::from(truncates);
    Ok(())
}

/// Waits before the next attempt, or returns the error.
async fn pause(error: Error, deadline: Instant) -> Result<()> {
    if !error.is_retryable() || Instant::now() > deadline {
        return Err(error);
    }
    tokio::time::sleep(error.retry_after.unwrap_or(DEFAULT_RETRY_DELAY)).await;
    Ok(())
}

/// Keeps the rows that have failed, and returns their errors.
fn keep_failed<R, T>(rows: &mut Vec<R>, results: Vec<Result<T>>) -> Vec<Error> {
    let errors;
    (*rows, errors) = std::mem::take(rows).into_iter().zip(results).filter_map(|(row, result)| Some((row, result.err()?))).unzip();
    errors
}

async fn write_batch(app: &App, table: &Table, mut rows: Vec<RowMutation>, progress: &mut Progress) -> Result<()> {
    let (deadline, bytes) = (Instant::now() + RETRY_TIME, rows.iter().map(RowMutation::weight).sum());
    loop {
        progress.begin(rows.len());
        let attempt = rows.iter().cloned().map(Ok).collect();
        let results = match app.admission.acquire(bytes, Instant::now()).await {
            Ok(_permit) => write_each(&app.cluster, table, attempt).await,
            Err(error) => Err(error),
        };
        let results = results.unwrap_or_else(|error| vec![Err(error); rows.len()]);
        let Some(error) = progress.settle(keep_failed(&mut rows, results)) else { return Ok(()) };
        pause(error, deadline).await?;
    }
}

fn next_batch(rows: &mut impl Iterator<Item = RowWrite>) -> Option<Vec<RowWrite>> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while bytes < BATCH_BYTES
        && let Some(row) = rows.next()
    {
        bytes += row.weight();
        batch.push(row);
    }
    (!batch.is_empty()).then_some(batch)
}
