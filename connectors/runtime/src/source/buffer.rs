//! The write buffer of one table: folds changes, in log order, into the final state of each row.
//!
//! Unchanged values and deferred keys need the row's previous state. It comes from the buffer, or else from the table.

use super::mapper::{Converted, Mapper};
use super::target::Target;
use crate::dead_letters::DeadLetter;
use bytes::Bytes;
use connector_api::document::with_members;
use connector_api::{Change, Datum, Result, Row};
use foldhash::HashMap;
use std::sync::Arc;

/// The rows of one lookup. They can be large, since only large values are left out of the log.
pub(super) const MAX_LOOKUP_KEYS: usize = 32;
/// The size at which the buffer is written before the end of its batch.
const MAX_BUFFER_BYTES: usize = 8 << 20;
/// The size of the rows that share their key with another. Above it, the table is copied again.
const MAX_DISPLACED_BYTES: usize = 64 << 20;
const ENTRY_BYTES: usize = 128;

/// A source row with the mapper of its layout.
pub(super) type SourceRow = (Arc<Mapper>, Row);

/// A converted change. It first removes one row, and then adds one.
#[derive(Default)]
pub(super) struct Edit {
    /// The key to remove. With a deferred key, the row tells which of its holders is meant.
    removed: Option<(Bytes, Option<Row>)>,
    added: Option<(Bytes, Row)>,
    is_insert: bool,
    /// The source row, if the added row has unchanged values.
    incomplete: Option<SourceRow>,
    /// The unchanged members of its document, and the indexes of the cells that lack them.
    omitted: (Vec<String>, Vec<usize>),
    /// The values of the added row that did not convert, and became null.
    pub null_values: u64,
}

impl Edit {
    /// A row that cannot be converted leaves the table, as it would be missing from a snapshot.
    pub fn of(mapper: &Arc<Mapper>, change: Change) -> (Self, Option<DeadLetter>) {
        let is_insert = matches!(change, Change::Insert(_));
        let (old, new, unchanged) = match change {
            Change::Insert(new) => (None, new, Vec::new()),
            Change::Update { old, new } => (old, new, Vec::new()),
            Change::Patch { old, new, unchanged } => (old, new, unchanged),
            Change::Delete(old) => return Self::removal(mapper, &old, None),
            Change::Invalid { row, reason } => return Self::removal(mapper, &row, Some(reason)),
        };
        let (mut fields, removed) = (mapper.fields(&new), old.as_ref().and_then(|old| identify(mapper, old).ok()));
        old.iter().for_each(|old| fields.complete(old));
        fields.unchanged = &unchanged;
        match mapper.key(&mut fields).and_then(|key| Ok((key, mapper.cells(&mut fields, new.as_bytes().len())?))) {
            Ok((key, cells)) => {
                let documents = mapper.cells_with(&unchanged);
                let is_incomplete = !is_insert && (!documents.is_empty() || cells.iter().any(|datum| datum == Datum::Unchanged));
                let null_values = fields.null_values;
                let incomplete = is_incomplete.then(|| (mapper.clone(), new));
                (Self { removed, added: Some((key, cells)), is_insert, incomplete, omitted: (unchanged, documents), null_values }, None)
            }
            Err(reason) => {
                let removed = removed.or_else(|| identify(mapper, &new).ok());
                (Self { removed, ..Self::default() }, Some(mapper.dead_letter(&new, reason)))
            }
        }
    }

    fn removal(mapper: &Mapper, row: &Row, reason: Option<String>) -> (Self, Option<DeadLetter>) {
        let identified = identify(mapper, row);
        let letter = reason.or_else(|| identified.as_ref().err().cloned()).map(|reason| mapper.dead_letter(row, reason));
        (Self { removed: identified.ok(), ..Self::default() }, letter)
    }

    /// The keys whose rows it changes.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.removed.iter().map(|(key, _)| key).chain(self.added_key())
    }

    fn added_key(&self) -> Option<&Bytes> {
        self.added.as_ref().map(|(key, _)| key)
    }

    /// The key of the row that has the unchanged values.
    fn base_key(&self) -> Option<&Bytes> {
        self.incomplete.as_ref().and(self.removed.as_ref().map(|(key, _)| key).or(self.added_key()))
    }
}

fn identify(mapper: &Mapper, row: &Row) -> Converted<(Bytes, Option<Row>)> {
    let mut fields = mapper.fields(row);
    Ok((mapper.key(&mut fields)?, mapper.layout.deferred_key.then(|| mapper.cells(&mut fields, row.as_bytes().len())).transpose()?))
}

#[derive(Default)]
struct Entry {
    row: Option<Row>,
    is_dirty: bool,
    /// Whether the table is known not to have the key.
    is_new: bool,
}

/// The result of applying edits.
pub(super) enum Applied {
    /// With the source rows whose unchanged values are in no stored row.
    Done(Vec<SourceRow>),
    /// Only a new snapshot gives the right rows.
    NeedsCopy,
}

pub(super) struct Buffer {
    target: Target,
    deferred_key: bool,
    rows: HashMap<Bytes, Entry>,
    bytes: usize,
    /// The earlier holders of a deferred key. It is empty between transactions.
    displaced: HashMap<Bytes, Vec<Row>>,
    displaced_bytes: usize,
}

impl Buffer {
    pub fn new(target: Target, deferred_key: bool) -> Self {
        Self { target, deferred_key, rows: HashMap::default(), bytes: 0, displaced: HashMap::default(), displaced_bytes: 0 }
    }

    pub async fn truncate(&mut self) -> Result<()> {
        *self = Self::new(self.target.clone(), self.deferred_key);
        Ok(self.target.truncate().await?)
    }

    /// Applies edits durably. `is_fuzzy` says that stored rows may be newer than the edits.
    pub async fn apply(&mut self, edits: Vec<Edit>, is_fuzzy: bool) -> Result<Applied> {
        // Writes of whole rows and updates in place converge on a fuzzy snapshot. Values that move between keys do not.
        if is_fuzzy && edits.iter().any(|edit| self.deferred_key || edit.base_key().is_some_and(|key| Some(key) != edit.added_key())) {
            return Ok(Applied::NeedsCopy);
        }
        let (mut edits, mut orphans) = (edits.into_iter(), Vec::new());
        self.rows.reserve(edits.len());
        while edits.len() > 0 {
            let count = self.look_up(edits.as_slice()).await?;
            orphans.extend(edits.by_ref().take(count).filter_map(|edit| self.fold(edit, is_fuzzy)));
            if self.displaced_bytes > MAX_DISPLACED_BYTES {
                return Ok(Applied::NeedsCopy);
            }
            if self.bytes >= MAX_BUFFER_BYTES || edits.len() == 0 {
                self.flush().await?;
            }
        }
        Ok(Applied::Done(orphans))
    }

    /// Loads the rows that the first edits depend on. Returns the number of those edits.
    async fn look_up(&mut self, edits: &[Edit]) -> Result<usize> {
        let (mut keys, mut count) = (Vec::new(), 0);
        while let Some(edit) = edits.get(count).filter(|_| keys.len() < MAX_LOOKUP_KEYS) {
            let needed = edit.base_key().into_iter().chain(edit.added_key().filter(|_| self.deferred_key));
            keys.extend(needed.filter(|key| !self.rows.contains_key(*key)).cloned());
            count += 1;
        }
        if !keys.is_empty() {
            keys.sort_unstable();
            keys.dedup();
            for (key, row) in self.target.read(&keys).await? {
                self.bytes += row.as_bytes().len();
                self.rows.insert(key, Entry { row: Some(row), ..Entry::default() });
            }
        }
        Ok(count)
    }

    /// Returns the source row if its unchanged values are in no stored row.
    fn fold(&mut self, mut edit: Edit, is_fuzzy: bool) -> Option<SourceRow> {
        if let Some(key) = edit.base_key() {
            let Some(base) = self.rows.get(key).and_then(|entry| entry.row.as_ref()) else { return edit.incomplete };
            edit.added = edit.added.map(|(key, row)| (key, completed(&row, base, &edit.omitted)));
        }
        if let Some((key, row)) = edit.removed {
            self.remove(key, row);
        }
        let (key, row) = edit.added?;
        let shared_key = self.deferred_key.then(|| key.clone());
        if let Some((key, previous)) = shared_key.zip(self.set(key, Some(row), edit.is_insert && !is_fuzzy)) {
            self.displaced_bytes += ENTRY_BYTES + previous.as_bytes().len();
            self.displaced.entry(key).or_default().push(previous);
        }
        None
    }

    fn remove(&mut self, key: Bytes, row: Option<Row>) {
        let mut others = self.displaced.remove(&key).unwrap_or_default();
        let matching = others.iter().position(|other| Some(other) == row.as_ref());
        let leaving = matching.or(others.len().checked_sub(1)).map(|at| others.swap_remove(at));
        self.displaced_bytes -= leaving.as_ref().map_or(0, |row| ENTRY_BYTES + row.as_bytes().len());
        if !others.is_empty() {
            self.displaced.insert(key.clone(), others);
        }
        if matching.is_none() {
            self.set(key, leaving, false);
        }
    }

    /// Returns the previous row, if the buffer has it.
    fn set(&mut self, key: Bytes, row: Option<Row>, is_new: bool) -> Option<Row> {
        let entry = self.rows.entry(key).or_insert(Entry { is_new, ..Entry::default() });
        entry.is_dirty = true;
        std::mem::replace(&mut entry.row, row)
    }

    async fn flush(&mut self) -> Result<()> {
        let mut rows: Vec<_> = std::mem::take(&mut self.rows).into_iter().filter(|(_, entry)| entry.is_dirty).collect();
        // Memtables take sorted rows fastest.
        rows.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let mut batch = self.target.batch();
        for (key, entry) in rows {
            match entry.row {
                Some(row) => batch.put(&key, &row, entry.is_new),
                None => batch.delete(key),
            }
        }
        self.bytes = 0;
        Ok(batch.send().await?)
    }
}

fn completed(row: &Row, base: &Row, (members, documents): &(Vec<String>, Vec<usize>)) -> Row {
    let mut whole = Row::with_capacity(0, base.as_bytes().len());
    for (at, (new, old)) in row.iter().zip(base.iter()).enumerate() {
        let merged = || match (new, old) {
            (Datum::Cell(new), Datum::Cell(old)) => with_members(str::from_utf8(new).ok()?, str::from_utf8(old).ok()?, members),
            _ => None,
        };
        match documents.contains(&at).then(merged).flatten() {
            Some(json) => whole.push(Datum::Cell(json.as_bytes())),
            None => whole.push(if new == Datum::Unchanged { old } else { new }),
        }
    }
    whole
}
