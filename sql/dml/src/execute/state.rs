//! The state of one statement. All its queries read one version of each table, with the earlier writes of its transaction.

use crate::host::{Batches, Host, Inputs, Query};
use crate::limits::{CONFLICT_TIMEOUT, MAX_CONFLICTS};
use crate::transaction::{Atomicity, Change, Savepoint, Transaction, conflict, unreadable};
use crate::values::Datum;
use bytes::Bytes;
use common::backoff::Backoff;
use common::row::Mutation;
use common::schema::Table;
use common::time::Micros;
use common::{Error, Reason, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use query::client::{Argument, Input, PgType, Pins, notices_of, pins_of};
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
    /// The positions of the parameters that the client has declared as text, in ascending order.
    pub(super) text_parameters: &'a [usize],
    start: Savepoint,
    pub(super) pins: Pins,
    /// With the results of the statements inside `WITH`.
    pub(super) overlays: Inputs,
    /// For each of those, a query with its columns. All parts of such a statement read the rows from before it.
    pub(super) nested: Vec<String>,
    /// The keys that it has written to a table with `CHECK` or `UNIQUE`, until they are checked.
    pub(super) unchecked: Option<(Arc<Table>, BTreeSet<Bytes>)>,
    /// The target of a statement that locks its rows, and evaluates them again after a conflict. Only one outside a block does.
    pub(super) locked_table: Option<Arc<Table>>,
    /// Its rows before this point are locked.
    locked: Savepoint,
    pub(super) conflicts: BTreeSet<Bytes>,
    backoff: Option<Backoff>,
    /// The rows that were written or buffered.
    pub(super) count: u64,
    /// The earliest and the latest event time among them, without deleted rows.
    times: Option<[Micros; 2]>,
    /// The target and its sources, until they are recorded. An error waits, because the statement's own queries explain it better.
    pub(super) copied: Option<(common::ids::TableId, Result<Vec<common::schema::CopySource>>)>,
}

impl<'a> Executor<'a> {
    /// An executor for the next statement of a transaction.
    pub fn new(host: &'a dyn Host, transaction: &'a mut Transaction, context: Context<'a>) -> Self {
        let (start, (pins, overlays, conflicts, backoff, count)) = (transaction.savepoint(), Default::default());
        Self {
            host,
            transaction,
            context,
            text_parameters: &[],
            start,
            pins,
            overlays,
            locked_table: None,
            locked: start,
            conflicts,
            backoff,
            count,
            times: None,
            copied: None,
            nested: Vec::new(),
            unchecked: None,
        }
    }

    /// Names the parameters that the client has declared as text, by their ascending positions from 0.
    #[must_use]
    pub fn with_text_parameters(mut self, positions: &'a [usize]) -> Self {
        self.text_parameters = positions;
        self
    }

    /// Whether the transaction commits early, with a warning, where it would otherwise fail. DDL has made a block irreversible anyway.
    fn may_commit(&self) -> bool {
        self.context.block.is_none() || self.transaction.progress.definitions > 0
    }

    /// Lets the queries in `sql` see the earlier writes. `only` has the keys of a statement that reads no other rows.
    pub(super) async fn show_writes(&mut self, sql: &str, only: Option<&BTreeSet<Bytes>>) -> Result<()> {
        if !self.nested.is_empty() {
            return Ok(());
        }
        let obstacle = self.transaction.tables_in(self.host, sql).iter().find_map(|table| self.transaction.obstacle(self.host, table));
        if let Some(why) = obstacle.filter(|_| self.may_commit()) {
            self.transaction.commit_early(self.host, &why).await?;
            self.start = self.transaction.savepoint();
        }
        self.pins.clear();
        self.overlays = self.transaction.overlays(self.host, sql, &mut self.pins, only).await?;
        Ok(())
    }

    /// Has the statement lock the rows that it writes, unless it is in a block.
    pub(super) fn lock_writes(&mut self, table: &Arc<Table>) {
        self.locked_table = (self.context.block.is_none() && self.nested.is_empty()).then(|| table.clone());
    }

    /// Whether the buffer was sent during the statement.
    pub(super) fn has_sent(&self) -> bool {
        self.transaction.position_of(self.start).is_none()
    }

    pub(super) async fn query(&mut self, sql: String, inputs: Inputs) -> Result<(SchemaRef, Batches)> {
        let arguments = self.context.arguments.iter().map(|(ty, datum)| Argument { ty: *ty, value: datum.constant() }).collect();
        // A query without inputs can be cached.
        let has_effect =
            |(input, rows): &&(Input, RecordBatch)| rows.num_rows() > 0 || matches!(input, Input::Replacement(_) | Input::Table(_));
        let query = Query { sql, inputs: self.overlays.iter().filter(has_effect).cloned().chain(inputs).collect() };
        let (schema, batches) = self.host.run(query, arguments, self.pins.clone()).await?;
        let read = pins_of(&schema);
        if let Some(why) =
            self.transaction.missed_writes(self.host, &read, &self.overlays).filter(|_| self.count == 0 && self.nested.is_empty())
        {
            return Err(unreadable(&why));
        }
        // The target column decides the type.
        self.transaction.warnings.extend(notices_of(&schema).filter(|notice| !notice.ends_with("[integer-type]")).map(str::to_owned));
        self.pins.extend(read);
        Ok((schema, batches))
    }

    /// A query that plans without the results of the statements inside `WITH`.
    pub(super) fn without_nested(&self, sql: String) -> String {
        self.nested.iter().enumerate().fold(sql, |sql, (at, query)| sql.replace(&crate::syntax::nested_rows(at), query))
    }

    /// Whether the buffer has a write of this statement to a row.
    pub(super) fn has_written(&self, table: &Table, key: &Bytes) -> bool {
        self.transaction.pending.last(table.id, key).is_some_and(|at| at >= self.transaction.position_of(self.start).unwrap_or(0))
    }

    /// Whether a write from `position` of the buffer on replaces another of this statement.
    pub(super) fn has_repeats(&self, position: usize) -> bool {
        self.transaction.pending.has_repeats(self.transaction.position_of(self.start).unwrap_or(0), position)
    }

    pub(super) fn push(&mut self, table: &Arc<Table>, change: Change) -> Result<()> {
        if table.spec.sql_constraints().next().is_some() {
            self.unchecked.get_or_insert_with(|| (table.clone(), BTreeSet::new())).1.insert(change.row.key.clone());
        }
        let time = table.key_schema().event_time(&change.row.key).filter(|_| !matches!(change.row.mutations[..], [Mutation::DeleteRow]));
        if let Some(time) = time {
            let [earliest, latest] = self.times.unwrap_or([time; 2]);
            self.times = Some([earliest.min(time), latest.max(time)]);
        }
        self.transaction.pending.push(table, change);
        self.count += 1;
        self.context.block.map_or(Ok(()), |atomicity| self.transaction.check_atomic(atomicity))
    }

    /// Warns if the rows since the last call are too old or too new for a reader of `table`.
    pub(super) fn note_event_times(&mut self, table: &Table) {
        let notices = self.times.take().map(|times| self.host.write_notices(table, times));
        self.transaction.warnings.extend(notices.unwrap_or_default());
    }

    /// Stages the buffer if it is full.
    pub(super) async fn make_room(&mut self) -> Result<()> {
        tokio::task::consume_budget().await;
        if self.transaction.pending.is_full() {
            self.record_lineage().await?;
            self.lock().await?;
            self.check_constraints(false).await?;
            self.transaction.spill(self.host, self.may_commit()).await?;
        }
        Ok(())
    }

    /// Stores the sources of the statement's rows, which must happen before any of them commits.
    pub(super) async fn record_lineage(&mut self) -> Result<()> {
        if let Some((table, reads)) = self.copied.take_if(|_| self.count > 0) {
            self.transaction.warnings.extend(self.host.record_lineage(table, reads?).await?);
        }
        Ok(())
    }

    async fn lock(&mut self) -> Result<()> {
        let Some(table) = &self.locked_table else { return Ok(()) };
        let position = self.transaction.position_of(self.locked).unwrap_or(0);
        let conflicts = self.transaction.lock_since(self.host, table, position).await?;
        self.locked = self.transaction.savepoint();
        self.count -= conflicts.len() as u64;
        self.conflicts.extend(conflicts);
        if self.conflicts.len() > MAX_CONFLICTS {
            let message = format!("other writers have changed more than {MAX_CONFLICTS} of the statement's rows");
            return Err(Error::refused(message).with_reason(Reason::SerializationFailure));
        }
        Ok(())
    }

    /// Locks the statement's rows, and returns the keys to evaluate again. `None` if all rows are done.
    pub(super) async fn next_attempt(&mut self, table: &Table) -> Result<Option<BTreeSet<Bytes>>> {
        self.lock().await?;
        if self.conflicts.is_empty() {
            return Ok(None);
        }
        let is_first = self.backoff.is_none();
        let backoff = self.backoff.get_or_insert_with(conflict_backoff);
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

pub(super) fn conflict_backoff() -> Backoff {
    Backoff::with_timeout(CONFLICT_TIMEOUT).with_max_delay(MAX_CONFLICT_DELAY)
}
