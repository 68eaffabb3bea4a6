//! Reads rows as a transaction sees them, and checks its writes against them.

use super::steps::StagedStep;
use crate::raw::RawRow;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::validate::check_row;
use crate::tablet::write::append_only::{is_there, refusal};
use bytes::Bytes;
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::{ReadSpec, Row, RowMutation};
use common::schema::{Table, WriteRules};
use common::transaction::{Condition, RowWrite, TransactionId};
use futures::TryStreamExt;
use futures::future::try_join_all;
use std::collections::HashMap;
use std::sync::Arc;

/// Up to this many rows are looked up one by one, which does not wait for the writes in flight.
const CONCURRENT_LOOKUPS: usize = 16;
/// The stored rows that are in memory together.
const CHUNK_ROWS: usize = 1024;

pub(super) enum Verdict {
    /// The rows that have mutations, with their defaults.
    Valid(Vec<RowMutation>),
    Conflicts(Vec<Bytes>),
}

/// A key, and whether the transaction may have staged its row.
type Wanted<'a> = (&'a Bytes, bool);

impl Inner {
    pub(super) async fn read_own(self: &Arc<Self>, id: TransactionId, rows: &[RowWrite]) -> Result<Vec<Row>> {
        let wanted: Vec<Wanted<'_>> = {
            let table = self.locks.lock();
            let own = table.open.get(&id);
            rows.iter().map(|write| (&write.row.key, own.is_some_and(|own| own.locks.has_key(&write.row.key)))).collect()
        };
        Ok(self.rows_with(&self.staged_steps(id), &wanted, Seq::ZERO).await?.into_values().collect())
    }

    /// Checks conditions and constraints. The transaction has locked all rows.
    pub(super) async fn check_writes(
        self: &Arc<Self>,
        id: TransactionId,
        table: &Table,
        mut writes: Vec<RowWrite>,
        were_locked: &[bool],
    ) -> Result<Verdict> {
        let (steps, rules, now) = (self.staged_steps(id), WriteRules::of_transaction(table), self.shared.config.clock.now());
        let (numbered, mut conflicts) = (Seq(self.numbering.lock().next.0 - 1), Vec::new());
        let needs_row = |write: &RowWrite| write.condition != Condition::Always || table.spec.append_only || rules.is_partial(&write.row);
        for (writes, were_locked) in writes.chunks_mut(CHUNK_ROWS).zip(were_locked.chunks(CHUNK_ROWS)) {
            let wanted: Vec<Wanted<'_>> =
                writes.iter().zip(were_locked).filter(|(write, _)| needs_row(write)).map(|(write, own)| (&write.row.key, *own)).collect();
            let found = self.rows_with(&steps, &wanted, numbered).await?;
            for write in writes {
                let old = found.get(&write.row.key);
                if !write.condition.holds(table, old) {
                    conflicts.push(write.row.key.clone());
                } else if !write.row.mutations.is_empty() {
                    check_row(&write.row, &self.range, table)?;
                    if table.spec.append_only && old.is_some_and(|old| !is_there(old, &write.row)) {
                        return Err(refusal(table, &write.row));
                    }
                    let exists = old.is_some() || !needs_row(write);
                    rules.complete(&mut write.row, exists, now)?;
                }
            }
            tokio::task::yield_now().await;
        }
        if conflicts.is_empty() {
            return Ok(Verdict::Valid(writes.into_iter().map(|write| write.row).filter(|row| !row.mutations.is_empty()).collect()));
        }
        // The gateway reads those rows again.
        self.wait_visible(numbered).await.map(|()| Verdict::Conflicts(conflicts))
    }

    /// The rows with all writes up to `numbered`, and with `steps` on top of them.
    async fn rows_with(self: &Arc<Self>, steps: &[StagedStep], wanted: &[Wanted<'_>], numbered: Seq) -> Result<HashMap<Bytes, Row>> {
        let truncated: Vec<KeyRange> = steps.iter().flat_map(StagedStep::deleted_ranges).collect();
        let (mut single, mut together, mut found) = (Vec::new(), Vec::new(), HashMap::new());
        for &(key, may_be_staged) in wanted {
            if wanted.len() <= CONCURRENT_LOOKUPS || (may_be_staged && steps.iter().any(|step| step.may_have(key))) {
                single.push(key);
            } else if !truncated.iter().any(|range| range.contains(key)) {
                together.push(KeyRange::single(key));
            }
        }
        for keys in single.chunks(CONCURRENT_LOOKUPS) {
            let lookups: Vec<_> = keys.iter().map(|key| self.row_with(steps, key)).collect();
            found.extend(try_join_all(lookups).await?.into_iter().flatten().map(|row| (row.key.clone(), row)));
        }
        if !together.is_empty() {
            self.wait_visible(numbered).await?;
            let rows: Vec<Row> = self.read_keys(together, ReadSpec::default(), Seq::MAX)?.try_concat().await?;
            found.extend(rows.into_iter().map(|row| (row.key.clone(), row)));
        }
        Ok(found)
    }

    async fn row_with(&self, steps: &[StagedStep], key: &Bytes) -> Result<Option<Row>> {
        let mut staged = RawRow::default();
        for (step, seq) in steps.iter().zip(Seq::MAX.0 / 2..) {
            staged.join(step.row(self, key, Seq(seq)).await?);
        }
        self.row_so_far_with(key, staged).await
    }
}
