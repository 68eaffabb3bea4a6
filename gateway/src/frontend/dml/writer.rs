//! The writes of a transaction, with backpressure. Metrics tables take them one by one.

use crate::admission::write_each;
use crate::app::App;
use bytes::Bytes;
use cluster_client::{Coordinator, TableWrites, Written};
use common::conditional::CheckAndMutate;
use common::ids::TableId;
use common::key::KeyRange;
use common::row::RowMutation;
use common::schema::Table;
use common::transaction::{Condition, RowWrite};
use common::{Error, Result};
use protocol::rpc::tablet::Conditional;
use sql_dml::{Progress, Writes, unchanged};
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
        let table = writes.table.id;
        if let Some(key) = Box::pin(write_by_row(app, writes, progress)).await? {
            return Ok(Some((table, key)));
        }
    }
    Ok(None)
}

/// Stops at a row whose condition has failed, and returns its key.
async fn write_by_row(
    app: &App,
    TableWrites { table, truncates, mut rows }: TableWrites,
    progress: &mut Progress,
) -> Result<Option<Bytes>> {
    if truncates {
        progress.open_definitions += 1;
        app.cluster.delete(&table, vec![KeyRange::ALL]).await?;
    }
    rows.retain(|write| !write.row.mutations.is_empty());
    let mut rows = rows.into_iter();
    while let Some(batch) = next_batch(&mut rows) {
        let (mut blind, mut conditional) = (Vec::new(), Vec::new());
        for RowWrite { row, condition } in batch {
            let predicate = match &condition {
                Condition::Always => {
                    blind.push(row);
                    continue;
                }
                Condition::Absent => unchanged(&table, None),
                Condition::Unchanged(old) => unchanged(&table, Some(old)),
            };
            conditional.push(Conditional::Check(CheckAndMutate { key: row.key, predicate, then: row.mutations, otherwise: Vec::new() }));
        }
        if let Some(key) = write_conditionally(app, &table, conditional, progress).await? {
            return Ok(Some(key));
        }
        write_batch(app, &table, blind, progress).await?;
    }
    progress.open_definitions -= usize::from(truncates);
    Ok(None)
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

/// Returns a key whose condition has failed.
async fn write_conditionally(app: &App, table: &Table, mut rows: Vec<Conditional>, progress: &mut Progress) -> Result<Option<Bytes>> {
    let (deadline, mut conflict) = (Instant::now() + RETRY_TIME, None);
    while !rows.is_empty() {
        progress.begin(rows.len());
        let results = app.cluster.write_each_conditionally(table, &rows).await;
        for (row, _) in rows.iter().zip(&results).filter(|(_, result)| result.as_ref().is_ok_and(|response| !response.matched)) {
            conflict = Some(row.key().clone());
            progress.rows -= 1;
        }
        if let Some(error) = progress.settle(keep_failed(&mut rows, results)) {
            pause(error, deadline).await?;
        }
    }
    Ok(conflict)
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
