//! Append-only tables: rejects writes that would change an existing row.
//!
//! Each row is checked against all writes with a lower seq. A first check can become stale before the write gets its seq.
//! The final check and the seq assignment therefore run for one write at a time. Writes reserve memory before that, concurrently.
//!
//! Writing an identical row again succeeds, so a client that retries an unacknowledged write learns that the row is stored.

use super::row_lookup::{CONCURRENT_LOOKUPS, Prefetched};
use crate::tablet::state::inner::Inner;
use crate::tablet::state::memory_reservation::MemoryReservation;
use bytes::Bytes;
use common::ids::FamilyId;
use common::row::{Mutation, Row, RowMutation};
use common::schema::Table;
use common::{Error, Result};
use futures::future::try_join_all;
use std::collections::{BTreeMap, HashMap};
use tokio::sync::MutexGuard;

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
    pub(super) async fn hold(&self, rows: &[RowMutation], prefetched: &Prefetched) -> Result<CheckedRows<'_>> {
        if !self.table().spec.append_only {
            return Ok(CheckedRows::default());
        }
        let reserved = Some(self.reserve(rows.iter().map(RowMutation::weight).sum()).await?);
        let seen = self.numbering.lock().next;
        let mut refused = self.written_over(rows, prefetched).await?;
        let alone = Some(self.appending.lock().await);
        if self.numbering.lock().next != seen {
            refused = self.written_over(rows, prefetched).await?;
        }
        Ok(CheckedRows { refused, reserved, alone })
    }

    async fn written_over(&self, rows: &[RowMutation], prefetched: &Prefetched) -> Result<BTreeMap<usize, Error>> {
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
                looks.push(self.row_so_far_numbered(&row.key, prefetched));
            }
            for (place, there) in try_join_all(looks).await?.into_iter().enumerate() {
                if there.is_some_and(|there| !is_there(&there, &some[place])) {
                    refused.insert(chunk * CONCURRENT_LOOKUPS + place, refusal(&table, &some[place]));
                }
            }
        }
        Ok(refused)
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
