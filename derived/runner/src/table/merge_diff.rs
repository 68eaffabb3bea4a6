//! Diff computation for the `merge` strategy. A row has one merge part per window, and its visible cells are the fold of its parts.
//!
//! Parts are stored in a hidden family of the row itself (see [`Part`]). A run replaces the parts of its windows. A key whose parts
//! changed is folded again, and a key without parts is deleted. Whenever a key is written, its parts of frozen windows are combined
//! into one, so that a row does not grow without bound.

use super::diff::Diff;
use super::encode::{OutputCell, OutputRow, key_text};
use super::stored_row::{StoredRow, checksum};
use super::window_records::{RowDigest, contains_time};
use bytes::Bytes;
use common::edit::RowEdit;
use common::ids::FamilyId;
use common::row::Row;
use common::schema::{StoredQualifier, Table};
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use derived::definition::fold::Part;
use std::collections::BTreeMap;
use std::iter::Peekable;

/// One key's parts by window start.
pub type Parts = BTreeMap<Micros, Bytes>;

/// Makes what readers see out of a key's parts, which are given in window order and never empty.
pub trait FoldParts: Send + Sync {
    /// The shown cells, sorted; never empty.
    ///
    /// # Errors
    /// `Corrupt` for a part that does not decode; `InvalidArgument` if a sum overflows.
    fn fold(&self, parts: &Parts) -> Result<Vec<OutputCell>>;

    /// The [base part](Part::base) that stands for these, which are all before `until`.
    ///
    /// # Errors
    /// As [`Self::fold`].
    fn base(&self, parts: &Parts, until: Micros) -> Result<Bytes>;
}

/// Builds the [`Diff`] that replaces the parts of some windows. Stored rows must arrive in key order.
pub struct MergeDiffBuilder<'a> {
    table: &'a Table,
    family: FamilyId,
    windows: &'a RangeSet,
    fold: &'a dyn FoldParts,
    timestamp: Micros,
    /// The windows before it are frozen.
    frozen_until: Micros,
    output: Peekable<std::collections::btree_map::IntoIter<Bytes, Parts>>,
    found: Diff,
}

impl<'a> MergeDiffBuilder<'a> {
    /// `output` holds the new parts of all of `windows` by row key.
    ///
    /// # Errors
    /// `Internal` if the table has no family for parts.
    pub fn new(
        table: &'a Table,
        windows: &'a RangeSet,
        output: BTreeMap<Bytes, Parts>,
        fold: &'a dyn FoldParts,
        timestamp: Micros,
    ) -> Result<Self> {
        let family = table.family(Part::FAMILY).filter(|f| f.hidden).map(|f| f.id);
        let family = family.ok_or_else(|| Error::internal(format!("table '{}' has no family for merge parts", table.name)))?;
        let output = output.into_iter().peekable();
        Ok(Self { table, family, windows, fold, timestamp, frozen_until: Micros::MIN, output, found: Diff::default() })
    }

    /// The same where no run computes the windows before this time any more.
    #[must_use]
    pub fn frozen_until(self, frozen_until: Micros) -> Self {
        Self { frozen_until, ..self }
    }

    /// Takes the table's next row.
    ///
    /// # Errors
    /// `Corrupt` if its parts do not decode.
    pub fn stored(&mut self, row: Row) -> Result<()> {
        let stored = StoredRow::of(self.table, row);
        while let Some((key, parts)) = self.output.next_if(|(key, _)| *key < stored.key) {
            self.compare(key, &Parts::new(), parts, &[])?;
        }
        let old = stored_parts(self.table, &stored)?;
        let computed = self.output.next_if(|(key, _)| *key == stored.key).map(|(_, parts)| parts).unwrap_or_default();
        self.compare(stored.key, &old, computed, &stored.shown)
    }

    /// All that differs.
    ///
    /// # Errors
    /// As [`FoldParts::fold`].
    pub fn finish(mut self) -> Result<Diff> {
        while let Some((key, parts)) = self.output.next() {
            self.compare(key, &Parts::new(), parts, &[])?;
        }
        Ok(self.found)
    }

    fn compare(&mut self, key: Bytes, old: &Parts, mut computed: Parts, shown: &[OutputCell]) -> Result<()> {
        // An input that is kept for longer thaws windows; those that are in the base part would count twice.
        let based = old.get(&Part::BASE).map(|base| Part::decode(base)).transpose()?.and_then(|base| base.until()).unwrap_or(Micros::MIN);
        let computed = computed.split_off(&based);
        let (before, kept): (Parts, Parts) =
            old.iter().map(|(w, p)| (*w, p.clone())).partition(|(w, _)| *w != Part::BASE && contains_time(self.windows, *w));
        let item = |(window, part): (&Micros, &Bytes)| RowDigest {
            time: *window,
            checksum: checksum(&key, &OutputCell::pack(&[self.cell(*window, part)])),
        };
        let (items_before, items_after): (Vec<_>, Vec<_>) = (before.iter().map(item).collect(), computed.iter().map(item).collect());
        self.found.before.extend(items_before);
        self.found.after.extend(items_after);
        if before == computed {
            return Ok(());
        }
        let mut parts = kept;
        parts.extend(computed);
        if parts.is_empty() {
            self.found.push(RowEdit::delete(&key));
            return Ok(());
        }
        let parts = self.with_base(parts, self.frozen_until.max(based)).map_err(|e| at_key(self.table, &key, e))?;
        self.rewrite(&key, old, &parts, shown)
    }

    /// The same parts with one in the place of all before `until`.
    fn with_base(&self, mut parts: Parts, until: Micros) -> Result<Parts> {
        if parts.range(..until).nth(1).is_none() {
            return Ok(parts);
        }
        let mut later = parts.split_off(&until);
        later.insert(Part::BASE, self.fold.base(&parts, until)?);
        Ok(later)
    }

    /// Changes only what differs. Each set cell of a row that is there is deleted first, as an older one may bear a later timestamp.
    fn rewrite(&mut self, key: &[u8], old: &Parts, new: &Parts, shown: &[OutputCell]) -> Result<()> {
        let changed = new.iter().filter(|(w, p)| old.get(w) != Some(p)).map(|(w, p)| self.cell(*w, p));
        let gone = old.keys().filter(|w| !new.contains_key(w)).map(|w| self.cell(*w, &Bytes::new()));
        let folded = self.fold.fold(new).map_err(|e| at_key(self.table, key, e))?;
        let same = |list: &[OutputCell], c: &OutputCell| list.binary_search(c).is_ok();
        let sets: Vec<_> = folded.iter().filter(|c| !same(shown, c)).cloned().chain(changed).collect();
        let outdated = shown.iter().filter(|c| !same(&folded, c)).cloned().chain(gone);
        let replaced = sets.iter().filter(|_| !old.is_empty()).cloned();
        let mut deletes: Vec<_> = replaced.chain(outdated).map(|c| OutputCell { value: Bytes::new(), ..c }).collect();
        deletes.sort();
        deletes.dedup();
        self.found.whole_rows.push(OutputRow { key, cells: &OutputCell::pack(&folded), time: Micros::default() });
        let (deletes, sets) = (&OutputCell::pack(&deletes), &OutputCell::pack(&sets));
        self.found.push(RowEdit { key, clears: false, deletes, sets, timestamp: self.timestamp });
        Ok(())
    }

    fn cell(&self, window: Micros, part: &Bytes) -> OutputCell {
        OutputCell { family: self.family, qualifier: qualifier_of(window), value: part.clone() }
    }
}

/// The parts of a stored row.
///
/// # Errors
/// `Corrupt` if their windows do not decode.
pub fn stored_parts(table: &Table, stored: &StoredRow) -> Result<Parts> {
    let family = table.family(Part::FAMILY).map(|family| family.id);
    let parts = stored.hidden.iter().filter(|c| Some(c.family) == family);
    parts.map(|c| Ok((window_of(&c.qualifier)?, c.value.clone()))).collect()
}

/// Adds the table and the row key to the error of a fold.
pub(super) fn at_key(table: &Table, key: &[u8], error: Error) -> Error {
    error.context(format!("table '{}': key ({})", table.name, key_text(table, key)))
}

/// Where the part of a window lies; in the order of windows.
pub(crate) fn qualifier_of(window: Micros) -> Bytes {
    StoredQualifier::Named(Part::qualifier(window)).encode()
}

pub(crate) fn window_of(qualifier: &Bytes) -> Result<Micros> {
    match StoredQualifier::decode(qualifier)? {
        StoredQualifier::Named(name) => Part::window(&name),
        other => Err(Error::corrupt(format!("a merge part under {other:?}"))),
    }
}

#[cfg(test)]
mod tests;
