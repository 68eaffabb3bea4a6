//! `CHECK` and `UNIQUE` for the rows that a statement has buffered.

use super::relation::rows_input;
use super::state::Executor;
use crate::host::Query;
use crate::rows::batch_of;
use crate::transaction::{UniqueValue, value_of};
use crate::values::{Datum, rows_of};
use common::row::Row;
use common::schema::{Table, TableConstraint};
use common::{Reason, Result};
use futures::TryStreamExt;
use sql_dialect::lexer::tokens;
use sql_dialect::time_zone::in_zone;
use std::collections::BTreeSet;

const ROWS: &str = "$checked";

impl Executor<'_> {
    /// Checks the rows since the last call. The commit searches for duplicates, but a statement in a block must also fail at its end.
    pub(super) async fn check_constraints(&mut self, is_last: bool) -> Result<()> {
        let Some((table, keys)) = self.unchecked.take() else { return Ok(()) };
        let (mut before, mut after) = (Vec::new(), Vec::new());
        for key in keys {
            let old = self.transaction.pending.base(table.id, &key).and_then(|base| base.row().cloned());
            if let Some(new) = self.transaction.pending.image(table.id, &key, old.clone()) {
                before.push(old);
                after.push(new);
            }
        }
        for zone in BTreeSet::from_iter(table.spec.table_constraints.iter().map(TableConstraint::zone)) {
            Box::pin(self.check_conditions(&table, zone, &after)).await?;
        }
        for constraint in Vec::from_iter(table.spec.sql_constraints().filter(|constraint| constraint.is_unique())) {
            let mut values: Vec<UniqueValue> = Vec::new();
            for (old, new) in before.iter().zip(&after) {
                let old = old.as_ref().and_then(|old| value_of(&table, constraint, old));
                if let Some(value) = value_of(&table, constraint, new).filter(|value| Some(value) != old.as_ref()) {
                    self.transaction.unique.add(&table, constraint, value.clone(), &new.key)?;
                    values.push(value);
                }
            }
            if is_last && self.context.block.is_some() {
                Box::pin(self.transaction.check_unique(self.host, &table, constraint, &values.iter().collect())).await?;
            }
        }
        Ok(())
    }

    async fn check_conditions(&self, table: &Table, zone: &str, rows: &[Row]) -> Result<()> {
        let checks = Vec::from_iter(
            table.spec.table_constraints.iter().filter(|rule| rule.zone() == zone).filter_map(|rule| Some((&rule.name, rule.condition()?))),
        );
        if checks.is_empty() || rows.is_empty() {
            return Ok(());
        }
        // A spec from a file has not passed the grammar of DDL, and the query has the rights of the writer.
        if let Some((name, _)) = checks.iter().find(|(_, text)| tokens(text).any(|token| token.is("select") || token.is("table"))) {
            return Err(Reason::FeatureNotSupported.error(format!("the constraint \"{name}\" has a subquery: drop it")));
        }
        let cases: String = checks.iter().enumerate().map(|(at, (_, text))| format!("when ({text}) is false then {at} ")).collect();
        let sql = format!("select min(case {cases}end) from \"{ROWS}\".\"{ROWS}\".\"{ROWS}\"");
        let inputs = vec![rows_input(table, [ROWS; 3], batch_of(table, rows)?)];
        let (_, mut batches) = self.host.run(Query { sql: in_zone(&sql, zone), inputs }, Vec::new(), Vec::new()).await?;
        while let Some(batch) = batches.try_next().await? {
            if let Some(Datum::Int(at)) = rows_of(&batch)?.concat().pop() {
                let name = checks.get(at as usize).map_or("", |(name, _)| name);
                return Err(
                    Reason::CheckViolation.error(format!("new row for relation \"{}\" violates check constraint \"{name}\"", table.name))
                );
            }
        }
        Ok(())
    }
}
