//! Sends the write buffer: locks its rows, stages them when it is full, and commits.

use super::pending::{Base, Change};
use super::state::Transaction;
use crate::host::{Host, Writes};
use crate::limits::{MAX_PENDING_BYTES, MAX_STAGED_ROWS};
use crate::metrics::{COMMIT, StatementMeter, WRITE_CONFLICTS, WRITTEN_ROWS};
use crate::rows::{Target, is_relational};
use bytes::Bytes;
use cluster_client::{Coordinator, TableWrites};
use common::ids::TableId;
use common::schema::Table;
use common::transaction::RowWrite;
use common::value::Value;
use common::value::text::shown;
use common::{Error, Reason, Result};
use std::sync::Arc;

pub(crate) fn duplicate_key(table: &Table, key: &Bytes) -> Error {
    let parts = table.key_schema().decode(key).unwrap_or_default();
    let parts = table.key.iter().zip(&parts).filter(|(part, _)| !part.hidden);
    let values: Vec<_> = parts.map(|(_, value)| value.as_ref().map_or_else(|| "null".to_owned(), Value::to_text)).collect();
    let (name, key, values) = (table.name.rsplit('.').next().unwrap_or_default(), Target::key_of(table).join(", "), values.join(", "));
    let message = format!("duplicate key value violates unique constraint \"{name}_pkey\": ({key})=({}) already exists", shown(&values));
    Error::already_exists(message).with_reason(Reason::UniqueViolation)
}

pub(crate) fn conflict(table: &Table) -> Error {
    Error::refused(format!("could not serialize access due to concurrent update of '{}'", table.name))
        .with_reason(Reason::SerializationFailure)
}

impl Transaction {
    /// Applies all writes or none. It fails if another writer has changed one of the rows that they depend on.
    pub async fn commit(&mut self, host: &dyn Host) -> Result<()> {
        if !self.has_writes() {
            return Ok(());
        }
        self.commits += 1;
        let meter = StatementMeter::start(COMMIT);
        let committed = meter.finish(match Box::pin(self.check_unique_at_commit(host)).await {
            Ok(()) => self.commit_serials(host).await,
            duplicate => duplicate,
        });
        self.discard();
        committed?;
        for (table, columns) in std::mem::take(&mut self.restarts) {
            host.cluster().restart_sequences(&table).await?;
            for (column, sequence) in &columns {
                if sequence.is_set {
                    host.cluster().set_sequence(&table, column, sequence.next).await?;
                }
            }
        }
        Ok(())
    }

    /// Commits, unless another transaction has restarted a sequence that this one has drawn from. It could repeat those numbers.
    async fn commit_serials(&mut self, host: &dyn Host) -> Result<()> {
        if let Some(table) = self.restarted_by_other(host, self.written_tables().into_values()) {
            let message = format!("another transaction has restarted the sequences of '{table}': run the transaction again");
            return Err(Error::refused(message).with_reason(Reason::SerializationFailure));
        }
        let drawn: Vec<Arc<Table>> =
            self.written_tables().into_values().filter(|table| self.drawn.contains_key(&table.id)).cloned().collect();
        if self.restarts.is_empty() {
            self.send(host, true).await?;
        } else {
            Box::pin(self.commit_restarts(host)).await?;
        }
        // The commit may have waited for the lock of that TRUNCATE.
        if let Some(table) = self.restarted_by_other(host, drawn.iter()) {
            self.warnings.insert(format!(
                "another transaction restarted the sequences of '{table}' during this commit: check its serial columns for repeated values"
            ));
        }
        Ok(())
    }

    /// The name of a table whose restart version has changed since the first draw. An own restart has removed the drawn numbers.
    fn restarted_by_other<'a>(&self, host: &dyn Host, mut tables: impl Iterator<Item = &'a Arc<Table>>) -> Option<String> {
        let has_changed = |id: TableId| self.drawn.get(&id).is_some_and(|version| *version != host.cluster().restart_version(id));
        let is_own = |id: TableId| self.restarts.iter().any(|(table, _)| table.id == id);
        tables.find(|table| has_changed(table.id) && !is_own(table.id)).map(|table| table.name.clone())
    }

    /// Commits while other writers wait to draw from the restarted sequences.
    async fn commit_restarts(&mut self, host: &dyn Host) -> Result<()> {
        let restarted: Vec<Arc<Table>> = self.restarts.iter().map(|(table, _)| table.clone()).collect();
        let tables: Vec<&Table> = restarted.iter().map(Arc::as_ref).collect();
        host.cluster().begin_restart(&tables).await?;
        let sent = self.send(host, true).await;
        if sent.is_err() {
            // If this fails too, the restart expires.
            let _ = host.cluster().cancel_restart(&tables).await;
        }
        sent
    }

    /// Commits before the end of the transaction, with a warning.
    pub async fn commit_early(&mut self, host: &dyn Host, why: &str) -> Result<()> {
        if self.has_writes() {
            self.commit(host).await?;
            self.warnings
                .insert(format!("the rows of this transaction so far are committed for good, and its row locks have ended: {why}"));
        }
        Ok(())
    }

    /// Empties the full buffer. What cannot be staged is committed if `may_commit`.
    pub(crate) async fn spill(&mut self, host: &dyn Host, may_commit: bool) -> Result<()> {
        let unstageable = self.pending.tables().find(|table| table.is_metrics() || table.spec.change_stream.is_some()).cloned();
        let limit = match unstageable {
            Some(table) => {
                format!("one commit can write {} MiB with '{}', which has metrics or a change stream", MAX_PENDING_BYTES >> 20, table.name)
            }
            None if self.sent.rows >= MAX_STAGED_ROWS => format!("one commit can write {MAX_STAGED_ROWS} rows"),
            None => return self.send(host, false).await,
        };
        if may_commit {
            self.commit_early(host, &limit).await
        } else {
            Err(Reason::ProgramLimitExceeded.error(format!("{limit}: commit more often")))
        }
    }

    /// Locks the rows of `table` from a position of the buffer on. Withdraws and returns those that another writer has changed.
    pub(crate) async fn lock_since(&mut self, host: &dyn Host, table: &Arc<Table>, position: usize) -> Result<Vec<Bytes>> {
        let changes = self.pending.since(position).filter(|change| change.base.is_condition());
        let mut rows: Vec<_> =
            changes.map(|change| RowWrite::check(change.row.key.clone(), change.base.clone().into_condition())).collect();
        if rows.is_empty() || self.pending.is_emptied(table.id) {
            return Ok(Vec::new());
        }
        rows.sort_unstable_by(|a, b| a.row.key.cmp(&b.row.key));
        rows.dedup_by(|a, b| a.row.key == b.row.key);
        let conflicts = self.sent.coordinator.get_or_insert_with(|| Coordinator::new(host.cluster().clone())).lock(table, rows).await?;
        WRITE_CONFLICTS.inc_by(conflicts.len() as u64);
        conflicts.iter().for_each(|key| self.pending.withdraw(table.id, key));
        // The client has seen the results of earlier statements, so those cannot be evaluated again.
        if conflicts.iter().any(|key| self.pending.base(table.id, key).is_some()) { Err(conflict(table)) } else { Ok(conflicts) }
    }

    async fn send(&mut self, host: &dyn Host, commits: bool) -> Result<()> {
        let (mut pending, staged) = (std::mem::take(&mut self.pending), self.sent.tables.values().cloned().collect());
        let (mut tables, mut updated) = (Vec::new(), Vec::new());
        self.flushes += 1;
        for (table, changes) in pending.drain() {
            self.progress.is_unrepeatable |= is_relational(&table) || changes.iter().any(|change| !matches!(change.base, Base::Unread));
            self.sent.rows += changes.iter().filter(|change| !change.row.mutations.is_empty()).count();
            self.sent.tables.entry(table.id).or_insert_with(|| table.clone());
            updated.extend(
                changes.iter().filter(|change| matches!(change.base, Base::Read(_))).map(|change| (table.id, change.row.key.clone())),
            );
            let rows = changes.into_iter().map(|Change { row, base }| RowWrite { row, condition: base.into_condition() }).collect();
            tables.push(TableWrites { truncates: pending.is_emptied(table.id), table, rows });
        }
        let (before, truncations) = (self.progress.rows, tables.iter().filter(|writes| writes.truncates).count());
        let failed = host.write(Writes { tables, staged, coordinator: &mut self.sent.coordinator, commits }, &mut self.progress).await?;
        if let Some(row) = failed {
            WRITE_CONFLICTS.inc();
            let table = self.sent.tables.get(&row.0).ok_or_else(|| Error::internal("a conflict names a table that was not written"))?;
            return Err(if updated.contains(&row) { conflict(table) } else { duplicate_key(table, &row.1) });
        }
        if commits {
            WRITTEN_ROWS.inc_by(self.sent.rows as u64);
            self.progress.rows = before + std::mem::take(&mut self.sent).rows;
            self.progress.definitions += truncations;
            self.commits += 1;
        }
        Ok(())
    }
}
