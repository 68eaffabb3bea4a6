//! The values that a transaction has given to unique columns. They are candidates: a later write or a rollback may have removed one.

use crate::limits::MAX_UNIQUE_BYTES;
use crate::rows::position;
use bytes::Bytes;
use common::ids::TableId;
use common::row::Row;
use common::schema::{Table, TableConstraint};
use common::value::Value;
use common::{Reason, Result};
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};

/// The memory of an entry besides its value and its key.
const ENTRY_BYTES: usize = 160;
/// A session may hold this much whatever the others hold.
const RESERVED_BYTES: usize = 1 << 20;

/// Of all sessions.
static TOTAL_BYTES: AtomicUsize = AtomicUsize::new(0);

/// One cell for each column of a constraint.
pub(crate) type UniqueValue = Vec<Bytes>;
/// The keys of the rows with each value.
pub(super) type Holders = HashMap<UniqueValue, Vec<Bytes>>;

/// `None` if a column is null.
pub(crate) fn value_of(table: &Table, constraint: &TableConstraint, row: &Row) -> Option<UniqueValue> {
    let cell = |name: &String| {
        let value = match table.column(name) {
            Some(column) => {
                Value::from_cell(column.ty, &row.cells[position(&row.cells, column.family, &column.stored()).ok()?].value).ok()?
            }
            None => table.key_schema().decode(&row.key).ok()?.swap_remove(table.key_part(name)?.0)?,
        };
        // Adding zero removes the sign of a zero. The copy frees the buffer of the row.
        Some(Bytes::copy_from_slice(&if let Value::Float64(number) = value { Value::Float64(number + 0.0) } else { value }.to_cell()))
    };
    constraint.columns.iter().map(cell).collect()
}

#[derive(Default)]
pub(crate) struct UniqueValues {
    /// By table and name of the constraint.
    holders: BTreeMap<(TableId, String), Holders>,
    bytes: usize,
}

impl UniqueValues {
    pub(crate) fn add(&mut self, table: &Table, constraint: &TableConstraint, value: UniqueValue, key: &Bytes) -> Result<()> {
        let bytes = ENTRY_BYTES + key.len() + value.iter().map(Bytes::len).sum::<usize>();
        self.bytes += bytes;
        if TOTAL_BYTES.fetch_add(bytes, Ordering::Relaxed) > MAX_UNIQUE_BYTES && self.bytes > RESERVED_BYTES {
            let (limit, name) = (MAX_UNIQUE_BYTES >> 20, &constraint.name);
            let message =
                format!("uncommitted values of unique columns exceed {limit} MiB: commit more often, or add \"{name}\" after the load");
            return Err(Reason::ProgramLimitExceeded.error(message));
        }
        let holders = self.holders.entry((table.id, constraint.name.clone())).or_default();
        holders.entry(value).or_insert_with(|| Vec::with_capacity(1)).push(Bytes::copy_from_slice(key));
        Ok(())
    }

    pub(super) fn of(&self, table: &Table, constraint: &TableConstraint) -> Option<&Holders> {
        self.holders.get(&(table.id, constraint.name.clone()))
    }
}

impl Drop for UniqueValues {
    fn drop(&mut self) {
        TOTAL_BYTES.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
