//! `UPDATE`, `DELETE` and `MERGE`.
//!
//! A row that another writer has changed first is evaluated again as in PostgreSQL's `READ COMMITTED`: with its newest values, and with
//! all other rows at the statement's version.

use super::branch::{Arm, Branch, chunks};
use super::relation::{FromItem, Relation};
use super::returning::Returning;
use super::state::Executor;
use crate::rows::{applied, batch_of, keys_of, whole};
use crate::syntax::{Action, Modify, Scope, Verb};
use crate::transaction::{Base, Change, RowState, conflict, duplicate_key};
use bytes::Bytes;
use common::row::{Mutation, Row, RowMutation};
use common::schema::Table;
use common::{Error, Reason, Result};
use datafusion::arrow::array::RecordBatch;
use futures::TryStreamExt;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// One evaluation of a statement.
struct Pass<'p, 'a> {
    target: FromItem,
    returning: &'p mut Option<Returning<'a>>,
    /// After a conflict: the only keys that are written, and their newest rows.
    retried: Option<(BTreeSet<Bytes>, HashMap<Bytes, Row>)>,
    /// The rows that it has inserted, or would have apart from the retried keys.
    inserts: usize,
}

impl Pass<'_, '_> {
    fn covers(&self, key: &Bytes) -> bool {
        self.retried.as_ref().is_none_or(|(keys, _)| keys.contains(key))
    }
}

fn repeated_match() -> Error {
    Reason::CardinalityViolation.error("MERGE command cannot affect row a second time: let at most one source row match each target row")
}

impl Executor<'_> {
    pub(super) async fn modify<'a>(
        &mut self,
        relation: Relation<'a>,
        modify: &'a Modify,
        returning: &mut Option<Returning<'a>>,
    ) -> Result<()> {
        self.check_conditional(relation.table, None).await?;
        let mut branches = Branch::all(relation, modify)?;
        self.lock_writes(relation.table);
        let is_unique = |name: &String| relation.table.spec.sql_constraints().any(|rule| rule.is_unique() && rule.columns.contains(name));
        if self.locked_table.is_some()
            && branches.iter().flat_map(|branch| &branch.arms).any(|arm| arm.target.names().iter().any(is_unique))
        {
            self.transaction.lock_unique(self.host, relation.table).await?;
        }
        for branch in &mut branches {
            self.bind(branch).await?;
        }
        if let [only] = &branches[..]
            && self.modify_single_row(only).await?
        {
            return Ok(());
        }
        if modify.repeats_volatile_call(&relation.dml.sql, branches.len()) {
            let warning = "a subquery with a volatile function runs once for each column or kind of WHEN: store its rows in a table first";
            self.transaction.warnings.insert(warning.to_owned());
        }
        if relation.table.spec.has_row_id()
            && let Some(name) = relation.dml.whole_row().filter(|name| relation.table.column(name).is_none())
        {
            self.transaction.warnings.insert(format!("the whole row \"{name}\" includes the hidden column _row_id: name its columns"));
        }
        let keys = self.named_keys(relation, modify).await;
        self.show_writes(&relation.dml.sql, keys.as_ref()).await?;
        let inserts = self.pass(&branches, Pass { target: relation.stored(Vec::new())?, returning, retried: None, inserts: 0 }).await?;
        while let Some(keys) = self.next_attempt(relation.table).await? {
            self.retry(&branches, keys, inserts, returning).await?;
        }
        Ok(())
    }

    /// Evaluates the statement again for some rows. Its first pass had so many `inserts`.
    async fn retry<'a>(
        &mut self,
        branches: &[Branch<'a>],
        keys: BTreeSet<Bytes>,
        inserts: usize,
        returning: &mut Option<Returning<'a>>,
    ) -> Result<()> {
        let (relation, listed) = (branches[0].relation, Vec::from_iter(keys.clone()));
        let rows = self.transaction.read(self.host, relation.table, &listed, None).await?;
        let images: Vec<_> = listed.iter().map(|key| (key.clone(), self.transaction.state(relation.table, key, &rows).row)).collect();
        let (target, other_inserts) = if relation.dml.verb == Verb::Merge {
            let new_keys = listed.len() - self.read_pinned(relation.table, &listed).await?.len();
            (relation.stored(images)?, inserts.saturating_sub(new_keys))
        } else {
            (relation.only(batch_of(relation.table, &Vec::from_iter(images.into_iter().filter_map(|(_, row)| row)))?), 0)
        };
        returning.iter_mut().for_each(|returning| returning.forget(&keys));
        // A source row that has lost its match may now insert another key, which cannot be told from those that are done.
        if self.pass(branches, Pass { target, returning, retried: Some((keys, rows)), inserts: 0 }).await? > other_inserts {
            return Err(conflict(relation.table));
        }
        Ok(())
    }

    pub(super) async fn read_pinned(&self, table: &Arc<Table>, keys: &[Bytes]) -> Result<HashMap<Bytes, Row>> {
        let at = self.pins.iter().find(|(id, _)| *id == table.id).map(|(_, at)| at);
        self.transaction.read(self.host, table, keys, at).await
    }

    /// The stored rows that a pass has evaluated.
    async fn read_evaluated(&self, pass: &Pass<'_, '_>, table: &Arc<Table>, keys: Vec<Bytes>) -> Result<HashMap<Bytes, Row>> {
        match &pass.retried {
            Some((_, rows)) => Ok(keys.into_iter().filter_map(|key| rows.get(&key).map(|row| (key, row.clone()))).collect()),
            None => self.read_pinned(table, &keys).await,
        }
    }

    /// Buffers the changes of all branches, and returns [`Pass::inserts`].
    async fn pass(&mut self, branches: &[Branch<'_>], mut pass: Pass<'_, '_>) -> Result<usize> {
        for branch in branches {
            self.run_branch(branch, &mut pass).await?;
        }
        self.evaluate_returning(pass.returning).await?;
        Ok(pass.inserts)
    }

    async fn run_branch(&mut self, branch: &Branch<'_>, pass: &mut Pass<'_, '_>) -> Result<()> {
        let carried = pass.returning.as_ref().map(Returning::carried_items).unwrap_or_default();
        let (schema, mut batches) = self.open(branch, &pass.target, &carried).await?;
        pass.returning.iter_mut().for_each(|returning| returning.locate_carried(&schema, branch.width));
        let mut last_key = None;
        while let Some(batch) = batches.try_next().await? {
            for chunk in chunks(&batch, branch.chunk_rows()) {
                self.run_chunk(branch, &chunk, &mut last_key, pass).await?;
                self.make_room().await?;
            }
        }
        Ok(())
    }

    async fn run_chunk(
        &mut self,
        branch: &Branch<'_>,
        batch: &RecordBatch,
        last_key: &mut Option<Bytes>,
        pass: &mut Pass<'_, '_>,
    ) -> Result<()> {
        let keys = if branch.scope == Scope::SourceOnly { Vec::new() } else { keys_of(branch.relation.table, batch)? };
        let mut choices = branch.choices(batch)?;
        for (key, choice) in keys.iter().zip(&mut choices).filter(|(_, choice)| choice.is_some()) {
            let is_repeated = last_key.replace(key.clone()).as_ref() == Some(key);
            if is_repeated && branch.relation.dml.verb == Verb::Merge {
                return Err(repeated_match());
            }
            choice.take_if(|_| is_repeated || !pass.covers(key));
        }
        for (at, arm) in branch.arms.iter().enumerate() {
            let rows: Vec<_> = (0..choices.len()).filter(|row| choices[*row] == Some(at)).collect();
            match arm.clause.action {
                Action::Insert => self.insert_unmatched(arm, batch, &rows, pass).await?,
                Action::Update | Action::Delete => self.change_rows(arm, batch, &rows, &keys, pass).await?,
                Action::Nothing => {}
            }
        }
        Ok(())
    }

    async fn change_rows(
        &mut self,
        arm: &Arm<'_>,
        batch: &RecordBatch,
        rows: &[usize],
        keys: &[Bytes],
        pass: &mut Pass<'_, '_>,
    ) -> Result<()> {
        let (table, wanted) = (arm.target.table(), rows.iter().map(|row| keys[*row].clone()).collect());
        // A condition on newer values than the query has read would lose updates.
        if !rows.is_empty() && !self.transaction.pending.is_emptied(table.id) && !self.pins.iter().any(|(id, _)| *id == table.id) {
            return Err(conflict(table));
        }
        let (stored, assigned) = (self.read_evaluated(pass, table, wanted).await?, self.assigned(arm, batch, rows).await?);
        let mut moved = Vec::new();
        for (&at, values) in rows.iter().zip(assigned) {
            if !self.nested.is_empty() && self.has_written(table, &keys[at]) {
                continue;
            }
            // The row may have expired since the query.
            let RowState { base, row: Some(old) } = self.transaction.state(table, &keys[at], &stored) else { continue };
            let is_delete = arm.clause.action == Action::Delete;
            let mut row = if is_delete {
                RowMutation { key: old.key.clone(), mutations: vec![Mutation::DeleteRow] }
            } else {
                arm.target.update(&old, &values)?
            };
            if let Some(returning) = pass.returning {
                returning.push(if is_delete { Some(old.clone()) } else { applied(Some(old.clone()), &row) }, Some((batch, at)))?;
            }
            if row.key != old.key {
                moved.extend(applied(Some(old), &row));
                row = RowMutation { key: keys[at].clone(), mutations: vec![Mutation::DeleteRow] };
            }
            self.push(table, Change { row, base })?;
        }
        self.insert_moved(table, moved).await
    }

    /// Stores rows under their new keys. A retry works key by key, so a concurrent change of such a row fails the commit instead.
    async fn insert_moved(&mut self, table: &Arc<Table>, rows: Vec<Row>) -> Result<()> {
        let keys = Vec::from_iter(rows.iter().map(|row| row.key.clone()));
        let stored = self.transaction.read(self.host, table, &keys, None).await?;
        for row in rows {
            let RowState { base, row: None } = self.transaction.state(table, &row.key, &stored) else {
                return Err(duplicate_key(table, &row.key));
            };
            (self.locked_table, self.count) = (None, self.count - 1);
            self.push(table, Change { row: whole(table, row), base })?;
        }
        Ok(())
    }

    async fn insert_unmatched(&mut self, arm: &Arm<'_>, batch: &RecordBatch, rows: &[usize], pass: &mut Pass<'_, '_>) -> Result<()> {
        let (table, assigned) = (arm.target.table(), self.assigned(arm, batch, rows).await?);
        let mut new = assigned.iter().map(|values| arm.target.row(values)).collect::<Result<Vec<_>>>()?;
        new.retain(|row| pass.covers(&row.key));
        pass.inserts += if pass.retried.is_some() { rows.len() - new.len() } else { rows.len() };
        let keys: Vec<_> = new.iter().filter(|_| !table.spec.has_row_id()).map(|row| row.key.clone()).collect();
        // Once rows are sent, only the newest version shows a key that the source repeats.
        let is_sending = pass.retried.is_none() && self.has_sent();
        let stored = if is_sending {
            self.transaction.read(self.host, table, &keys, None).await?
        } else {
            self.read_evaluated(pass, table, keys).await?
        };
        for row in new {
            let RowState { base, row: None } = self.transaction.state(table, &row.key, &stored) else {
                return Err(duplicate_key(table, &row.key));
            };
            if let Some(returning) = pass.returning {
                returning.push(applied(None, &row), None)?;
            }
            self.push(table, Change { row, base: if table.spec.has_row_id() { Base::Generated } else { base } })?;
        }
        Ok(())
    }
}
