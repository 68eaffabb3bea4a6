//! `DELETE` by key. It is a blind write, so it needs neither a query nor the right to read.

use super::relation::Relation;
use super::state::Executor;
use crate::limits::{MAX_PENDING_BYTES, MAX_VALUES};
use crate::rows::{Target, is_relational};
use crate::syntax::{Body, Dml, Equality, Modify, Term, key_condition};
use crate::transaction::{Base, Change};
use crate::values::Datum;
use bytes::Bytes;
use cluster_client::kept_rollups;
use common::key::KeyRange;
use common::row::{Columns, Mutation, ReadSpec, RowMutation};
use common::schema::Table;
use common::{Error, Reason, Result};
use futures::TryStreamExt;
use query::client::{PgType, Scalar};
use sql_dialect::client::SessionZone;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) struct KeyDelete<'d> {
    /// The key columns.
    pub target: Target,
    /// The comparisons of each alternative, in the order of those columns.
    pub alternatives: Vec<Vec<&'d Equality>>,
}

impl<'d> KeyDelete<'d> {
    pub(super) fn of(table: &Arc<Table>, alternatives: &'d [Vec<Equality>]) -> Option<Self> {
        let names = Some(Target::key_of(table)).filter(|names| !names.is_empty())?;
        let ordered = |parts: &'d Vec<Equality>| -> Option<Vec<_>> {
            names.iter().map(|name| parts.iter().find(|part| part.column == *name).filter(|_| parts.len() == names.len())).collect()
        };
        let alternatives = alternatives.iter().map(ordered).collect::<Option<_>>()?;
        Some(Self { target: Target::new(table.clone(), Some(&names)).ok()?, alternatives })
    }
}

/// Whether the values of a [`KeyDelete`] may have failed because they are not constants, as in `id = parent + 1`.
pub(super) fn needs_row(error: &Error) -> bool {
    matches!(error.reason, Some(Reason::UndefinedColumn | Reason::UndefinedTable | Reason::SyntaxError))
}

impl Executor<'_> {
    /// `None` for any other statement. A table created in SQL prefers a conditional write, whose count is exact under concurrency.
    pub(super) fn key_delete<'d>(&self, dml: &'d Dml, table: &Arc<Table>) -> Option<KeyDelete<'d>> {
        let Body::Modify(_, Some(alternatives)) = &dml.body else { return None };
        if table.spec.append_only || (is_relational(table) && self.host.is_unrestricted(table)) {
            return None;
        }
        KeyDelete::of(table, alternatives)
    }

    /// The keys of an `UPDATE` or `DELETE` that reads only the rows that it names. Its overlay then does not grow with the transaction.
    pub(super) async fn named_keys(&mut self, relation: Relation<'_>, modify: &Modify) -> Option<BTreeSet<Bytes>> {
        if !self.transaction.has_writes() || modify.source.is_some() || !relation.dml.queries().is_empty() {
            return None;
        }
        let condition = key_condition::parse(modify.condition.as_deref()?)?;
        let KeyDelete { target, alternatives } = KeyDelete::of(relation.table, &condition)?;
        let operands: Vec<_> = alternatives.iter().flatten().map(|part| &part.operand).collect();
        if operands.iter().any(|operand| matches!(operand.term, Term::Expression(_))) {
            return None;
        }
        keys(&target, &alternatives, self.evaluate("", operands).await.ok()?, self.context.zone).ok()
    }

    /// Returns the number of rows that existed, or `None` if the condition needs a query after all.
    pub(super) async fn delete_keys(&mut self, with: &str, KeyDelete { target, alternatives }: KeyDelete<'_>) -> Result<Option<u64>> {
        let operands = alternatives.iter().flatten().map(|part| &part.operand).collect();
        let values = match self.evaluate(with, operands).await {
            Err(error) if needs_row(&error) => return Ok(None),
            values => values?,
        };
        let (table, keys) = (target.table(), keys(&target, &alternatives, values, self.context.zone)?);
        // The write would fail too, but only after that of the other keys.
        if let Some(why) = keys.iter().filter(|_| table.is_metrics()).find_map(|key| kept_rollups(table, &KeyRange::single(key))) {
            return Err(Reason::FeatureNotSupported.error(why));
        }
        let pending = |key: &Bytes| self.transaction.pending.exists(table.id, key);
        let stored: Vec<_> = keys.iter().filter(|key| pending(key).is_none()).map(|key| KeyRange::single(key)).collect();
        let inserted = keys.iter().filter(|key| pending(key) == Some(true)).count();
        let count = inserted + self.count_existing(&target, stored).await?;
        for key in keys {
            self.push(table, Change { row: RowMutation { key, mutations: vec![Mutation::DeleteRow] }, base: Base::Unread })?;
            self.make_room().await?;
        }
        Ok(Some(count as u64))
    }

    /// How many of these distinct keys have a row. For a principal that may not know, all of them count.
    async fn count_existing(&self, key: &Target, ranges: Vec<KeyRange>) -> Result<usize> {
        if ranges.is_empty() || !self.host.is_unrestricted(key.table()) {
            return Ok(ranges.len());
        }
        self.host.authorize_read(key.table(), Some(key.names())).await?;
        if self.transaction.has_staged(key.table()) || self.transaction.pending.is_emptied(key.table().id) {
            let keys: Vec<_> = ranges.into_iter().map(|range| range.start).collect();
            return Ok(self.transaction.read(self.host, key.table(), &keys, None).await?.len());
        }
        let spec = ReadSpec { ranges, columns: Columns::Some(Vec::new()), keep_empty_rows: true, ..ReadSpec::default() };
        self.host.cluster().read(key.table(), spec, None).try_fold(0, |count, rows| std::future::ready(Ok(count + rows.len()))).await
    }
}

/// The row keys that a condition names. `values` are those of all its comparisons, in order.
fn keys(target: &Target, alternatives: &[Vec<&Equality>], values: Vec<Datum>, zone: SessionZone) -> Result<BTreeSet<Bytes>> {
    let (mut values, mut keys, mut count, mut bytes) = (values.into_iter(), BTreeSet::new(), 0, 0);
    for parts in alternatives {
        let choices = parts.iter().zip(&mut values).enumerate().map(|(at, (part, value))| choices(target, at, part, value, zone));
        let choices = choices.collect::<Result<Vec<_>>>()?;
        for mut combination in 0..choices.iter().map(Vec::len).fold(1, usize::saturating_mul) {
            let mut row = Vec::new();
            for (at, column) in choices.iter().enumerate() {
                row.push(target.value(at, column[combination % column.len()].clone(), zone)?);
                combination /= column.len();
            }
            let key = target.row(&row)?.key;
            (count, bytes) = (count + 1, bytes + key.len());
            if count > MAX_VALUES || bytes > MAX_PENDING_BYTES {
                return Err(Reason::ProgramLimitExceeded
                    .error(format!("a DELETE can name {MAX_VALUES} keys of {} MiB: split it", MAX_PENDING_BYTES >> 20)));
            }
            keys.insert(key);
        }
    }
    Ok(keys)
}

/// The values of one key column that satisfy a comparison.
fn choices(target: &Target, column: usize, part: &Equality, value: Datum, zone: SessionZone) -> Result<Vec<Datum>> {
    let value = match value {
        Datum::Text(text) if part.is_any => Datum::parse(PgType { is_array: true, ..target.wire_type(column) }, &text, zone)?,
        value => value,
    };
    let mut choices = match value {
        Datum::Array(elements) if part.is_any => elements,
        value => vec![value],
    };
    if target.wire_type(column) == PgType::from(Scalar::Text) && choices.iter().any(|value| !matches!(value, Datum::Text(_) | Datum::Null))
    {
        let message = format!("column \"{}\" is text, and cannot be compared with another type: put the value in quotes", part.column);
        return Err(Reason::UndefinedFunction.error(message));
    }
    choices.retain(|value| (part.matches_null || *value != Datum::Null) && target.can_equal(column, value, zone));
    Ok(choices)
}
