//! The commit: buffered changes go in, and blind and conditional writes come out.

use super::pending::{Base, Change};
use super::reads::read_stored;
use super::state::Transaction;
use crate::host::{Host, TableWrites};
use crate::metrics::{COMMIT, StatementMeter, WRITTEN_ROWS};
use crate::rows::{Target, is_relational, unchanged};
use bytes::Bytes;
use common::conditional::CheckAndMutate;
use common::schema::Table;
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
    /// Sends the buffered writes. It fails if another writer has changed one of the rows that they depend on.
    pub async fn flush(&mut self, host: &dyn Host) -> Result<()> {
        if !self.has_writes() {
            return Ok(());
        }
        let meter = StatementMeter::start(COMMIT);
        let _latches = self.latch().await;
        meter.finish(self.send(host, true).await.map(drop))
    }

    /// Sends the buffered writes, and returns the keys of those whose rows have changed. With `fails_at_conflict`, those are an error.
    pub(crate) async fn send(&mut self, host: &dyn Host, fails_at_conflict: bool) -> Result<Vec<Bytes>> {
        if !self.has_writes() {
            return Ok(Vec::new());
        }
        let mut pending = std::mem::take(&mut self.pending);
        self.flushes += 1;
        let (is_validated, mut writes, mut vacant) = (fails_at_conflict && pending.rows() > 1, Vec::new(), Vec::new());
        for (table, changes) in pending.drain() {
            // The host refuses all writes if a table is gone, and knows whether it was dropped or rewritten.
            if is_validated && host.cluster().catalog().table_by_id(table.id).is_some() {
                validate(host, &table, &changes).await?;
            }
            self.progress.is_unrepeatable |= is_relational(&table) || changes.iter().any(|change| !matches!(change.base, Base::Unread));
            vacant.extend(
                changes.iter().filter(|change| matches!(change.base, Base::Vacant)).map(|change| (table.id, change.row.key.clone())),
            );
            writes.push(writes_of(table, changes));
        }
        let tables: Vec<_> = writes.iter().map(|writes| writes.table.clone()).collect();
        let before = self.progress.rows;
        let written = host.write(writes, fails_at_conflict, &mut self.progress).await;
        WRITTEN_ROWS.inc_by(self.progress.rows.saturating_sub(before) as u64);
        let conflicts = written?;
        if let Some(row) = conflicts.first().filter(|_| fails_at_conflict)
            && let Some(table) = tables.iter().find(|table| table.id == row.0)
        {
            return Err(if vacant.contains(row) { duplicate_key(table, &row.1) } else { conflict(table) });
        }
        Ok(conflicts.into_iter().map(|(_, key)| key).collect())
    }
}

/// Finds a conflict before the first write, unless it arises during the commit itself.
async fn validate(host: &dyn Host, table: &Arc<Table>, changes: &[Change]) -> Result<()> {
    let keys: Vec<_> = changes.iter().filter(|change| change.base.is_condition()).map(|change| change.row.key.clone()).collect();
    let stored = read_stored(host, table, &keys, None).await?;
    changes.iter().try_for_each(|Change { row, base }| match (base, stored.get(&row.key)) {
        (Base::Vacant, Some(_)) => Err(duplicate_key(table, &row.key)),
        (Base::Read(Some(old)), Some(new)) if old.has_same_values(new) => Ok(()),
        (Base::Read(Some(_)), _) | (Base::Read(None), Some(_)) => Err(conflict(table)),
        _ => Ok(()),
    })
}

fn writes_of(table: Arc<Table>, changes: Vec<Change>) -> TableWrites {
    let (mut blind, mut conditional) = (Vec::new(), Vec::new());
    for Change { row, base } in changes {
        if base.is_condition() {
            conditional.push(CheckAndMutate {
                key: row.key,
                predicate: unchanged(&table, base.row()),
                then: row.mutations,
                otherwise: Vec::new(),
            });
        } else {
            blind.push(row);
        }
    }
    TableWrites { table, blind, conditional }
}
