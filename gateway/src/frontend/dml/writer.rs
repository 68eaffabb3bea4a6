//! Row writes, with backpressure: rows that the cluster refuses for overload are sent again.

use crate::admission::write_each;
use crate::app::App;
use crate::metrics::{ATTACHED_ROWS, WRITE_CONFLICTS};
use crate::rest::routes::ingest::load::store;
use bytes::Bytes;
use common::conditional::{CellTest, CheckAndMutate, Predicate};
use common::ids::TableId;
use common::load::may_load;
use common::row::RowMutation;
use common::row::columnar::ColumnarRows;
use common::schema::Table;
use common::{Error, Result};
use protocol::rpc::tablet::Conditional;
use sql_dml::{Progress, TableWrites};
use std::time::Duration;
use tokio::time::Instant;

/// The weight of one request to the cluster.
const BATCH_BYTES: usize = 1 << 20;
/// The rows of one table become a bulk load from this many mutations on. A full write buffer has more than twice as many.
const MIN_LOAD_MUTATIONS: usize = 1 << 17;
/// The same for rows that must be new, whose ordinary writes cost far more.
const MIN_NEW_LOAD_MUTATIONS: usize = 1 << 15;
/// The rows of each batch of a load.
const LOAD_BATCH_ROWS: usize = 1_000;
/// How long one batch is retried.
const RETRY_TIME: Duration = Duration::from_secs(30);
const DEFAULT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The conditional writes that are in flight together, and so share their requests and WAL writes.
const CONCURRENT_CONDITIONALS: usize = 1024;

/// See [`sql_dml::Host::write`]. `progress` is right also if this fails or is dropped. Blind writes come last, as they cannot conflict.
pub(super) async fn write(
    app: &App,
    mut tables: Vec<TableWrites>,
    stops_at_conflict: bool,
    progress: &mut Progress,
) -> Result<Vec<(TableId, Bytes)>> {
    let mut conflicts = Vec::new();
    for TableWrites { table, conditional, .. } in &mut tables {
        if conditional.iter().map(|row| row.then.len()).sum::<usize>() >= MIN_NEW_LOAD_MUTATIONS {
            *conditional = Box::pin(load_new(app, table, std::mem::take(conditional), progress)).await?;
        }
        let mut rows = std::mem::take(conditional).into_iter();
        while let Some(batch) = next_batch(&mut rows.by_ref().take(CONCURRENT_CONDITIONALS), conditional_weight) {
            let unmatched = Box::pin(write_conditionally(app, table, batch, progress)).await?;
            conflicts.extend(unmatched.into_iter().map(|key| (table.id, key)));
            if stops_at_conflict && !conflicts.is_empty() {
                return Ok(conflicts);
            }
        }
    }
    for TableWrites { table, blind, .. } in tables {
        if blind.iter().map(|row| row.mutations.len()).sum::<usize>() >= MIN_LOAD_MUTATIONS
            && let Some(batches) = columnar(&table, &blind).await
        {
            Box::pin(load(app, &table, &batches, blind.len(), progress)).await?;
            continue;
        }
        let mut rows = blind.into_iter();
        while let Some(batch) = next_batch(&mut rows, RowMutation::weight) {
            write_batch(app, &table, batch, progress).await?;
        }
    }
    Ok(conflicts)
}

fn conditional_weight(row: &CheckAndMutate) -> usize {
    RowMutation { key: row.key.clone(), mutations: row.then.clone() }.weight()
}

/// Waits before the next attempt, or returns the error.
async fn pause(error: Error, deadline: Instant) -> Result<()> {
    if !error.is_retryable() || Instant::now() > deadline {
        return Err(error);
    }
    tokio::time::sleep(error.retry_after.unwrap_or(DEFAULT_RETRY_DELAY)).await;
    Ok(())
}

async fn load(app: &App, table: &Table, batches: &[ColumnarRows], rows: usize, progress: &mut Progress) -> Result<()> {
    let deadline = Instant::now() + RETRY_TIME;
    progress.begin(rows);
    loop {
        match store(app, table, batches, Some(Instant::now())).await {
            Ok(loaded) => return progress.settle(loaded.rejected.into_iter().map(|(_, error)| error).collect()).map_or(Ok(()), Err),
            Err(error) => pause(error, deadline).await?,
        }
    }
}

/// Stores `checks` as a bulk load, if each only requires that its row is new. Returns those that must still be written one by one.
async fn load_new(app: &App, table: &Table, checks: Vec<CheckAndMutate>, progress: &mut Progress) -> Result<Vec<CheckAndMutate>> {
    let is_new = Predicate::Not(Box::new(Predicate::Cell(CellTest::exists())));
    if !checks.iter().all(|check| check.predicate == is_new && check.otherwise.is_empty()) {
        return Ok(checks);
    }
    let mut rows: Vec<_> = checks.into_iter().map(|check| RowMutation { key: check.key, mutations: check.then }).collect();
    if let Some(batches) = columnar(table, &rows).await {
        progress.begin(rows.len());
        let loaded = app.cluster.load_new(table, &batches).await?;
        ATTACHED_ROWS.inc_by(loaded.attached);
        progress.rows -= loaded.declined.len();
        if let Some(error) = progress.settle(loaded.rejected.into_iter().map(|(_, error)| error).collect()) {
            return Err(error);
        }
        let mut is_declined = vec![false; rows.len()];
        loaded.declined.iter().for_each(|at| is_declined[at.batch as usize * LOAD_BATCH_ROWS + at.row as usize] = true);
        rows = rows.into_iter().zip(is_declined).filter_map(|(row, is_declined)| is_declined.then_some(row)).collect();
    }
    Ok(rows
        .into_iter()
        .map(|row| CheckAndMutate { key: row.key, predicate: is_new.clone(), then: row.mutations, otherwise: Vec::new() })
        .collect())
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

/// Returns the keys whose condition has failed.
async fn write_conditionally(app: &App, table: &Table, rows: Vec<CheckAndMutate>, progress: &mut Progress) -> Result<Vec<Bytes>> {
    let (deadline, bytes) = (Instant::now() + RETRY_TIME, rows.iter().map(conditional_weight).sum());
    let (mut rows, mut conflicts): (Vec<_>, _) = (rows.into_iter().map(Conditional::Check).collect(), Vec::new());
    loop {
        progress.begin(rows.len());
        let results = async {
            let _permit = app.admission.acquire(bytes, Instant::now()).await?;
            Ok(app.cluster.write_each_conditionally(table, &rows).await)
        };
        let results = results.await.unwrap_or_else(|error: Error| vec![Err(error); rows.len()]);
        for (row, _) in rows.iter().zip(&results).filter(|(_, result)| result.as_ref().is_ok_and(|response| !response.matched)) {
            conflicts.push(row.key().clone());
            progress.rows -= 1;
            WRITE_CONFLICTS.inc();
        }
        let Some(error) = progress.settle(keep_failed(&mut rows, results)) else { return Ok(conflicts) };
        pause(error, deadline).await?;
    }
}

/// The rows as a bulk load, if they have a columnar form. Those of a large `COPY` or `INSERT` have.
async fn columnar(table: &Table, rows: &[RowMutation]) -> Option<Vec<ColumnarRows>> {
    if !may_load(table) {
        return None;
    }
    let mut batches = Vec::new();
    for rows in rows.chunks(LOAD_BATCH_ROWS) {
        batches.push(ColumnarRows::of_mutations(table, rows)?);
        tokio::task::yield_now().await;
    }
    Some(batches)
}

fn next_batch<R>(rows: &mut impl Iterator<Item = R>, weight: fn(&R) -> usize) -> Option<Vec<R>> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while bytes < BATCH_BYTES
        && let Some(row) = rows.next()
    {
        bytes += weight(&row);
        batch.push(row);
    }
    (!batch.is_empty()).then_some(batch)
}
