//! Append-only tables: rejects writes that would change an existing row.
//!
//! Each row is checked against all writes with a lower seq. A first check can become stale before the write gets its seq.
//! The final check and the seq assignment therefore run for one write at a time. Writes reserve memory before that, concurrently.
//!
//! Writing an identical row again succeeds, so a client that retries an unacknowledged write learns that the row is stored.

use super::conditional::RetryReason;
use crate::event_time::EventTimes;
use crate::raw::{RawRow, Scan};
use crate::read::{View, stored};
use crate::tablet::state::inner::Inner;
use crate::tablet::state::memory_reservation::MemoryReservation;
use bytes::Bytes;
use common::ids::{FamilyId, Seq};
use common::row::{Mutation, ReadSpec, Row, RowMutation};
use common::schema::Table;
use common::{Error, Result};
use futures::future::try_join_all;
use std::collections::{BTreeMap, HashMap};
use tokio::sync::MutexGuard;

/// Rows that are looked up concurrently.
const CONCURRENT_LOOKUPS: usize = 16;

/// The rows of a write that must not replace existing rows, by position.
#[derive(Debug, Default)]
pub(crate) struct CheckedRows<'a> {
    pub refused: BTreeMap<usize, Error>,
    /// Room for all of its rows, and how much that is.
    pub reserved: Option<(MemoryReservation<'a>, usize)>,
    /// Keeps other writes from being numbered.
    pub alone: Option<MutexGuard<'a, ()>>,
}

impl Inner {
    /// Which of these rows an append-only table refuses; it stays true for as long as the answer is held.
    pub(crate) async fn hold(&self, rows: &[RowMutation]) -> Result<CheckedRows<'_>> {
        if !self.table().spec.append_only {
            return Ok(CheckedRows::default());
        }
        let reserved = Some(self.reserve(rows.iter().map(RowMutation::weight).sum()).await?);
        let seen = self.numbering.lock().next;
        let mut refused = self.written_over(rows).await?;
        let alone = Some(self.appending.lock().await);
        if self.numbering.lock().next != seen {
            refused = self.written_over(rows).await?;
        }
        Ok(CheckedRows { refused, reserved, alone })
    }

    async fn written_over(&self, rows: &[RowMutation]) -> Result<BTreeMap<usize, Error>> {
        let table = self.table();
        let mut first: HashMap<&Bytes, &RowMutation> = HashMap::with_capacity(rows.len());
        let mut refused = BTreeMap::new();
        for (at, row) in rows.iter().enumerate() {
            let before = *first.entry(&row.key).or_insert(row);
            if values(before) != values(row) {
                refused.insert(at, refusal(&table, row));
            }
        }
        for (chunk, some) in rows.chunks(CONCURRENT_LOOKUPS).enumerate() {
            let mut looks = Vec::with_capacity(some.len());
            for row in some {
                looks.push(self.row_so_far_numbered(&row.key));
            }
            for (place, there) in try_join_all(looks).await?.into_iter().enumerate() {
                if there.is_some_and(|there| !is_there(&there, &some[place])) {
                    refused.insert(chunk * CONCURRENT_LOOKUPS + place, refusal(&table, &some[place]));
                }
            }
        }
        Ok(refused)
    }

    /// A row as all that is numbered leaves it; none for a key that is not the tablet's.
    pub(super) async fn row_so_far_numbered(&self, key: &Bytes) -> Result<Option<Row>> {
        self.row_so_far_with(key, RawRow::default()).await
    }

    /// The same, with `later` changes on top of it.
    pub(super) async fn row_so_far_with(&self, key: &Bytes, later: RawRow) -> Result<Option<Row>> {
        if !self.range.contains(key) {
            return Ok(None);
        }
        let times = EventTimes::of(&self.table(), &[], None);
        let time = times.as_ref().and_then(|times| times.time(key));
        let scan = Scan::all(Vec::new(), Seq::MAX);
        loop {
            let held = self.state();
            let found = stored(&held.sstables_at(time), key, &scan).await?;
            match self.row_so_far(&held, (found, false), (key, None), &scan) {
                Ok(mut row) => {
                    row.join(later);
                    row.key = key.clone();
                    return Ok(View::new(self.rules(), &ReadSpec::default(), self.now_for(&held)).resolve(row, Seq::MAX));
                }
                Err(RetryReason::Stale) => {}
                Err(RetryReason::After(seq)) => self.wait_visible(seq).await?,
            }
        }
    }
}

/// What a row is set to.
fn values(row: &RowMutation) -> BTreeMap<(FamilyId, &Bytes), &Bytes> {
    let set = row.mutations.iter().filter_map(|m| match m {
        Mutation::Set { family, qualifier, value, .. } => Some(((*family, qualifier), value)),
        _ => None,
    });
    set.collect()
}

/// Whether writing a row would leave it as it is there.
pub(super) fn is_there(there: &Row, row: &RowMutation) -> bool {
    let has = |((family, qualifier), value): ((FamilyId, &Bytes), &Bytes)| {
        there.cells.iter().any(|c| c.family == family && c.qualifier == *qualifier && c.value == *value)
    };
    values(row).into_iter().all(has)
}

pub(super) fn refusal(table: &Table, row: &RowMutation) -> Error {
    Error::refused(format!(
        "table '{}' is append-only, and row {:?} already exists with different values: the row was not changed",
        table.name, row.key
    ))
}
