//! The state of one statement. All its queries read one version of each table, with the earlier writes of its transaction.

use crate::host::{Batches, Host, Inputs, Query};
use crate::limits::{CHUNK_ROWS, CONFLICT_TIMEOUT, MAX_CONFLICTS, MAX_PENDING_BYTES};
use crate::transaction::{Atomicity, Change, Savepoint, Transaction, conflict};
use crate::values::Datum;
use bytes::Bytes;
use common::backoff::Backoff;
use common::schema::Table;
use common::time::Micros;
use common::{Error, Reason, Result};
use datafusion::arrow::datatypes::SchemaRef;
use query::client::{Argument, PgType, Pins, pins_of};
use sql_dialect::client::SessionZone;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The longest pause between two attempts at rows that other writers keep changing.
const MAX_CONFLICT_DELAY: Duration = Duration::from_millis(50);

/// The settings and the arguments of a statement.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The zone of timestamps that name none.
    pub zone: SessionZone,
    /// The start of the transaction.
    pub now: Micros,
    /// The values of `$1`, `$2`, and so on.
    pub arguments: &'a [(PgType, Datum)],
    /// Present after `BEGIN`.
    pub block: Option<Atomicity>,
}

/// Runs one statement. After an error, its transaction must roll back at least to the start of the statement.
pub struct Executor<'a> {
    pub(super) host: &'a dyn Host,
    pub(super) transaction: &'a mut Transaction,
    pub(super) context: Context<'a>,
    start: Savepoint,
    pub(super) pins: Pins,
    overlays: Inputs,
    /// Whether the buffer has only this statement's writes, whose rows it evaluates again after a conflict.
    pub(super) resolves_conflicts: bool,
    /// Whether no row may be sent before the statement has evaluated all.
    holds_writes: bool,
    pub(super) conflicts: BTreeSet<Bytes>,
    backoff: Option<Backoff>,
    /// The rows that were written or buffered.
    pub(super) count: u64,
}

impl<'a> Executor<'a> {
    /// An executor for the next statement of a transaction.
    pub fn new(host: &'a dyn Host, transaction: &'a mut Transaction, context: Context<'a>) -> Self {
        let (start, (pins, overlays, conflicts, backoff, count)) = (transaction.savepoint(), Default::default());
        Self {
            host,
            transaction,
            context,
            start,
            pins,
            overlays,
            resolves_conflicts: false,
            holds_writes: false,
            conflicts,
            backoff,
            count,
        }
    }

    /// Lets the queries in `sql` see the earlier writes. Without a block, those are sent.
    pub(super) async fn show_writes(&mut self, sql: &str) -> Result<()> {
        if self.context.block.is_some() {
            self.pins.clear();
            self.overlays = self.transaction.overlays(self.host, sql, &mut self.pins).await?;
        } else if !self.transaction.tables_in(self.host, sql).is_empty() {
            self.transaction.flush(self.host).await?;
        }
        Ok(())
    }

    /// Without a block, sends the earlier writes, so that the buffer will have only those of this statement.
    pub(super) async fn isolate(&mut self) -> Result<()> {
        if self.context.block.is_none() {
            self.transaction.flush(self.host).await?;
            self.start = self.transaction.savepoint();
        }
        Ok(())
    }

    /// Keeps all writes of the statement in the buffer. Those of a long batch of statements must not fill it.
    pub(super) async fn reserve_buffer(&mut self) -> Result<()> {
        self.holds_writes = true;
        if self.transaction.pending.position() > CHUNK_ROWS { self.isolate().await } else { Ok(()) }
    }

    /// Whether the buffer was sent during the statement.
    pub(super) fn has_sent(&self) -> bool {
        self.transaction.position_of(self.start).is_none()
    }

    pub(super) async fn query(&mut self, sql: String, inputs: Inputs) -> Result<(SchemaRef, Batches)> {
        let arguments = self.context.arguments.iter().map(|(ty, datum)| Argument { ty: *ty, value: datum.constant() }).collect();
        let query = Query { sql, inputs: self.overlays.iter().cloned().chain(inputs).collect() };
        let (schema, batches) = self.host.run(query, arguments, self.pins.clone()).await?;
        let read = pins_of(&schema);
        if self.count == 0 {
            self.transaction.check_overlaid(&read)?;
        }
        self.pins.extend(read);
        Ok((schema, batches))
    }

    /// Whether the buffer has a write of this statement to a row.
    pub(super) fn has_written(&self, table: &Table, key: &Bytes) -> bool {
        self.transaction.pending.last(table.id, key).is_some_and(|at| at >= self.transaction.position_of(self.start).unwrap_or(0))
    }

    pub(super) fn push(&mut self, table: &Arc<Table>, change: Change) -> Result<()> {
        self.transaction.pending.push(table, change);
        self.count += 1;
        self.context.block.map_or(Ok(()), |atomicity| self.transaction.check_atomic(atomicity))
    }

    /// Sends the buffer if it is full. A block does so only after DDL, which has already made it irreversible.
    pub(super) async fn make_room(&mut self) -> Result<()> {
        tokio::task::consume_budget().await;
        match self.context.block {
            _ if !self.transaction.pending.is_full() => Ok(()),
            Some(_) if self.transaction.progress.definitions == 0 => Err(buffer_full("commit more often, or use autocommit")),
            _ if self.holds_writes => Err(buffer_full("change fewer rows at a time, or leave out RETURNING")),
            _ => self.send().await,
        }
    }

    async fn send(&mut self) -> Result<()> {
        let conflicts = self.transaction.send(self.host, !self.resolves_conflicts).await?;
        self.count -= conflicts.len() as u64;
        self.conflicts.extend(conflicts);
        if self.conflicts.len() > MAX_CONFLICTS {
            let message = format!("other writers have changed more than {MAX_CONFLICTS} of the statement's rows");
            return Err(Error::refused(message).with_reason(Reason::SerializationFailure));
        }
        Ok(())
    }

    /// Sends the statement's writes, and returns the keys to evaluate again. `None` if all rows are done.
    pub(super) async fn next_attempt(&mut self, table: &Table) -> Result<Option<BTreeSet<Bytes>>> {
        self.send().await?;
        if self.conflicts.is_empty() {
            return Ok(None);
        }
        let is_first = self.backoff.is_none();
        let backoff = self.backoff.get_or_insert_with(|| Backoff::with_timeout(CONFLICT_TIMEOUT).with_max_delay(MAX_CONFLICT_DELAY));
        if is_first || backoff.sleep(None).await { Ok(Some(std::mem::take(&mut self.conflicts))) } else { Err(conflict(table)) }
    }

    /// Checks that the principal may write rows of a table on a condition, whose outcome reveals `columns`.
    pub(super) async fn check_conditional(&self, table: &Arc<Table>, columns: Option<&[String]>) -> Result<()> {
        if table.spec.append_only || table.is_metrics() {
            let (kind, deletes) =
                if table.is_metrics() { ("a metrics table", ", or POST /api/v1/admin/tsdb/delete_series") } else { ("append-only", "") };
            let message =
                format!("table '{}' is {kind}, so this statement cannot change its rows: use a plain INSERT{deletes}", table.name);
            return Err(Reason::WrongObjectType.error(message));
        }
        self.host.authorize_read(table, columns).await
    }
}

pub(super) fn buffer_full(advice: &str) -> Error {
    Reason::ProgramLimitExceeded
        .error(format!("the transaction's write buffer of at most {} MiB is full: {advice}", MAX_PENDING_BYTES >> 20))
}
