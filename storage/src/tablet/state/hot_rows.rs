//! Row cache for hot rows: keeps the SSTable-resident part of frequently modified rows.
//!
//! A counter leaves one version per increment, but the next increment needs only the newest. The cached row is trimmed to it.
//! Entries are valid while the set of SSTables is unchanged and all their seqs are below those in memory.
//! Just after an ingest the second condition may not hold, and nothing is cached.

use super::read_view::State;
use crate::format::{CellKind, Delete, SstableName};
use crate::raw::{RawCell, RawDelete, RawRow};
use crate::read::Deletes;
use bytes::Bytes;
use common::ids::Seq;
use common::row::Columns;
use common::time::Micros;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;

/// A row is cached if its SSTable-resident part has at least this many cells.
const MIN_CACHED_CELLS: usize = 64;
/// Maximum rows in the cache. The cache is cleared when it is full.
const MAX_CACHED_ROWS: usize = 1024;

/// The row cache of one tablet.
#[derive(Debug, Default)]
pub(crate) struct HotRows {
    /// Held for map operations only.
    rows: Mutex<HashMap<Bytes, Arc<CachedRow>>>,
}

#[derive(Debug)]
struct CachedRow {
    columns: Columns,
    sstables: Vec<SstableName>,
    row: RawRow,
}

impl HotRows {
    /// What is kept of a row, if it is of these columns and SSTables.
    pub(crate) fn get(&self, key: &[u8], columns: &Columns, state: &State) -> Option<RawRow> {
        if state.unlisted().next().is_some() {
            return None;
        }
        let kept = self.rows.lock().get(key).cloned()?;
        (kept.columns == *columns && state.names().eq(kept.sstables.iter().copied())).then(|| kept.row.clone())
    }

    /// Keeps the newest cell of each column if there are many more.
    pub(crate) fn keep(&self, key: &Bytes, columns: &Columns, state: &State, row: &RawRow) {
        if row.cells.len() < MIN_CACHED_CELLS || state.unlisted().next().is_some() {
            return;
        }
        let cut = newest(row);
        if cut.cells.len() > row.cells.len() / 2 {
            return;
        }
        let kept = CachedRow { columns: columns.clone(), sstables: state.names().collect(), row: cut };
        let mut rows = self.rows.lock();
        if rows.len() >= MAX_CACHED_ROWS {
            rows.clear();
        }
        rows.insert(key.clone(), Arc::new(kept));
    }
}

/// Whether deletes that memory adds to a stored row could show an older version than the newest: only a delete of a time range can,
/// for everything stored is numbered below everything in memory.
pub(crate) fn may_show_older(deletes: &[RawDelete]) -> bool {
    let whole = |start: Micros, end: Micros| start == Micros::MIN && end == Micros::MAX;
    deletes.iter().any(|d| matches!(&d.what, Delete::Column { start, end, .. } if !whole(*start, *end)))
}

/// The row with the newest live cell of each column alone, with all that it is combined from.
fn newest(row: &RawRow) -> RawRow {
    let deletes = Deletes::of(&row.deletes, &row.covers, Seq::MAX);
    let mut cells: Vec<RawCell> = Vec::new();
    let mut found: Option<&RawCell> = None;
    for cell in row.cells.iter().filter(|c| !deletes.hide(c)) {
        let combined = |f: &RawCell| f.kind != CellKind::Value && f.timestamp == cell.timestamp;
        if found.is_none_or(|f| !f.same_column(cell) || combined(f)) {
            cells.push(cell.clone());
            found = Some(cell);
        }
    }
    RawRow { key: row.key.clone(), cells, deletes: row.deletes.clone(), covers: row.covers.clone() }
}
