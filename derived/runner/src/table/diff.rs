//! Diff computation: compares a run's sorted output with the stored rows, so that only differing rows are staged.

use super::encode::{Output, OutputCell, OutputRow, key_text};
use super::stored_row::{StoredRow, checksum};
use super::window_records::{RowDigest, contains_time};
use common::edit::RowEdit;
use common::row::Row;
use common::schema::Table;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use derived::artifact::OutputWindow;
use std::collections::{BTreeMap, HashSet};

/// Bytes of an edit beside key and cells, about.
const EDIT_BYTES: usize = 18;

/// The edits to stage, with digests of the rows before and after them.
#[derive(Debug, Default)]
pub struct Diff {
    /// [Packed](RowEdit::pack), in key order.
    pub edits: Vec<u8>,
    /// How many these are.
    pub changed: u64,
    /// Rows (merge: parts) that the windows held before.
    pub before: Vec<RowDigest>,
    /// Those they hold afterwards.
    pub after: Vec<RowDigest>,
    /// What readers will see of the written rows, if the edits have only some of their cells. Otherwise empty.
    pub whole_rows: Output,
}

impl Diff {
    /// Adds the edit of a row behind all so far.
    pub fn push(&mut self, edit: RowEdit<'_>) {
        edit.pack(&mut self.edits);
        self.changed += 1;
    }

    /// The rows that it writes, as readers will see them.
    ///
    /// # Errors
    /// `Corrupt` if the edits do not decode.
    pub fn written(&self) -> Result<Vec<OutputRow<'_>>> {
        if self.whole_rows.rows().len() > 0 {
            return Ok(self.whole_rows.rows().collect());
        }
        let edits = RowEdit::unpack(&self.edits).filter(|edit| !edit.as_ref().is_ok_and(|edit| edit.sets.is_empty()));
        edits.map(|edit| edit.map(|edit| OutputRow { key: edit.key, cells: edit.sets, time: Micros::default() })).collect()
    }

    /// The windows whose rows it changes, out of those that were `compared`.
    #[must_use]
    pub fn changed_windows(&self, window: Option<&OutputWindow>, compared: RangeSet) -> RangeSet {
        let Some(OutputWindow { windows, .. }) = window.filter(|_| self.changed > 0) else {
            return if self.changed > 0 { compared } else { RangeSet::empty() };
        };
        let mut sums: BTreeMap<Micros, u64> = BTreeMap::new();
        let negated = self.before.iter().map(|row| (row.time, row.checksum.wrapping_neg()));
        for (time, checksum) in negated.chain(self.after.iter().map(|row| (row.time, row.checksum))) {
            let sum = sums.entry(windows.floor(time)).or_default();
            *sum = sum.wrapping_add(checksum);
        }
        let changed: RangeSet = sums.into_iter().filter(|(_, sum)| *sum != 0).map(|(start, _)| (start, windows.next(start))).collect();
        // The fold of a merge can differ although no part does.
        if changed.is_empty() { compared } else { changed }
    }

    /// The keys that it writes or deletes.
    ///
    /// # Errors
    /// As [`Self::written`].
    pub fn touched(&self) -> Result<HashSet<&[u8]>> {
        RowEdit::unpack(&self.edits).map(|edit| Ok(edit?.key)).chain(self.whole_rows.rows().map(|row| Ok(row.key))).collect()
    }
}

/// Which rows of its table a run computes anew.
#[derive(Clone, Copy, Debug)]
pub enum Scope<'a> {
    /// All of them.
    Whole,
    /// Those with a time in these windows.
    Windows(&'a RangeSet, &'a OutputWindow),
}

/// Builds a [`Diff`] from a sorted output and the table's rows, which must arrive in key order.
pub struct DiffBuilder<'a> {
    table: &'a Table,
    scope: Scope<'a>,
    timestamp: Micros,
    output: &'a Output,
    found: Diff,
}

impl<'a> DiffBuilder<'a> {
    /// `output` is sorted by key; changed cells get `timestamp`, or the time of their row where rows are dropped by their age.
    #[must_use]
    pub fn new(table: &'a Table, scope: Scope<'a>, output: &'a Output, timestamp: Micros) -> Self {
        Self { table, scope, timestamp, output, found: Diff { after: Vec::with_capacity(output.rows().len()), ..Diff::default() } }
    }

    /// Takes the table's next row.
    ///
    /// # Errors
    /// `InvalidArgument` if the output has a row of the same key, but this one lies in a window that is not computed.
    pub fn stored(&mut self, row: Row) -> Result<()> {
        let stored = StoredRow::of(self.table, row);
        let time = match self.scope {
            Scope::Whole => Micros::default(),
            Scope::Windows(_, window) => stored.time(self.table, window)?,
        };
        self.packed(OutputRow { key: &stored.key, cells: &OutputCell::pack(&stored.shown), time })
    }

    /// As [`Self::stored`], for a row in the form of the output.
    ///
    /// # Errors
    /// As there.
    pub fn packed(&mut self, stored: OutputRow<'_>) -> Result<()> {
        self.insert_while(|key| key < stored.key);
        let (computed, time) = (self.next_if(|key| key == stored.key), stored.time);
        if let Scope::Windows(windows, _) = self.scope
            && !contains_time(windows, time)
        {
            return if computed.is_some() { Err(self.elsewhere(stored.key, time)) } else { Ok(()) };
        }
        self.found.before.push(RowDigest { time, checksum: checksum(stored.key, stored.cells) });
        match computed {
            None => self.found.push(RowEdit::delete(stored.key)),
            Some(new) if new.cells != stored.cells => self.put(new, true),
            Some(_) => {}
        }
        Ok(())
    }

    /// All that differs.
    #[must_use]
    pub fn finish(mut self) -> Diff {
        if self.found.after.is_empty() {
            // All rows are new.
            self.found.edits.reserve(self.output.bytes() + self.output.rows().len() * EDIT_BYTES);
        }
        self.insert_while(|_| true);
        self.found
    }

    fn insert_while(&mut self, is_new: impl Fn(&[u8]) -> bool) {
        while let Some(new) = self.next_if(&is_new) {
            self.put(new, false);
        }
    }

    /// Takes the output's next row, if its key is wanted.
    fn next_if(&mut self, wanted: impl Fn(&[u8]) -> bool) -> Option<OutputRow<'a>> {
        let row = self.output.get(self.found.after.len()).filter(|row| wanted(row.key))?;
        self.found.after.push(RowDigest { time: row.time, checksum: checksum(row.key, row.cells) });
        Some(row)
    }

    /// A new row deletes nothing: scans must resolve visibility separately for each row with a tombstone. The cells of rows that are dropped by their age
    /// carry their time.
    fn put(&mut self, row: OutputRow<'_>, replaces: bool) {
        let ages = matches!(self.scope, Scope::Windows(_, window) if window.keep.is_some());
        let timestamp = if ages { row.time } else { self.timestamp };
        // What its age hides now would show again in a table that is then kept for longer.
        self.found.push(RowEdit { key: row.key, clears: replaces || ages, deletes: &[], sets: row.cells, timestamp });
    }

    fn elsewhere(&self, key: &[u8], time: Micros) -> Error {
        Error::invalid(format!(
            "table '{}': the key ({}) is already taken by a row at {time}, in another window; add the time column to the key",
            self.table.name,
            key_text(self.table, key)
        ))
    }
}

#[cfg(test)]
mod tests;
