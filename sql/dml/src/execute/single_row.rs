//! `UPDATE` and `DELETE` of one row by its key, without a query. The new values are constants, or add an integer to their column.
//!
//! Whatever could fail or need a cast is left to the query, so both give the same results and errors.

use super::branch::Branch;
use super::key_delete::KeyDelete;
use super::relation::Relation;
use super::state::Executor;
use crate::rows::position;
use crate::syntax::{Action, Cursor, Operand, key_condition, tokens};
use crate::transaction::{Change, RowState};
use crate::values::Datum;
use bytes::Bytes;
use common::Result;
use common::row::{Mutation, Row, RowMutation};
use common::schema::Column;
use common::value::{Value, ValueType};
use query::client::Scalar;

/// `SET n = n + amount`, at a position among the assignments.
struct Increment<'t> {
    at: usize,
    column: &'t Column,
    amount: i64,
}

impl Increment<'_> {
    /// `None` for an overflow, and for a cell of another type.
    fn of(&self, row: &Row) -> Option<Datum> {
        let Ok(at) = position(&row.cells, self.column.family, &self.column.stored()) else { return Some(Datum::Null) };
        let Value::Int64(old) = Value::from_cell(ValueType::Int64, &row.cells[at].value).ok()? else { return None };
        old.checked_add(self.amount).map(Datum::Int)
    }
}

/// Whether every qualified name in `text` is a column of the target.
fn names_only_target(relation: Relation<'_>, text: &str) -> bool {
    let own = relation.dml.alias.as_deref().unwrap_or(relation.names().1);
    tokens(text).zip(tokens(text).skip(1)).all(|(qualifier, next)| !next.is(".") || qualifier.name().as_deref() == Some(own))
}

impl Executor<'_> {
    /// Returns false, and has buffered nothing, if the statement needs a query. The constants of `branch` are bound.
    pub(super) async fn modify_single_row(&mut self, branch: &Branch<'_>) -> Result<bool> {
        let (table, arm) = (branch.relation.table, &branch.arms[0]);
        let Some(key) = self.single_key(branch).await else { return Ok(false) };
        let Some(increments) = self.increments(branch).await else { return Ok(false) };
        loop {
            let stored = self.transaction.read(self.host, table, std::slice::from_ref(&key), None).await?;
            let RowState { base, row: Some(old) } = self.transaction.state(table, &key, &stored) else { return Ok(true) };
            let mut assigned = arm.constants.clone();
            for increment in &increments {
                let Some(sum) = increment.of(&old) else { return Ok(false) };
                assigned[increment.at] = Some(sum);
            }
            let row = match arm.clause.action {
                Action::Delete => RowMutation { key: key.clone(), mutations: vec![Mutation::DeleteRow] },
                _ => arm.target.update(&old, &arm.target.values(assigned, self.context.zone, self.context.now)?)?,
            };
            if row.key != key {
                return Ok(false);
            }
            self.transaction.warnings.extend(arm.target.warning.get().cloned());
            self.push(table, Change { row, base })?;
            if self.next_attempt(table).await?.is_none() {
                return self.make_room().await.map(|()| true);
            }
        }
    }

    /// The key of a condition that compares each key column with an integer or a text of its own type.
    async fn single_key(&mut self, Branch { relation, modify, .. }: &Branch<'_>) -> Option<Bytes> {
        if modify.source.is_some() || relation.dml.returns_rows() || !relation.dml.with.is_empty() || !self.nested.is_empty() {
            return None;
        }
        let condition = key_condition::parse(modify.condition.as_deref().filter(|text| names_only_target(*relation, text))?)?;
        let KeyDelete { target, alternatives } = KeyDelete::of(relation.table, &condition)?;
        let ([parts], mut values) = (&alternatives[..], Vec::new()) else { return None };
        for (at, part) in parts.iter().enumerate() {
            let datum = self.constant(&part.operand).await.filter(|_| !part.is_any)?;
            let scalar = match datum {
                Datum::Int(_) => Scalar::Int8,
                Datum::Text(_) if part.operand.ty.is_none() => Scalar::Text,
                _ => return None,
            };
            values.push(target.value(at, datum, self.context.zone).ok().filter(|_| target.wire_type(at) == scalar.into())?);
        }
        target.row(&values).ok().map(|row| row.key)
    }

    async fn increments<'t>(&mut self, branch: &Branch<'t>) -> Option<Vec<Increment<'t>>> {
        let (arm, mut increments) = (&branch.arms[0], Vec::new());
        for (at, value) in arm.clause.values.iter().enumerate().filter(|(at, _)| arm.constants[*at].is_none()) {
            let cursor = &mut Cursor::new(value.expression().filter(|text| names_only_target(branch.relation, text))?);
            let name = cursor.path().ok()?.pop().filter(|name| *name == arm.target.names()[at])?;
            let column = branch.relation.table.column(&name).filter(|column| column.ty == ValueType::Int64)?;
            let sign = if cursor.eat_any(&["+", "-"])? == "+" { 1 } else { -1 };
            let operand = Operand::parse(cursor).ok().filter(|_| cursor.is_at_end())?;
            let Datum::Int(amount) = self.constant(&operand).await? else { return None };
            increments.push(Increment { at, column, amount: amount.checked_mul(sign)? });
        }
        Some(increments)
    }

    async fn constant(&mut self, operand: &Operand) -> Option<Datum> {
        if operand.expression().is_some() { None } else { self.evaluate("", vec![operand]).await.ok()?.pop() }
    }
}
