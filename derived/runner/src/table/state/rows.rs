//! State rows: entries go in and packed edits come out, or stored rows go in and entries come out.

use crate::table::snapshot::TargetSnapshot;
use bytes::Bytes;
use common::Result;
use common::edit::{EditCell, RowEdit};
use common::key::{KeyRange, prefix_end};
use common::row::Row;
use common::schema::{StoredQualifier, Table};
use common::time::Micros;
use delta::{StateEdits, StateEntry};
use futures::stream::{BoxStream, StreamExt, TryStreamExt};
use protocol::catalog::{DeltaState, STATE_PREFIX};
use serde::{Deserialize, Serialize};

const QUALIFIER: &[u8] = b"state";

/// Entries in key order.
pub type Entries = BoxStream<'static, Result<Vec<StateEntry>>>;

fn row_key(key: &[u8]) -> Vec<u8> {
    [&STATE_PREFIX[..], key].concat()
}

/// The stored entries in these sorted ranges of entry keys.
pub fn read(base: &TargetSnapshot<'_>, ranges: impl IntoIterator<Item = KeyRange>) -> Entries {
    let end = |end: Option<Bytes>| end.map_or_else(|| prefix_end(&STATE_PREFIX), |end| Some(row_key(&end).into()));
    let ranges = ranges.into_iter().map(|range| KeyRange::new(row_key(&range.start), end(range.end))).collect();
    let entry = |mut row: Row| (row.key.slice(STATE_PREFIX.len()..), row.cells.pop().map(|cell| cell.value).unwrap_or_default());
    base.rows_in(ranges, None).map_ok(move |rows| rows.into_iter().map(entry).collect()).boxed()
}

/// The size of some state, or a change in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// The number of entries.
    pub rows: i64,
    /// The bytes of their keys and values.
    pub bytes: i64,
}

impl Size {
    /// The size that the catalog has. No state has none.
    #[must_use]
    pub fn of(state: Option<&DeltaState>) -> Self {
        state.map_or_else(Self::default, |state| Self { rows: state.state_rows.cast_signed(), bytes: state.state_bytes.cast_signed() })
    }

    /// Writes it into the state that a run reports.
    pub fn report(self, state: &mut DeltaState) {
        (state.state_rows, state.state_bytes) = (self.rows.max(0).cast_unsigned(), self.bytes.max(0).cast_unsigned());
    }

    /// The sum of two sizes.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self { rows: self.rows + other.rows, bytes: self.bytes + other.bytes }
    }

    /// The difference of two sizes.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self { rows: self.rows - other.rows, bytes: self.bytes - other.bytes }
    }

    pub(super) fn add_entry(&mut self, key: &[u8], value: &[u8]) {
        *self = self.plus(Self { rows: 1, bytes: (key.len() + value.len()) as i64 });
    }
}

/// Edits of state rows.
#[derive(Debug, Default)]
pub struct Edits {
    /// [Packed](RowEdit::pack), in key order.
    pub packed: Vec<u8>,
    /// The number of rows that they write or delete.
    pub rows: u64,
    /// The change in the size of the state.
    pub growth: Size,
}

impl Edits {
    /// The edits of a step.
    #[must_use]
    pub fn of(table: &Table, step: &StateEdits, timestamp: Micros) -> Self {
        let (mut edits, mut packer) = (Self::default(), Packer::new(table, timestamp));
        edits.growth.bytes = step.bytes_added;
        for (key, edit) in &step.entries {
            packer.pack(key, edit.value.as_deref(), edit.replaces, &mut edits);
            edits.growth.rows += i64::from(edit.value.is_some()) - i64::from(edit.replaces);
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
