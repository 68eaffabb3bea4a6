//! Weighted deltas: turns the signed changes of a query's result into edits of the stored rows.
//!
//! With a declared key, a row replaces or removes the stored row of its key. With a tie-break, n equal rows have the ordinals 0 to n − 1.
//! A weight of +w then adds the next w ordinals, and −w removes the highest w.

use super::diff::{Diff, DiffBuilder, Scope};
use super::encode::{Encoder, Output, OutputCell, OutputRow, has_tie_break, with_ordinal};
use super::snapshot::{MAX_KEYS, TargetSnapshot};
use super::stored_row::StoredRow;
use crate::run_spec::RunSpec;
use bytes::Bytes;
use common::row::Row;
use common::time::{Micros, TimeRange};
use delta::{Abandoned, Weighted};
use futures::TryStreamExt;
use std::collections::BTreeMap;

type Result<T> = std::result::Result<T, Abandoned>;

/// The edits of a weighted result.
pub struct Applied {
    /// The difference to the stored rows.
    pub found: Diff,
    /// The stored rows that it replaces or deletes.
    pub removed: Output,
}

/// The net change of one encoded row. With a tie-break, its key has the ordinal 0.
struct Change<'a> {
    key: Bytes,
    row: OutputRow<'a>,
    weight: i64,
}

/// Stored rows that were read by key.
pub struct StoredRows<'a> {
    base: &'a TargetSnapshot<'a>,
    found: BTreeMap<Bytes, Row>,
}

impl<'a> StoredRows<'a> {
    /// Nothing is read yet.
    #[must_use]
    pub fn of(base: &'a TargetSnapshot<'a>) -> Self {
        Self { base, found: BTreeMap::new() }
    }

    /// The number of rows that it has read.
    #[must_use]
    pub fn rows_read(&self) -> u64 {
        self.found.len() as u64
    }

    /// Computes the edits that add and remove `rows`. Written cells get the timestamp `at`.
    ///
    /// # Errors
    /// `Inconsistent` if a removed row is not stored. `Failed` for rows that do not fit the table, which the rebuild then reports.
    pub async fn apply(&mut self, work: &RunSpec, rows: &Weighted, at: Micros) -> Result<Applied> {
        let mut encoder = Encoder::for_run(work).unchecked();
        encoder.push(rows.batch(), TimeRange::ALL)?;
        let encoded = encoder.into_unsorted();
        let changes = self.net_changes(&encoded, rows.weights())?;
        let (mut added, mut removed) = (Output::default(), Output::default());
        match has_tie_break(&work.table) {
            true => self.number(&changes, &mut added, &mut removed).await?,
            false => split(&changes, &mut added, &mut removed)?,
        }
        let new_keys = added.rows().filter(|_| !has_tie_break(&work.table));
        self.read(removed.rows().chain(new_keys).map(|row| Bytes::copy_from_slice(row.key)).collect()).await?;
        Ok(Applied { found: self.compare(work, &added, &removed, at)?, removed })
    }

    /// Sums the weights of the rows that are stored alike, in key order. Different results can be cast to one stored value.
    fn net_changes<'r>(&self, encoded: &'r Output, weights: &[i64]) -> Result<Vec<Change<'r>>> {
        let (table, mut sums) = (self.base.table, BTreeMap::new());
        for (row, weight) in encoded.rows().zip(weights) {
            let key = if has_tie_break(table) { with_ordinal(table, row.key, 0)?.into_owned() } else { row.key.to_vec() };
            let (_, sum) = sums.entry((Bytes::from(key), row.cells)).or_insert((row, 0_i64));
            *sum = sum.saturating_add(*weight);
        }
        Ok(sums.into_iter().filter(|(_, (_, sum))| *sum != 0).map(|((key, _), (row, weight))| Change { key, row, weight }).collect())
    }

    /// Gives each added and each removed copy of a row its ordinal.
    async fn number(&mut self, changes: &[Change<'_>], added: &mut Output, removed: &mut Output) -> Result<()> {
        for (change, count) in changes.iter().zip(self.count_copies(changes).await?) {
            let after = i64::from(count).saturating_add(change.weight);
            let after = u32::try_from(after).map_err(|_| if after < 0 { missing_row() } else { too_many_copies() })?;
            let rows = if after > count { &mut *added } else { &mut *removed };
            for ordinal in count.min(after)..count.max(after) {
                rows.push(OutputRow { key: &with_ordinal(self.base.table, &change.key, ordinal)?, ..change.row });
            }
        }
        Ok(())
    }

    /// The number of stored copies of each row, by an exponential and then a binary search. All rows share each round trip.
    async fn count_copies(&mut self, changes: &[Change<'_>]) -> Result<Vec<u32>> {
        let mut searches = vec![Search::default(); changes.len()];
        loop {
            let mut probes = Vec::new();
            for (at, ordinal) in searches.iter().enumerate().filter_map(|(at, search)| Some((at, search.next()?))) {
                probes.push((at, ordinal, Bytes::from(with_ordinal(self.base.table, &changes[at].key, ordinal)?.into_owned())));
            }
            if probes.is_empty() {
                return Ok(searches.iter().map(|search| search.at_least).collect());
            }
            self.read(probes.iter().map(|(.., key)| key.clone()).collect()).await?;
            probes.iter().for_each(|(at, ordinal, key)| searches[*at].record(*ordinal, self.found.contains_key(key)));
        }
    }

    async fn read(&mut self, mut keys: Vec<Bytes>) -> Result<()> {
        keys.retain(|key| !self.found.contains_key(key));
        for some in keys.chunks(MAX_KEYS) {
            let mut batches = self.base.rows_of(&some.iter().cloned().collect());
            while let Some(rows) = batches.try_next().await? {
                self.found.extend(rows.into_iter().map(|row| (row.key.clone(), row)));
            }
        }
        Ok(())
    }

    /// Checks that the stored rows are exactly the `removed` ones, and replaces them by the `added` ones. Both are in key order.
    fn compare(&self, work: &RunSpec, added: &Output, removed: &Output, at: Micros) -> Result<Diff> {
        let windows = work.windows();
        let scope = work.artifact.window.as_ref().map_or(Scope::Whole, |window| Scope::Windows(&windows, window));
        let mut comparison = DiffBuilder::new(&work.table, scope, added, at);
        for expected in removed.rows() {
            let stored = self.found.get(expected.key).ok_or_else(missing_row)?;
            if OutputCell::pack(&StoredRow::of(&work.table, stored.clone()).shown) != expected.cells {
                return Err(Abandoned::Inconsistent("a stored row differs from the row that the delta removes".into()));
            }
            comparison.stored(stored.clone())?;
        }
        let replaced: Vec<_> = removed.rows().map(|row| row.key).collect();
        if added.rows().any(|row| self.found.contains_key(row.key) && replaced.binary_search(&row.key).is_err()) {
            return Err(duplicate_key());
        }
        Ok(comparison.finish())
    }
}

/// Separates the changes of a table whose rows have different keys.
fn split(changes: &[Change<'_>], added: &mut Output, removed: &mut Output) -> Result<()> {
    for change in changes {
        let (rows, error): (_, fn() -> Abandoned) =
            if change.weight > 0 { (&mut *added, duplicate_key) } else { (&mut *removed, missing_row) };
        let last = rows.rows().len().checked_sub(1).and_then(|last| rows.get(last));
        if change.weight.unsigned_abs() > 1 || last.is_some_and(|last| last.key == change.row.key) {
            return Err(error());
        }
        rows.push(change.row);
    }
    Ok(())
}

/// The bounds on the number of stored copies of a row.
#[derive(Clone, Copy, Debug, Default)]
struct Search {
    at_least: u32,
    at_most: Option<u32>,
}

impl Search {
    /// The ordinal to look for next; `None` once the number is known.
    fn next(self) -> Option<u32> {
        match self.at_most {
            None => Some(self.at_least.saturating_mul(2).saturating_sub(1)),
            Some(at_most) => (self.at_least < at_most).then(|| self.at_least.midpoint(at_most)),
        }
    }

    fn record(&mut self, ordinal: u32, is_stored: bool) {
        if is_stored {
            self.at_least = ordinal.saturating_add(1);
        } else {
            self.at_most = Some(ordinal);
        }
    }
}

fn missing_row() -> Abandoned {
    Abandoned::Inconsistent("a row that the delta removes is not stored".into())
}

fn duplicate_key() -> Abandoned {
    Abandoned::Failed("two rows have the same key".into())
}

fn too_many_copies() -> Abandoned {
    Abandoned::Failed("a row has more than 2^32 copies".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_counts_copies_in_logarithmic_steps() {
        for copies in (0..70).chain([1_000_000]) {
            let (mut search, mut steps) = (Search::default(), 0);
            while let Some(ordinal) = search.next() {
                search.record(ordinal, ordinal < copies);
                steps += 1;
            }
            assert_eq!(search.at_least, copies);
            assert!(steps <= 2 * (copies + 1).ilog2() + 2, "{steps} steps for {copies}");
        }
    }
}
