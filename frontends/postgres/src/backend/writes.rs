//! Row writes, with backpressure: rows that the cluster refuses for overload are sent again.

use super::client::{Backend, DEFAULT_DATASET};
use crate::error::{PgError, Result};
use crate::syntax::TableName;
use access_policy::Right;
use bytes::Bytes;
use common::key::KeyRange;
use common::load::may_load;
use common::row::columnar::ColumnarRows;
use common::row::{Columns, ReadSpec, RowMutation};
use common::schema::Table;
use common::{Error, Reason};
use futures::TryStreamExt;
use gateway::frontend::{Action, audit_read, writable_table};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The weight of one request to the cluster.
const BATCH_BYTES: usize = 1 << 20;
/// The rows of one table become a bulk load from this many mutations on. A full write buffer has more than twice as many.
const MIN_LOAD_MUTATIONS: usize = 1 << 17;
/// The rows of each batch of a load.
const LOAD_BATCH_ROWS: usize = 1_000;
/// How long one batch is retried.
const RETRY_TIME: Duration = Duration::from_secs(30);
const DEFAULT_RETRY_DELAY: Duration = Duration::from_millis(100);

impl Backend {
    /// The table of an `INSERT`, `DELETE` or `COPY`. [`Self::write`] checks the right again.
    pub(crate) async fn writable(&self, table: &TableName, search_path: &[String]) -> Result<Arc<Table>> {
        let (caller, cluster) = (self.caller()?, self.frontend.cluster());
        let name = match &table.dataset {
            Some(dataset) => format!("{dataset}.{}", table.name),
            None => self.resolve(&caller, &table.name, search_path).map_or_else(
                || format!("{}.{}", search_path.first().map_or(DEFAULT_DATASET, String::as_str), table.name),
                |found| found.name.clone(),
            ),
        };
        if let Ok(table) = caller.require_on(Right::Write, &name).and_then(|()| cluster.writable(&name)) {
            return Ok(table);
        }
        // This path audits a denial, and looks into a newer catalog.
        match Box::pin(self.client.guard(Action::Write, writable_table(cluster, &name))).await {
            Ok((table, _)) => Ok(table),
            Err(e) if e.kind == common::ErrorKind::FailedPrecondition => Err(PgError::new(Reason::WrongObjectType, e.message)),
            Err(e) => Err(e.into()),
        }
    }

    /// How many of these distinct keys have a row. For a principal that may not know, all of them count.
    pub(crate) async fn count_existing(&self, table: &Arc<Table>, keys: &[Bytes]) -> Result<usize> {
        let count = async {
            let caller = self.frontend.caller();
            let Ok(access) = caller.require_unrestricted(&table.name).and_then(|()| caller.read(table)) else { return Ok(keys.len()) };
            if let Some(access) = access {
                audit_read(&table.name, access.tagged_columns().filter(|name| table.key_part(name).is_some()).cloned().collect());
            }
            let ranges = keys.iter().map(|key| KeyRange::single(key)).collect();
            let spec = ReadSpec { ranges, columns: Columns::Some(Vec::new()), keep_empty_rows: true, ..ReadSpec::default() };
            self.frontend.cluster().read(table, spec, None).try_fold(0, |count, rows| std::future::ready(Ok(count + rows.len()))).await
        };
        if keys.is_empty() { Ok(0) } else { Ok(Box::pin(self.client.guard(Action::Query, count)).await?.0) }
    }

    /// Writes rows with distinct keys. `sent` counts those that may be stored, also if this fails or is dropped.
    pub(crate) async fn write(&self, tables: Vec<(Arc<Table>, Vec<RowMutation>)>, sent: &mut usize) -> Result<()> {
        let work = async {
            for (table, _) in &tables {
                let current = writable_table(self.frontend.cluster(), &table.name).await?;
                if (current.id, current.schema_version) != (table.id, table.schema_version) {
                    return Err(Error::refused(format!("table '{}' has changed during the transaction: run it again", table.name)));
                }
            }
            for (table, rows) in tables {
                if let Some(batches) = columnar(&table, &rows).await {
                    *sent += rows.len();
                    self.load(&table, &batches, sent).await?;
                    continue;
                }
                let mut rows = rows.into_iter();
                while let Some(batch) = next_batch(&mut rows) {
                    self.write_batch(&table, batch, sent).await?;
                }
            }
            Ok(())
        };
        Box::pin(self.client.guard(Action::Write, work)).await?;
        Ok(())
    }

    /// Stores a bulk load whose rows `sent` counts already.
    async fn load(&self, table: &Table, batches: &[ColumnarRows], sent: &mut usize) -> common::Result<()> {
        let deadline = Instant::now() + RETRY_TIME;
        loop {
            match self.frontend.load(table, batches).await {
                Ok(loaded) => {
                    *sent -= loaded.rejected.len();
                    return loaded.rejected.into_iter().next().map_or(Ok(()), |(_, error)| Err(error));
                }
                Err(error) if !error.is_retryable() || Instant::now() > deadline => return Err(error),
                Err(error) => tokio::time::sleep(error.retry_after.unwrap_or(DEFAULT_RETRY_DELAY)).await,
            }
        }
    }

    async fn write_batch(&self, table: &Table, mut rows: Vec<RowMutation>, sent: &mut usize) -> common::Result<()> {
        let deadline = Instant::now() + RETRY_TIME;
        loop {
            *sent += rows.len();
            let (attempt, bytes) = (rows.iter().cloned().map(Ok).collect(), rows.iter().map(RowMutation::weight).sum());
            let results = self.frontend.write(table, attempt, bytes).await.unwrap_or_else(|error| vec![Err(error); rows.len()]);
            let errors: Vec<Error>;
            (rows, errors) = rows.into_iter().zip(results).filter_map(|(row, result)| Some((row, result.err()?))).unzip();
            *sent -= errors.iter().filter(|error| error.is_retryable() || error.kind.row().http < 500).count();
            let Some(error) = errors.into_iter().min_by_key(Error::is_retryable) else { return Ok(()) };
            if !error.is_retryable() || Instant::now() > deadline {
                return Err(error);
            }
            tokio::time::sleep(error.retry_after.unwrap_or(DEFAULT_RETRY_DELAY)).await;
        }
    }
}

/// The rows as a bulk load, if they are many and have a columnar form. Those of a large `COPY` or `INSERT` have.
async fn columnar(table: &Table, rows: &[RowMutation]) -> Option<Vec<ColumnarRows>> {
    if !may_load(table) || rows.iter().map(|row| row.mutations.len()).sum::<usize>() < MIN_LOAD_MUTATIONS {
        return None;
    }
    let mut batches = Vec::new();
    for rows in rows.chunks(LOAD_BATCH_ROWS) {
        batches.push(ColumnarRows::of_mutations(table, rows)?);
        tokio::task::yield_now().await;
    }
    Some(batches)
}

fn next_batch(rows: &mut impl Iterator<Item = RowMutation>) -> Option<Vec<RowMutation>> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while bytes < BATCH_BYTES
        && let Some(row) = rows.next()
    {
        bytes += row.weight();
        batch.push(row);
    }
    (!batch.is_empty()).then_some(batch)
}
