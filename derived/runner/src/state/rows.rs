//! State rows: entries go in and packed edits come out, or stored rows go in and entries come out.

use crate::materialize::snapshot::TargetSnapshot;
use bytes::Bytes;
use common::Result;
use common::edit::{EditCell, RowEdit};
use common::key::{KeyRange, prefix_end};
use common::row::Row;
use common::schema::{HIDDEN_PREFIX, StoredQualifier, Table};
use common::time::Micros;
use delta::{StateEdits, StateEntry};
use futures::stream::{BoxStream, StreamExt, TryStreamExt};

const PREFIX: [u8; 2] = [HIDDEN_PREFIX, b's'];
const QUALIFIER: &[u8] = b"state";

/// Entries in key order.
pub type Entries = BoxStream<'static, Result<Vec<StateEntry>>>;

fn row_key(key: &[u8]) -> Vec<u8> {
    [&PREFIX[..], key].concat()
}

/// The stored entries in these sorted ranges of entry keys.
pub fn read(base: &TargetSnapshot<'_>, ranges: impl IntoIterator<Item = KeyRange>) -> Entries {
    let end = |end: Option<Bytes>| end.map_or_else(|| prefix_end(&PREFIX), |end| Some(row_key(&end).into()));
    let ranges = ranges.into_iter().map(|range| KeyRange::new(row_key(&range.start), end(range.end))).collect();
    let entry = |mut row: Row| (row.key.slice(PREFIX.len()..), row.cells.pop().map(|cell| cell.value).unwrap_or_default());
    base.rows_in(ranges, None).map_ok(move |rows| rows.into_iter().map(entry).collect()).boxed()
}

/// Edits of state rows.
#[derive(Debug, Default)]
pub struct Edits {
    /// [Packed](RowEdit::pack), in key order.
    pub packed: Vec<u8>,
    /// The number of rows that they write or delete.
    pub rows: u64,
    /// The change in the size of the state.
    pub bytes_added: i64,
}

impl Edits {
    /// The edits of a step.
    #[must_use]
    pub fn of(table: &Table, step: &StateEdits, timestamp: Micros) -> Self {
        let (mut edits, mut packer) = (Self { bytes_added: step.bytes_added, ..Self::default() }, Packer::new(table, timestamp));
        for (key, edit) in &step.entries {
            packer.pack(key, edit.value.as_deref(), edit.replaces, &mut edits);
        }
        edits
    }
}

/// Packs the edits of one run.
pub struct Packer<'t> {
    table: &'t Table,
    timestamp: Micros,
    qualifier: Bytes,
    cell: Vec<u8>,
}

impl<'t> Packer<'t> {
    pub fn new(table: &'t Table, timestamp: Micros) -> Self {
        Self { table, timestamp, qualifier: StoredQualifier::Named(Bytes::from_static(QUALIFIER)).encode(), cell: Vec::new() }
    }

    /// Appends the edit that sets or deletes an entry. A new entry writes no tombstone.
    pub fn pack(&mut self, key: &[u8], value: Option<&[u8]>, replaces: bool, edits: &mut Edits) {
        self.cell.clear();
        if let Some(value) = value {
            EditCell { family: self.table.marker_family(), qualifier: &self.qualifier, value }.pack(&mut self.cell);
        }
        RowEdit { key: &row_key(key), clears: replaces, deletes: &[], sets: &self.cell, timestamp: self.timestamp }.pack(&mut edits.packed);
        edits.rows += 1;
    }
}
