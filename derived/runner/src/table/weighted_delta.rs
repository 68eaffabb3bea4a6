//! Weighted deltas: turns the signed changes of a query's result into edits of the stored rows.
//!
//! With a declared key, a row replaces or removes the stored row of its key. With a tie-break, n equal rows have the ordinals 0 to n − 1.
//! A weight of +w then adds the next w ordinals, and −w removes the highest w.

use super::diff::{Diff, DiffBuilder, Scope};
use super::encode::{Encoder, KeyHash, Output, OutputCell, OutputRow, has_tie_break, with_ordinal};
use super::snapshot::{MAX_KEYS, TargetSnapshot};
use super::stored_row::StoredRow;
use crate::run_spec::RunSpec;
use bytes::Bytes;
use common::key::{KeyRange, PartRef};
use common::row::Row;
use common::schema::Table;
use common::time::{Micros, TimeRange};
use delta::{Abandoned, Weighted};
use futures::TryStreamExt;
use quick_cache::unsync::Cache;
use std::collections::HashMap;
use xxhash_rust::xxh3::xxh3_128;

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
    row: OutputRow<'a>,
    weight: i64,
    /// Whether it is one half of the update of a [sole row](SoleRows).
    is_verified: bool,
}

/// The declared or inferred keys that are known to have exactly one stored row, which a delta has verified or written. Its next update
/// needs no read. A declared key is represented by its hash.
pub struct SoleRows(Cache<KeyHash, ()>);

impl SoleRows {
    const ENTRY_BYTES: usize = 40;

    /// Nothing is known.
    #[must_use]
    pub fn new(max_bytes: usize) -> Self {
        Self(Cache::new(max_bytes / Self::ENTRY_BYTES))
    }

    /// Its memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.0.len() * Self::ENTRY_BYTES
    }
}

/// Stored rows that were read by key.
pub struct StoredRows<'a> {
    base: &'a TargetSnapshot<'a>,
    found: HashMap<Bytes, Row>,
    verified: u64,
}

impl<'a> StoredRows<'a> {
    /// Nothing is read yet.
    #[must_use]
    pub fn of(base: &'a TargetSnapshot<'a>) -> Self {
        Self { base, found: HashMap::new(), verified: 0 }
    }

    /// The number of rows that it has read.
    #[must_use]
    pub fn rows_read(&self) -> u64 {
        self.found.len() as u64 + self.verified
    }

    /// Computes the edits that add and remove `rows`. Written cells get the timestamp `at`.
    ///
    /// # Errors
    /// `Inconsistent` if a removed row is not stored. `Failed` for rows that do not fit the table, which the rebuild then reports.
    pub async fn apply(&mut self, work: &RunSpec, rows: &Weighted, sole: &mut SoleRows, at: Micros) -> Result<Applied> {
        let mut encoder = Encoder::for_run(work).unchecked().unnumbered();
        encoder.expect(rows.len());
        encoder.push(rows.batch(), TimeRange::ALL)?;
        let encoded = encoder.into_unsorted();
        let mut changes = net_changes(&encoded, rows.weights());
        if work.ranges.is_none() && has_tie_break(&work.table) != work.key_layout.is_empty() {
            self.verify_updates(&mut changes, sole).await?;
        }
        let (mut added, mut removed) = (encoded.empty_like(), encoded.empty_like());
        if has_tie_break(&work.table) {
            self.number(&changes, &mut added, &mut removed).await?;
        } else {
            split(&changes, &mut added, &mut removed)?;
            self.verify_keys(&changes).await?;
        }
        let windows = work.windows();
        let scope = work.artifact.window.as_ref().map_or(Scope::Whole, |window| Scope::Windows(&windows, window));
        let mut comparison = DiffBuilder::new(&work.table, scope, &added, at);
        removed.rows().try_for_each(|row| comparison.packed(row))?;
        Ok(Applied { found: comparison.finish(), removed })
    }

    /// Marks the updates of sole rows. It reads the keys of the other updates, to find out whether theirs are.
    async fn verify_updates(&mut self, changes: &mut [Change<'_>], sole: &mut SoleRows) -> Result<()> {
        let (table, mut unknown) = (self.base.table, Vec::new());
        let (prefix, mut scratch) = (table.key_schema().prefix().len(), Vec::new());
        let keyed = changes.iter_mut().map(|change| Ok((key_hash(table, change.row.key, prefix, &mut scratch)?, change)));
        let mut keyed = keyed.collect::<Result<Vec<_>>>()?;
        for of_key in keyed.chunk_by_mut(|a, b| a.0 == b.0) {
            match of_key {
                [(hash, a), (_, b)] if matches!((a.weight, b.weight), (1, -1) | (-1, 1)) => match sole.0.get(hash) {
                    Some(()) => (a.is_verified, b.is_verified) = (true, true),
                    None => unknown.push(if a.weight < 0 { (*hash, a, b) } else { (*hash, b, a) }),
                },
                _ => _ = sole.0.remove(&of_key[0].0),
            }
        }
        for some in unknown.chunks_mut(MAX_KEYS) {
            let range = |hash: KeyHash, key: &[u8]| if has_tie_break(table) { hash.range(table) } else { Ok(KeyRange::single(key)) };
            let ranges = some.iter().map(|(hash, old, _)| range(*hash, old.row.key)).collect::<common::Result<_>>()?;
            let Some(stored) = self.few_rows(ranges).await? else { break };
            // With all its rows among these, no key has a second one.
            if stored.len() == some.len() && stored.into_iter().zip(&*some).all(|(row, (_, old, _))| is_stored_as(table, row, old.row)) {
                for (hash, old, new) in some {
                    (old.is_verified, new.is_verified) = (true, true);
                    sole.0.insert(*hash, ());
                }
            }
        }
        self.verified = changes.iter().filter(|change| change.is_verified && change.weight < 0).count() as u64;
        Ok(())
    }

    /// The rows in some ranges. `None` if they outnumber those.
    async fn few_rows(&self, ranges: Vec<KeyRange>) -> Result<Option<Vec<Row>>> {
        let (most, mut batches, mut rows) = (ranges.len(), self.base.rows_in(ranges, None), Vec::new());
        while rows.len() <= most {
            let Some(batch) = batches.try_next().await? else { return Ok(Some(rows)) };
            rows.extend(batch);
        }
        Ok(None)
    }

    /// Checks that the stored rows of the changed keys are exactly the removed ones, in a table without a tie-break.
    async fn verify_keys(&mut self, changes: &[Change<'_>]) -> Result<()> {
        let open: Vec<&Change<'_>> = changes.iter().filter(|change| !change.is_verified).collect();
        self.read(open.iter().map(|change| Bytes::copy_from_slice(change.row.key)).collect()).await?;
        open.chunk_by(|a, b| a.row.key == b.row.key).try_for_each(|of_key| match of_key.iter().find(|change| change.weight < 0) {
            Some(old) => self.verify(old.row),
            None if self.found.contains_key(of_key[0].row.key) => Err(duplicate_key()),
            None => Ok(()),
        })
    }

    /// Checks a removed row whose key has been read.
    fn verify(&self, removed: OutputRow<'_>) -> Result<()> {
        match is_stored_as(self.base.table, self.found.get(removed.key).ok_or_else(missing_row)?.clone(), removed) {
            true => Ok(()),
            false => Err(Abandoned::Inconsistent("a stored row differs from the row that the delta removes".into())),
        }
    }

    /// Gives each added and each removed copy of a row its ordinal, and verifies the removed ones.
    async fn number(&mut self, changes: &[Change<'_>], added: &mut Output, removed: &mut Output) -> Result<()> {
        let mut open = Output::default();
        for (change, count) in changes.iter().zip(self.count_copies(changes).await?) {
            let after = i64::from(count).saturating_add(change.weight);
            let after = u32::try_from(after).map_err(|_| if after < 0 { missing_row() } else { too_many_copies() })?;
            let rows = if after > count { &mut *added } else { &mut *removed };
            for ordinal in count.min(after)..count.max(after) {
                let key = if ordinal == 0 { change.row.key.into() } else { with_ordinal(self.base.table, change.row.key, ordinal)? };
                rows.push(OutputRow { key: &key, ..change.row });
                if after < count && !change.is_verified {
                    open.push(OutputRow { key: &key, ..change.row });
                }
            }
        }
        self.read(open.rows().map(|row| Bytes::copy_from_slice(row.key)).collect()).await?;
        open.rows().try_for_each(|row| self.verify(row))
    }

    /// The number of stored copies of each row, by an exponential and then a binary search. All rows share each round trip.
    async fn count_copies(&mut self, changes: &[Change<'_>]) -> Result<Vec<u32>> {
        let known = changes.iter().map(|change| change.is_verified.then_some(u32::from(change.weight < 0)));
        let mut searches: Vec<Search> = known.map(|count| Search { at_least: count.unwrap_or(0), at_most: count }).collect();
        loop {
            let mut probes = Vec::new();
            for (at, ordinal) in searches.iter().enumerate().filter_map(|(at, search)| Some((at, search.next()?))) {
                probes.push((at, ordinal, Bytes::from(with_ordinal(self.base.table, changes[at].row.key, ordinal)?.into_owned())));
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
}

/// Sums the weights of the rows that are stored alike, in key order. Different results can be cast to one stored value.
fn net_changes<'r>(encoded: &'r Output, weights: &[i64]) -> Vec<Change<'r>> {
    let mut changes: Vec<Change<'r>> = Vec::with_capacity(weights.len());
    for (at, row) in encoded.sorted() {
        match changes.last_mut().filter(|last| last.row == row) {
            Some(last) => last.weight = last.weight.saturating_add(weights[at]),
            None => changes.push(Change { row, weight: weights[at], is_verified: false }),
        }
    }
    changes.retain(|change| change.weight != 0);
    changes
}

/// See [`SoleRows`]. The parts of the key follow `prefix` bytes.
fn key_hash(table: &Table, key: &[u8], prefix: usize, scratch: &mut Vec<u8>) -> Result<KeyHash> {
    let Some((tie, others)) = table.key.split_last().filter(|_| has_tie_break(table)) else {
        return Ok(KeyHash(xxh3_128(key).to_be_bytes()));
    };
    let mut rest = key.get(prefix..).unwrap_or_default();
    others.iter().try_for_each(|part| part.codec.decode(&mut rest).map(drop))?;
    match tie.codec.decode_ref(&mut rest, scratch)? {
        Some(PartRef::Bytes(tie)) if let Some(hash) = tie.first_chunk() => Ok(KeyHash(*hash)),
        _ => Err(Abandoned::Failed("a row key has no key hash".into())),
    }
}

fn is_stored_as(table: &Table, stored: Row, expected: OutputRow<'_>) -> bool {
    stored.key == expected.key && OutputCell::pack(&StoredRow::of(table, stored).shown) == expected.cells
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
