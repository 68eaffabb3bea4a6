//! `SELECT … FOR UPDATE`. The query also selects the keys of its rows, which are then locked, and checked again by the commit.

use super::state::{Executor, conflict_backoff};
use crate::limits::MAX_PENDING_BYTES;
use crate::rows::keys_of;
use crate::syntax::quoted_name;
use crate::syntax::row_locks::{self, RowLocks};
use crate::transaction::{Change, conflict};
use crate::values::array_bytes;
use common::row::RowMutation;
use common::schema::Table;
use common::{Error, ErrorKind, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::concat_batches;
use futures::TryStreamExt;
use query::client::key_columns;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

const UNPROTECTED: &str = "the rows of this query are not locked: FOR UPDATE needs a plain SELECT of up to 32 MiB, \
                           from tables with a primary key that the session may read and write in full";
const NO_SKIPPING: &str = "SKIP LOCKED and NOWAIT take no locks and skip no rows: COMMIT fails with 40001 if the rows have changed";

fn columns(batch: &RecordBatch, range: Range<usize>) -> Result<RecordBatch> {
    batch.project(&Vec::from_iter(range)).map_err(|e| Error::internal(e.to_string()))
}

impl Executor<'_> {
    /// Runs a query with a locking clause. `None`, with a warning, if the caller has to run it as a plain query.
    pub async fn select_for_update(mut self, sql: &str) -> Result<Option<RecordBatch>> {
        let rows = match row_locks::parse(sql) {
            Some(locks) => self.select_and_lock(sql, &locks).await?,
            None => None,
        };
        self.transaction.warnings.extend(rows.is_none().then(|| UNPROTECTED.to_owned()));
        Ok(rows)
    }

    async fn select_and_lock(&mut self, sql: &str, locks: &RowLocks) -> Result<Option<RecordBatch>> {
        let (mut tables, mut keys) = (Vec::new(), Vec::new());
        for (name, alias) in &locks.tables {
            let is_lockable = |table: &Arc<Table>| !table.is_metrics() && !table.spec.has_row_id() && self.host.is_unrestricted(table);
            let Some(table) = self.host.writable(name).await.ok().filter(is_lockable) else { return Ok(None) };
            for column in key_columns(&table) {
                keys.push(format!(", {}.{} as \"$key{}\"", quoted_name(alias), quoted_name(&column), keys.len()));
            }
            tables.push(table);
        }
        self.transaction.warnings.extend((!locks.waits).then(|| NO_SKIPPING.to_owned()));
        let (keyed, mut backoff) = (format!("{}{} {}", &sql[..locks.from], keys.concat(), &sql[locks.from..]), conflict_backoff());
        loop {
            self.show_writes(sql, None).await?;
            let Some(rows) = self.collect(keyed.clone()).await? else { return Ok(None) };
            let (start, width) = (self.transaction.pending.position(), rows.num_columns() - keys.len());
            let (mut first, mut is_current) = (width, true);
            for table in &tables {
                let keys = columns(&rows, first..rows.num_columns())?;
                is_current = is_current && self.protect(table, &keys, locks.is_exclusive && locks.waits).await?;
                first += key_columns(table).len();
            }
            if is_current {
                self.make_room().await?;
                return columns(&rows, 0..width).map(Some);
            }
            // The locks stay, so the next attempt finds these rows unchanged.
            self.transaction.pending.truncate(start);
            if !backoff.sleep(None).await {
                return Err(conflict(&tables[0]));
            }
        }
    }

    /// `None` for a result that is too large, and for a query that cannot select the keys, such as an aggregate.
    async fn collect(&mut self, sql: String) -> Result<Option<RecordBatch>> {
        let (schema, mut stream) = match self.query(sql, Vec::new()).await {
            Err(e) if e.kind == ErrorKind::InvalidArgument => return Ok(None),
            started => started?,
        };
        let (mut batches, mut bytes) = (Vec::new(), 0);
        while let Some(batch) = stream.try_next().await? {
            bytes += batch.num_rows() * size_of::<Change>() + batch.columns().iter().map(array_bytes).sum::<usize>();
            if bytes > MAX_PENDING_BYTES {
                return Ok(None);
            }
            batches.push(batch);
        }
        concat_batches(&schema, &batches).map(Some).map_err(|e| Error::internal(e.to_string()))
    }

    /// Makes the commit depend on the rows whose keys are the first columns of `batch`. False if one has changed since the query.
    async fn protect(&mut self, table: &Arc<Table>, batch: &RecordBatch, locks: bool) -> Result<bool> {
        // The null side of an outer join has no key.
        let keys: BTreeSet<_> = (0..batch.num_rows()).filter_map(|row| keys_of(table, &batch.slice(row, 1)).ok()).flatten().collect();
        let (stored, position) = (self.read_pinned(table, &Vec::from_iter(keys)).await?, self.transaction.pending.position());
        for key in stored.keys() {
            let base = self.transaction.state(table, key, &stored).base;
            self.transaction.pending.push(table, Change { row: RowMutation { key: key.clone(), mutations: Vec::new() }, base });
        }
        Ok(!locks || self.transaction.lock_since(self.host, table, position).await?.is_empty())
    }
}
