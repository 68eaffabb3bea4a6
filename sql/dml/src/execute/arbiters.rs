//! `ON CONFLICT` on unique constraints: proposed rows go in, and come out with the keys of the rows that they conflict with.

use super::state::Executor;
use crate::rows::applied;
use crate::syntax::{ConflictTarget, Insert, Operand, tokens};
use crate::transaction::{duplicate_key, value_of};
use common::row::RowMutation;
use common::schema::{Table, TableConstraint};
use common::{Error, Reason, Result};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// The unique constraints of a clause.
pub(super) struct Arbiters<'a> {
    constraints: Vec<&'a TableConstraint>,
    /// Whether the primary key is one too.
    has_key: bool,
    pub updates: bool,
}

pub(super) fn repeated_key() -> Error {
    Reason::CardinalityViolation.error("ON CONFLICT DO UPDATE command cannot affect row a second time: insert each key once")
}

impl<'a> Arbiters<'a> {
    /// `None` if the primary key decides alone.
    pub(super) fn of(table: &'a Table, insert: &Insert) -> Result<Option<Self>> {
        let Some(clause) = &insert.on_conflict else { return Ok(None) };
        let is_named = |constraint: &&TableConstraint| match &clause.target {
            ConflictTarget::Any => true,
            ConflictTarget::Columns(names) => BTreeSet::from_iter(names) == BTreeSet::from_iter(&constraint.columns),
            ConflictTarget::Constraint(name) => *name == constraint.name,
        };
        let constraints = Vec::from_iter(table.spec.sql_constraints().filter(|constraint| constraint.is_unique()).filter(is_named));
        let Some(first) = constraints.first() else { return Ok(None) };
        // The proposed row loses its own key.
        let is_lost = |name: String| table.key_part(&name).is_some() && !first.columns.contains(&name);
        let reads_key = |text: &str| {
            tokens(text)
                .zip(tokens(text).skip(2))
                .any(|(row, column)| row.name().as_deref() == Some("excluded") && column.name().is_none_or(is_lost))
        };
        let mut texts = clause
            .update
            .iter()
            .flat_map(|update| update.clauses[0].values.iter().filter_map(Operand::expression).chain(update.condition.as_deref()));
        if texts.any(reads_key) {
            return Err(
                Reason::FeatureNotSupported.error("after a conflict on a unique constraint, `excluded` has no primary key: use MERGE")
            );
        }
        Ok(Some(Self { constraints, has_key: matches!(clause.target, ConflictTarget::Any), updates: clause.update.is_some() }))
    }
}

impl Executor<'_> {
    /// Without `DO UPDATE`, the conflicting rows are left out.
    pub(super) async fn arbitrate(
        &mut self,
        table: &Arc<Table>,
        arbiters: &Arbiters<'_>,
        rows: Vec<RowMutation>,
    ) -> Result<Vec<RowMutation>> {
        self.check_constraints(false).await?;
        let mut searches = Vec::new();
        for constraint in &arbiters.constraints {
            let values = Vec::from_iter(rows.iter().map(|row| value_of(table, constraint, &applied(None, row)?)));
            let wanted = values.iter().flatten().collect();
            let holders = self.transaction.holders(self.host, table, constraint, &wanted, 1).await?;
            searches.push((values, holders));
        }
        let keys = Vec::from_iter(rows.iter().filter(|_| !table.spec.has_row_id()).map(|row| row.key.clone()));
        let (stored, mut taken, mut kept) = (self.transaction.read(self.host, table, &keys, None).await?, HashSet::new(), Vec::new());
        for (at, row) in rows.into_iter().enumerate() {
            let holder = searches.iter().find_map(|(values, holders)| holders.get(values[at].as_ref()?)?.first().cloned());
            let has_row = taken.contains(&row.key) || self.transaction.state(table, &row.key, &stored).row.is_some();
            let key = match holder {
                Some(_) if !arbiters.updates => continue,
                Some(key) if taken.contains(&key) => return Err(repeated_key()),
                Some(key) => key,
                None if has_row && arbiters.has_key => continue,
                None if has_row => return Err(duplicate_key(table, &row.key)),
                None => row.key,
            };
            searches.iter_mut().for_each(|(values, holders)| holders.extend(values[at].take().map(|value| (value, vec![key.clone()]))));
            taken.insert(key.clone());
            kept.push(RowMutation { key, mutations: row.mutations });
        }
        Ok(kept)
    }
}
