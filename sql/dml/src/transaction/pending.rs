//! The write buffer of a transaction. Nothing in it has reached the cluster, so a rollback only drops it.

use crate::limits::{MAX_PENDING_BYTES, MAX_TOTAL_PENDING_BYTES};
use crate::rows::applied;
use bytes::Bytes;
use common::ids::{FamilyId, TableId};
use common::row::{Mutation, Row, RowMutation};
use common::schema::Table;
use common::transaction::Condition;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A session may hold this much whatever the others hold.
const RESERVED_BYTES: usize = 64 << 10;

/// Of all sessions.
static TOTAL_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The stored row on which a write depends.
#[derive(Clone)]
pub(crate) enum Base {
    /// The write is blind.
    Unread,
    /// The key is a new row id, so there is no row, and no other writer.
    Generated,
    /// There is no row. If one appears, the key is a duplicate.
    Vacant,
    /// The row as the statement has read it.
    Read(Option<Row>),
}

impl Base {
    pub(crate) fn row(&self) -> Option<&Row> {
        if let Self::Read(row) = self { row.as_ref() } else { None }
    }

    pub(crate) fn is_condition(&self) -> bool {
        matches!(self, Self::Vacant | Self::Read(_))
    }

    pub(crate) fn into_condition(self) -> Condition {
        match self {
            Self::Unread | Self::Generated => Condition::Always,
            Self::Vacant | Self::Read(None) => Condition::Absent,
            Self::Read(Some(row)) => Condition::Unchanged(row),
        }
    }
}

/// A write of one row. Without mutations, it only requires that the row stays unchanged.
pub(crate) struct Change {
    pub row: RowMutation,
    pub base: Base,
}

impl Change {
    fn weight(&self) -> usize {
        self.row.weight() + self.base.row().map_or(0, |row| row.bytes() + size_of_val(&row.cells[..]))
    }
}

struct Entry {
    table: TableId,
    change: Change,
    /// The position of the previous entry of the same row.
    previous: Option<usize>,
}

/// A `TRUNCATE`. It has an entry without a key, so that it moves the position.
struct Truncation {
    table: TableId,
    position: usize,
    /// The last entries of the rows that it has removed.
    removed: HashMap<Bytes, usize>,
}

#[derive(Default)]
pub(crate) struct PendingWrites {
    entries: Vec<Entry>,
    truncations: Vec<Truncation>,
    /// Each written table, with the position of each row's last entry.
    tables: BTreeMap<TableId, (Arc<Table>, HashMap<Bytes, usize>)>,
    bytes: usize,
}

impl PendingWrites {
    pub(crate) fn push(&mut self, table: &Arc<Table>, change: Change) {
        self.set_bytes(self.bytes + change.weight());
        let (_, last) = self.tables.entry(table.id).or_insert_with(|| (table.clone(), HashMap::new()));
        let previous = last.insert(change.row.key.clone(), self.entries.len());
        self.entries.push(Entry { table: table.id, change, previous });
    }

    fn set_bytes(&mut self, bytes: usize) {
        TOTAL_BYTES.fetch_add(bytes.wrapping_sub(self.bytes), Ordering::Relaxed);
        self.bytes = bytes;
    }

    /// A position for [`Self::truncate`].
    pub(crate) fn position(&self) -> usize {
        self.entries.len()
    }

    /// Undoes all from `position` on.
    pub(crate) fn truncate(&mut self, position: usize) {
        for (offset, Entry { table, change, previous }) in self.entries.split_off(position).into_iter().enumerate().rev() {
            self.set_bytes(self.bytes - change.weight());
            let Some((_, last)) = self.tables.get_mut(&table) else { continue };
            match (self.truncations.pop_if(|truncation| truncation.position == position + offset), previous) {
                (Some(truncation), _) => *last = truncation.removed,
                (None, Some(previous)) => drop(last.insert(change.row.key, previous)),
                (None, None) => drop(last.remove(&change.row.key)),
            }
        }
        self.tables.retain(|id, (_, last)| !last.is_empty() || self.truncations.iter().any(|truncation| truncation.table == *id));
    }

    /// Deletes all rows of a table, stored or buffered.
    pub(crate) fn empty_table(&mut self, table: &Arc<Table>) {
        let removed = self.tables.insert(table.id, (table.clone(), HashMap::new())).map(|(_, last)| last).unwrap_or_default();
        self.truncations.push(Truncation { table: table.id, position: self.entries.len(), removed });
        let change = Change { row: RowMutation { key: Bytes::new(), mutations: Vec::new() }, base: Base::Unread };
        self.set_bytes(self.bytes + change.weight());
        self.entries.push(Entry { table: table.id, change, previous: None });
    }

    /// Its entries stay, so that positions keep their meaning.
    pub(crate) fn forget(&mut self, table: TableId) {
        self.tables.remove(&table);
        self.truncations.retain(|truncation| truncation.table != table);
    }

    pub(crate) fn is_emptied(&self, table: TableId) -> bool {
        self.truncations.iter().any(|truncation| truncation.table == table)
    }

    /// Takes back the last write of a row.
    pub(crate) fn withdraw(&mut self, table: TableId, key: &Bytes) {
        if let Some((_, last)) = self.tables.get_mut(&table)
            && let Some(previous) = last.remove(key).and_then(|at| self.entries[at].previous)
        {
            last.insert(key.clone(), previous);
        }
    }

    /// The number of distinct rows.
    pub(crate) fn rows(&self) -> usize {
        self.tables.values().map(|(_, last)| last.len()).sum()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes > MAX_PENDING_BYTES || (self.bytes > RESERVED_BYTES && TOTAL_BYTES.load(Ordering::Relaxed) > MAX_TOTAL_PENDING_BYTES)
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.tables.values().map(|(table, _)| table)
    }

    /// The written keys of a table, in order.
    pub(crate) fn keys(&self, table: TableId) -> Vec<Bytes> {
        let mut keys: Vec<_> = self.tables.get(&table).into_iter().flat_map(|(_, last)| last.keys()).cloned().collect();
        keys.sort_unstable();
        keys
    }

    /// The writes from `position` on.
    pub(crate) fn since(&self, position: usize) -> impl Iterator<Item = &Change> {
        self.entries.iter().skip(position).map(|entry| &entry.change)
    }

    /// Whether a write from `position` on replaces one that is not before `start`.
    pub(crate) fn has_repeats(&self, start: usize, position: usize) -> bool {
        self.entries.iter().skip(position).any(|entry| entry.previous.is_some_and(|previous| previous >= start))
    }

    /// The position of a row's last write.
    pub(crate) fn last(&self, table: TableId, key: &Bytes) -> Option<usize> {
        self.tables.get(&table)?.1.get(key).copied()
    }

    /// The writes of a row, newest first.
    fn changes(&self, table: TableId, key: &Bytes) -> impl Iterator<Item = &Change> {
        std::iter::successors(self.last(table, key), |at| self.entries[*at].previous).map(|at| &self.entries[at].change)
    }

    /// Whether an earlier write has given the row other values.
    pub(crate) fn has_other_values(&self, table: TableId, row: &RowMutation) -> bool {
        self.changes(table, &row.key).any(|change| !change.row.mutations.is_empty() && change.row.mutations != row.mutations)
    }

    /// The base of a row's writes, unless all of them are blind.
    pub(crate) fn base(&self, table: TableId, key: &Bytes) -> Option<&Base> {
        self.changes(table, key).map(|change| &change.base).find(|base| !matches!(base, Base::Unread))
    }

    /// A stored row after these writes.
    pub(crate) fn image(&self, table: TableId, key: &Bytes, stored: Option<Row>) -> Option<Row> {
        self.changes(table, key).collect::<Vec<_>>().into_iter().rfold(stored, |row, change| applied(row, &change.row))
    }

    /// Whether a row exists after these writes. `None` if they do not touch it.
    pub(crate) fn exists(&self, table: TableId, key: &Bytes) -> Option<bool> {
        self.changes(table, key).next().map(|change| !is_delete(&change.row))
    }

    /// Removes the rows, as one change each and in key order. Their bytes stay counted until the buffer is dropped.
    pub(crate) fn drain(&mut self) -> Vec<(Arc<Table>, Vec<Change>)> {
        let mut entries: Vec<_> = std::mem::take(&mut self.entries).into_iter().map(Some).collect();
        let mut merged = |last: usize| {
            let Entry { mut change, mut previous, .. } = entries[last].take()?;
            let mut later = Vec::new();
            while let Some(earlier) = previous.and_then(|at| entries[at].take()) {
                later.push(std::mem::replace(&mut change, earlier.change));
                previous = earlier.previous;
            }
            later.into_iter().rev().for_each(|later| merge(&mut change, later));
            Some(change)
        };
        let of_table = |(table, last): (Arc<Table>, HashMap<Bytes, usize>)| {
            // Rows often come in key order, which then makes the second sort cheap.
            let mut positions: Vec<usize> = last.into_values().collect();
            positions.sort_unstable();
            let mut changes: Vec<Change> = positions.into_iter().filter_map(&mut merged).collect();
            changes.sort_unstable_by(|a, b| a.row.key.cmp(&b.row.key));
            (table, changes)
        };
        std::mem::take(&mut self.tables).into_values().map(of_table).collect()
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
fn merge(Change { row: earlier, base }: &mut Change, Change { row: later, base: later_base }: Change) {
    if matches!(base, Base::Unread) {
        *base = later_base;
    }
    let changed: HashSet<_> = later.mutations.iter().filter_map(column).collect();
    earlier.mutations.retain(|mutation| !is_delete(&later) && column(mutation).is_none_or(|column| !changed.contains(&column)));
    earlier.mutations.extend(later.mutations);
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::schema::{TableKind, TableSpec};

    const KEY: Bytes = Bytes::from_static(b"k");

    fn table() -> Arc<Table> {
        Arc::new(Table::create(TableId(1), TableKind::Raw, TableSpec::named("raw.t")).unwrap())
    }

    fn write(kind: usize, value: usize) -> RowMutation {
        let set = |name: &'static str| Mutation::Set {
            family: FamilyId(1),
            qualifier: name.into(),
            timestamp: None,
            value: value.to_string().into(),
        };
        let kinds = [vec![set("a")], vec![set("b")], vec![Mutation::DeleteRow], vec![Mutation::DeleteRow, set("a")]];
        RowMutation { key: KEY, mutations: kinds[kind % 4].clone() }
    }

    #[test]
    fn reads_and_the_commit_equal_the_writes_before_any_savepoint() {
        let (table, stored) = (table(), applied(None, &write(1, 9)));
        for (kinds, kept) in (0..256).flat_map(|kinds| (0..=4).map(move |kept| (kinds, kept))) {
            let (writes, mut pending) = ([0, 1, 2, 3].map(|at| write(kinds >> (2 * at), at)), PendingWrites::default());
            writes.iter().for_each(|row| pending.push(&table, Change { row: row.clone(), base: Base::Unread }));
            pending.truncate(kept);
            let expected = writes[..kept].iter().fold(stored.clone(), applied);
            assert_eq!(pending.image(table.id, &KEY, stored.clone()), expected);
            assert_eq!(pending.exists(table.id, &KEY), (kept > 0).then_some(expected.is_some()));
            assert_eq!(pending.bytes, writes[..kept].iter().map(RowMutation::weight).sum::<usize>());
            let sent = Vec::from_iter(pending.drain().into_iter().flat_map(|(_, changes)| changes).map(|change| change.row));
            assert_eq!((sent.len(), sent.iter().fold(stored.clone(), applied)), (kept.min(1), expected));
        }
    }

    #[test]
    fn blind_writes_do_not_drop_the_condition_of_their_row() {
        let (table, mut pending) = (table(), PendingWrites::default());
        for base in [Base::Unread, Base::Vacant, Base::Unread] {
            pending.push(&table, Change { row: write(0, 0), base });
        }
        assert!(matches!(pending.drain()[0].1[..], [Change { base: Base::Vacant, .. }]));
    }
}
