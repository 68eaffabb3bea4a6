//! The search for duplicates of unique values.
//!
//! Commits that add such values to a table take turns. Each stages a write without effect on one agreed key, searches the committed rows,
//! and then commits. Unlike a plain lock, a staged write is never lost without aborting its transaction.

use super::state::Transaction;
use super::unique_values::{Holders, UniqueValue, value_of};
use crate::host::{Host, Query};
use crate::limits::CHUNK_ROWS;
use crate::rows::{keys_of, overlay_of};
use bytes::Bytes;
use cluster_client::{Coordinator, TableWrites};
use common::key::KeyRange;
use common::row::{Columns, Mutation, ReadSpec, RowMutation};
use common::schema::{StoredQualifier, Table, TableConstraint};
use common::time::TimeRange;
use common::transaction::{Condition, RowWrite};
use common::value::text::shown;
use common::value::{Value, ValueType};
use common::{Error, Reason, Result};
use futures::TryStreamExt;
use query::client::{Input, TARGET_CATALOG, key_columns};
use sql_dialect::lexer::quoted_name;
use std::collections::HashSet;
use std::sync::Arc;

/// A query, which can use an index, finds up to this many values of so many bytes together. A scan finds more.
const MAX_QUERIED_VALUES: usize = 1_024;
const MAX_QUERIED_BYTES: usize = 64 << 10;
/// Each part of the agreed key has the first of these that is valid for it.
const AGREED_PARTS: [&str; 8] =
    ["", "00:00:00", "1970-01-01", "-9223372036854775807", "0", "false", "00000000-0000-0000-0000-000000000000", "[]"];
/// The cell that the staged write deletes. No attribute has this name, which is not UTF-8.
const UNUSED_QUALIFIER: &[u8] = b"\xffunique";

type Wanted<'a> = HashSet<&'a UniqueValue>;

fn agreed_key(table: &Table) -> Result<Bytes> {
    let schema = table.key_schema();
    let parts = schema.unsalted().iter().map(|part| {
        let mut values = AGREED_PARTS.iter().filter_map(|text| Value::parse(part.codec.ty, text).ok());
        values.find(|value| table.check_value(&part.name, Some(value)).is_ok())
    });
    schema.encode_unsalted(&Vec::from_iter(parts))
}

fn text_of(table: &Table, column: &str, cell: &Bytes) -> String {
    table.spec.type_of(column).and_then(|ty| Value::from_cell(ty, cell).ok()).map(|value| value.to_text()).unwrap_or_default()
}

/// A condition that the rows with these values meet.
fn condition(table: &Table, constraint: &TableConstraint, values: &Wanted<'_>) -> Option<String> {
    if values.len() > MAX_QUERIED_VALUES || values.iter().copied().flatten().map(Bytes::len).sum::<usize>() > MAX_QUERIED_BYTES {
        return None;
    }
    let has_literals =
        |name: &str| matches!(table.spec.type_of(name), Some(ValueType::Int64 | ValueType::String | ValueType::Uuid | ValueType::Date));
    let tests = constraint.columns.iter().enumerate().filter(|(_, name)| has_literals(name)).map(|(at, name)| {
        let literals = values.iter().map(|value| format!("'{}'", text_of(table, name, &value[at]).replace('\'', "''")));
        format!("{} in ({})", quoted_name(name), Vec::from_iter(literals).join(", "))
    });
    Some(Vec::from_iter(tests).join(" and ")).filter(|text| !text.is_empty())
}

/// The keys of the rows that meet a condition. `None` if a scan costs less than reading them.
async fn matching_keys(host: &dyn Host, table: &Table, condition: &str) -> Result<Option<Vec<Bytes>>> {
    let (mut path, mut inputs, mut keys) = (Vec::from_iter(table.name.split('.').map(quoted_name)), Vec::new(), Vec::new());
    if table.spec.has_row_id() {
        path.insert(0, quoted_name(TARGET_CATALOG));
        inputs.push((Input::Target(table.id), overlay_of(table, Vec::new())?));
    }
    let columns = Vec::from_iter(key_columns(table).iter().map(|name| quoted_name(name))).join(", ");
    let sql = format!("select {columns} from {} where {condition}", path.join("."));
    let (_, mut batches) = host.run(Query { sql, inputs }, Vec::new(), Vec::new()).await?;
    while let Some(batch) = batches.try_next().await? {
        keys.extend(keys_of(table, &batch)?);
        if keys.len() > MAX_QUERIED_VALUES {
            return Ok(None);
        }
    }
    Ok(Some(keys))
}

/// The committed rows with these values.
async fn stored_holders(host: &dyn Host, table: &Arc<Table>, constraint: &TableConstraint, values: &Wanted<'_>) -> Result<Holders> {
    let keys = match condition(table, constraint, values) {
        Some(condition) => matching_keys(host, table, &condition).await?,
        None => None,
    };
    let (ranges, mut found) =
        (keys.map_or_else(|| vec![KeyRange::ALL], |keys| keys.iter().map(|key| KeyRange::single(key)).collect()), Holders::new());
    if ranges.is_empty() {
        return Ok(found);
    }
    let columns = Vec::from_iter(
        constraint.columns.iter().filter_map(|name| table.column(name)).map(|column| (column.family, Some(column.stored()))),
    );
    let mut stream = host.cluster().read(
        table,
        ReadSpec { ranges, columns: Columns::Some(columns), keep_empty_rows: true, ..ReadSpec::default() },
        None,
    );
    while let Some(rows) = stream.try_next().await? {
        for row in rows {
            if let Some(value) = value_of(table, constraint, &row).filter(|value| values.contains(value)) {
                found.entry(value).or_default().push(Bytes::copy_from_slice(&row.key));
            }
        }
    }
    Ok(found)
}

impl Transaction {
    /// Those of the values that at least `least` rows have, as the transaction sees them.
    pub(crate) async fn holders(
        &self,
        host: &dyn Host,
        table: &Arc<Table>,
        constraint: &TableConstraint,
        values: &Wanted<'_>,
        least: usize,
    ) -> Result<Holders> {
        let has_stored = !values.is_empty() && !self.pending.is_emptied(table.id);
        let mut stored = if has_stored { stored_holders(host, table, constraint, values).await? } else { Holders::new() };
        let (own, mut candidates, mut found) = (self.unique.of(table, constraint), Vec::new(), Holders::new());
        for value in values {
            let mut keys = stored.remove(*value).unwrap_or_default();
            keys.extend(own.and_then(|own| own.get(*value)).into_iter().flatten().cloned());
            if keys.len() >= least {
                candidates.append(&mut keys);
            }
        }
        candidates.sort_unstable();
        candidates.dedup();
        for keys in candidates.chunks(CHUNK_ROWS) {
            let rows = self.read(host, table, keys, None).await?;
            for row in keys.iter().filter_map(|key| self.state(table, key, &rows).row) {
                if let Some(value) = value_of(table, constraint, &row).filter(|value| values.contains(value)) {
                    found.entry(value).or_default().push(row.key);
                }
            }
        }
        found.retain(|_, keys| keys.len() >= least);
        Ok(found)
    }

    pub(crate) async fn check_unique(
        &self,
        host: &dyn Host,
        table: &Arc<Table>,
        constraint: &TableConstraint,
        values: &Wanted<'_>,
    ) -> Result<()> {
        let Some(value) = self.holders(host, table, constraint, values, 2).await?.into_keys().min() else { return Ok(()) };
        let value = Vec::from_iter(constraint.columns.iter().zip(&value).map(|(name, cell)| text_of(table, name, cell))).join(", ");
        let (name, columns) = (&constraint.name, constraint.columns.join(", "));
        let message = format!("duplicate key value violates unique constraint \"{name}\": ({columns})=({}) already exists", shown(&value));
        Err(Error::already_exists(message).with_reason(Reason::UniqueViolation))
    }

    /// Takes the turn early, so that a statement sees all earlier values, and holds no row lock while it waits.
    pub(crate) async fn lock_unique(&mut self, host: &dyn Host, table: &Arc<Table>) -> Result<()> {
        let coordinator = self.sent.coordinator.get_or_insert_with(|| Coordinator::new(host.cluster().clone()));
        coordinator.lock(table, vec![RowWrite::check(agreed_key(table)?, Condition::Always)]).await.map(drop)
    }

    pub(super) async fn check_unique_at_commit(&mut self, host: &dyn Host) -> Result<()> {
        let mut tables = Vec::from_iter(self.written_tables().into_values().cloned());
        tables.retain(|table| table.spec.table_constraints.iter().any(|constraint| self.unique.of(table, constraint).is_some()));
        for table in tables {
            let qualifier = StoredQualifier::Named(Bytes::from_static(UNUSED_QUALIFIER)).encode();
            let mutations = vec![Mutation::DeleteColumn { family: table.marker_family(), qualifier, timestamps: TimeRange::ALL }];
            let rows = vec![RowWrite { row: RowMutation { key: agreed_key(&table)?, mutations }, condition: Condition::Always }];
            let coordinator = self.sent.coordinator.get_or_insert_with(|| Coordinator::new(host.cluster().clone()));
            coordinator.stage(vec![TableWrites { table: table.clone(), truncates: false, rows }]).await?;
            for constraint in &table.spec.table_constraints {
                let values = self.unique.of(&table, constraint).map(|own| own.keys().collect()).unwrap_or_default();
                self.check_unique(host, &table, constraint, &values).await?;
            }
        }
        Ok(())
    }
}
