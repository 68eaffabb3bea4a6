//! Tombstones of a load: rows that replace a stored row or clear columns go in, and the deletes that may hide something come out.
//!
//! A key outside all memtables and the bounds of all SSTables needs none. A sorted `COPY` with nulls therefore leaves no tombstones for
//! scans to merge. This holds only if the key is not written while the load is built, which the caller checks.

use super::sort::SortedRows;
use crate::tablet::state::inner::Inner;
use crate::tablet::write::external_sstables::Builder;
use bytes::Bytes;
use common::Result;
use common::row::columnar::{ColumnarRows, RowAt};
use common::row::{Mutation, RowMutation};
use common::time::{Micros, TimeRange};
use std::collections::BTreeSet;

/// The rows that are encoded at a time.
const CHUNK_ROWS: usize = 512;

/// Adds the deletes to `builder`. They have the seq of the load's cells, and so hide only earlier writes.
pub(super) async fn write(
    inner: &Inner,
    batches: &[ColumnarRows],
    sorted: &SortedRows,
    timestamp: Micros,
    builder: &mut Builder,
) -> Result<()> {
    let key_of = |number: u32| {
        let at = sorted.rows_of(number)[0];
        batches[at.batch as usize].key(at.row as usize)
    };
    let (state, lowest, highest) = (inner.state(), key_of(0), key_of(sorted.keys() - 1));
    let mut spans: Vec<&(Bytes, Bytes)> = state.sstables.iter().filter_map(|sstable| sstable.0.entry.keys.as_ref()).collect();
    spans.retain(|(first, last)| first[..] <= *highest && *lowest <= last[..]);
    let mut rows = Vec::new();
    for number in 0..sorted.keys() {
        let key = key_of(number);
        let may_be_stored = spans.iter().any(|(first, last)| first[..] <= *key && *key <= last[..])
            || state.memtables().any(|memtable| memtable.row(key, |_| ()).is_some());
        let mutations = if may_be_stored { deletes(batches, sorted.rows_of(number)) } else { Vec::new() };
        if !mutations.is_empty() {
            rows.push(RowMutation { key: Bytes::copy_from_slice(key), mutations });
        }
        if rows.len() == CHUNK_ROWS || (number + 1 == sorted.keys() && !rows.is_empty()) {
            builder.add(inner.unnumbered(std::mem::take(&mut rows), timestamp)).await?;
        }
    }
    Ok(())
}

/// The deletes of the rows of one key.
fn deletes(batches: &[ColumnarRows], rows: &[RowAt]) -> Vec<Mutation> {
    let mut cleared = BTreeSet::new();
    for at in rows {
        let batch = &batches[at.batch as usize];
        if batch.replaces() {
            return vec![Mutation::DeleteRow];
        }
        cleared.extend(batch.columns().iter().filter(|column| column.clears() && !column.has(at.row as usize)).map(|column| column.name()));
    }
    cleared
        .into_iter()
        .cloned()
        .map(|(family, qualifier)| Mutation::DeleteColumn { family, qualifier, timestamps: TimeRange::ALL })
        .collect()
}
