//! The write buffer of a transaction. Nothing in it has reached the cluster, so a rollback only drops it.

use crate::limits::{MAX_PENDING_BYTES, MAX_TOTAL_PENDING_BYTES};
use bytes::Bytes;
use common::ids::{FamilyId, TableId};
use common::row::{Mutation, RowMutation};
use common::schema::Table;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A session may hold this much whatever the others hold.
const RESERVED_BYTES: usize = 64 << 10;

/// Of all sessions.
static TOTAL_BYTES: AtomicUsize = AtomicUsize::new(0);

struct Entry {
    table: Arc<Table>,
    row: RowMutation,
    /// The position of the previous entry of the same row.
    previous: Option<usize>,
}

#[derive(Default)]
pub(crate) struct PendingWrites {
    entries: Vec<Entry>,
    /// The position of each row's last entry.
    last: HashMap<(TableId, Bytes), usize>,
    bytes: usize,
}

impl PendingWrites {
    pub(crate) fn push(&mut self, table: Arc<Table>, row: RowMutation) {
        self.set_bytes(self.bytes + row.weight());
        let previous = self.last.insert((table.id, row.key.clone()), self.entries.len());
        self.entries.push(Entry { table, row, previous });
    }

    fn set_bytes(&mut self, bytes: usize) {
        TOTAL_BYTES.fetch_add(bytes.wrapping_sub(self.bytes), Ordering::Relaxed);
        self.bytes = bytes;
    }

    /// A position for [`Self::truncate`].
    pub(crate) fn position(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn truncate(&mut self, position: usize) {
        for Entry { table, row, previous } in self.entries.split_off(position).into_iter().rev() {
            self.set_bytes(self.bytes - row.weight());
            match previous {
                Some(previous) => self.last.insert((table.id, row.key), previous),
                None => self.last.remove(&(table.id, row.key)),
            };
        }
    }

    /// The number of distinct rows.
    pub(crate) fn rows(&self) -> usize {
        self.last.len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes > MAX_PENDING_BYTES || (self.bytes > RESERVED_BYTES && TOTAL_BYTES.load(Ordering::Relaxed) > MAX_TOTAL_PENDING_BYTES)
    }

    pub(crate) fn tables(&self) -> HashSet<TableId> {
        self.last.keys().map(|(table, _)| *table).collect()
    }

    /// Whether a row exists after these writes. `None` if they do not touch it.
    pub(crate) fn exists(&self, table: TableId, key: &Bytes) -> Option<bool> {
        self.last.get(&(table, key.clone())).map(|at| !is_delete(&self.entries[*at].row))
    }

    /// Removes the rows, as one atomic mutation each. Their bytes stay counted until the buffer is dropped.
    pub(crate) fn drain(&mut self) -> Vec<(Arc<Table>, Vec<RowMutation>)> {
        self.last = HashMap::new();
        let (mut tables, mut positions) = (BTreeMap::<_, (_, Vec<RowMutation>)>::new(), Vec::<usize>::new());
        for Entry { table, row, previous } in std::mem::take(&mut self.entries) {
            let (_, rows) = tables.entry(table.id).or_insert((table, Vec::new()));
            let position = previous.map_or(rows.len(), |previous| positions[previous]);
            positions.push(position);
            match rows.get_mut(position) {
                Some(earlier) => merge(earlier, row),
                None => rows.push(row),
            }
        }
        tables.into_values().collect()
    }
}

impl Drop for PendingWrites {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.set_bytes(0);
        }
    }
}

fn is_delete(row: &RowMutation) -> bool {
    matches!(row.mutations[..], [Mutation::DeleteRow])
}

fn column(mutation: &Mutation) -> Option<(FamilyId, &Bytes)> {
    match mutation {
        Mutation::Set { family, qualifier, .. } | Mutation::DeleteColumn { family, qualifier, .. } => Some((*family, qualifier)),
        _ => None,
    }
}

/// Appends `later`, and drops the changes that it supersedes.
fn merge(earlier: &mut RowMutation, later: RowMutation) {
    let changed: HashSet<_> = later.mutations.iter().filter_map(column).collect();
    earlier.mutations.retain(|mutation| !is_delete(&later) && column(mutation).is_none_or(|column| !changed.contains(&column)));
    earlier.mutations.extend(later.mutations);
}
