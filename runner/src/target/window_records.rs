//! Window records: per-run metadata that says which run produced which windows, stored in hidden rows of the table itself.
//!
//! Each run has one JSON record. Its row count and checksum are sums over the rows in its windows. A later run of some of those
//! windows subtracts their share. A record with no windows left is deleted.
//!
//! # Key layout
//!
//! A table that grows by one run per window has as many records as windows, but a run needs only those of its own windows.
//! A record's key is therefore `HIDDEN_PREFIX 'w' bits bucket run`, where the last three take 1, 8 and 8 bytes, big-endian.
//! Time is divided into buckets of 2^`bits` µs, and the record goes into the shortest bucket that contains all windows of its run.
//!
//! A run reads, for each bucket length, the one or two buckets that its own windows overlap. It finds a handful of records,
//! however many the table has. The record of a run with an unbounded time range has the key `HIDDEN_PREFIX 'w' run`.
//! Every run reads those records too.

use bytes::Bytes;
use common::edit::{EditCell, RowEdit};
use common::ids::RunId;
use common::key::{KeyRange, prefix_end};
use common::row::Row;
use common::schema::{HIDDEN_PREFIX, StoredQualifier, Table};
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use serde::{Deserialize, Serialize};

const KIND: u8 = b'w';
const QUALIFIER: &[u8] = b"record";
/// The shortest bucket is 2^20 µs, about one second. No window is shorter than a second.
const MIN_BUCKET_BITS: u32 = 20;
/// The maximum number of separate time ranges in a record lookup. More ranges are joined, which also reads the gaps.
const MAX_LOOKUP_RANGES: usize = 8;

/// What one run made, as far as no later run has made it anew.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowRecord {
    /// Of its row: it stays where it was put, also when later runs take windows out of it.
    #[serde(skip)]
    key: Bytes,
    /// The run.
    pub run: RunId,
    /// Output times; everything for a table without windows.
    pub windows: RangeSet,
    /// Of the definition it computed.
    pub fingerprint: String,
    /// Rows (merge: parts) in these windows.
    pub rows: u64,
    /// Wrapping sum over [`super::stored_row::checksum`] of those rows. `None` where a build with another checksum has made some of them:
    /// they are only counted then.
    #[serde(rename = "xxh3")]
    pub checksum: Option<u64>,
}

/// The time and checksum of one row or merge part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowDigest {
    /// When; anything for a table without windows.
    pub time: Micros,
    /// Its [`super::stored_row::checksum`].
    pub checksum: u64,
}

impl WindowRecord {
    /// A record of a run that made these items.
    #[must_use]
    pub fn of(run: RunId, windows: RangeSet, fingerprint: &str, items: &[RowDigest]) -> Self {
        let checksum = Some(items.iter().fold(0u64, |sum, i| sum.wrapping_add(i.checksum)));
        Self { key: key(run, &windows), run, windows, fingerprint: fingerprint.into(), rows: items.len() as u64, checksum }
    }

    fn take_out(&mut self, item: &RowDigest) {
        self.rows = self.rows.saturating_sub(1);
        self.checksum = self.checksum.map(|sum| sum.wrapping_sub(item.checksum));
    }

    /// Appends the edit that puts it in the place of what its row holds; one without windows is deleted.
    fn pack(&self, table: &Table, timestamp: Micros, out: &mut Vec<u8>) -> Result<()> {
        let mut sets = Vec::new();
        if !self.windows.is_empty() {
            let value = &serde_json::to_vec(self).map_err(|e| Error::internal(format!("a window record does not encode: {e}")))?;
            let qualifier = &StoredQualifier::Named(Bytes::from_static(QUALIFIER)).encode();
            EditCell { family: table.marker_family(), qualifier, value }.pack(&mut sets);
        }
        RowEdit { sets: &sets, timestamp, ..RowEdit::delete(&self.key) }.pack(out);
        Ok(())
    }
}

/// The edits that store these records, packed in key order.
///
/// # Errors
/// `Internal` if a record does not encode.
pub fn edits(table: &Table, mut records: Vec<WindowRecord>, timestamp: Micros) -> Result<Vec<u8>> {
    records.sort_by(|a, b| a.key.cmp(&b.key));
    let mut edits = Vec::new();
    records.iter().try_for_each(|record| record.pack(table, timestamp, &mut edits))?;
    Ok(edits)
}

/// Where a derived table keeps the records of all runs that made some of these windows, and few others.
#[must_use]
pub fn ranges(windows: &RangeSet) -> Vec<KeyRange> {
    let scattered: Option<Vec<_>> = windows.joined(MAX_LOOKUP_RANGES).ranges().iter().map(|range| ends(*range)).collect();
    let Some(scattered) = scattered.filter(|all| !all.is_empty()) else { return vec![KeyRange::prefix(&[HIDDEN_PREFIX, KIND])] };
    // Runs are not as many as would take the first byte of their numbers.
    let without_end = KeyRange::prefix(&[HIDDEN_PREFIX, KIND, 0]);
    let of_length = |bits| {
        scattered.iter().map(move |(first, last)| KeyRange::new(bucket_prefix(bits, *first), prefix_end(&bucket_prefix(bits, *last))))
    };
    std::iter::once(without_end).chain((MIN_BUCKET_BITS..=u64::BITS).flat_map(of_length)).collect()
}

fn key(run: RunId, windows: &RangeSet) -> Bytes {
    let place = match windows.joined(1).ranges().first().and_then(|range| ends(*range)) {
        None => vec![HIDDEN_PREFIX, KIND],
        Some((first, last)) => bucket_prefix((u64::BITS - (first ^ last).leading_zeros()).max(MIN_BUCKET_BITS), first),
    };
    [&place[..], &run.0.to_be_bytes()].concat().into()
}

/// The first and the last instant of a range, as numbers that rise with time; `None` if it is without one of them.
fn ends((start, end): (Micros, Micros)) -> Option<(u64, u64)> {
    let number = |t: Micros| t.0.cast_unsigned() ^ (1 << 63);
    (start != Micros::MIN && end != Micros::MAX).then(|| (number(start), number(end) - 1))
}

/// The key prefix of the records in the bucket of 2^`bits` µs that contains `at`.
fn bucket_prefix(bits: u32, at: u64) -> Vec<u8> {
    let number = at.checked_shr(bits).unwrap_or(0);
    // At most 64.
    let bits = bits.to_be_bytes()[3];
    [&[HIDDEN_PREFIX, KIND, bits][..], &number.to_be_bytes()].concat()
}

/// Reads one hidden row.
///
/// # Errors
/// `Corrupt` if it is not a window record.
pub fn decode(row: &Row) -> Result<WindowRecord> {
    let cell = row.cells.first().ok_or_else(|| Error::corrupt("a window record without a cell"))?;
    let record: WindowRecord =
        serde_json::from_slice(&cell.value).map_err(|e| Error::corrupt(format!("a window record does not decode: {e}")))?;
    Ok(WindowRecord { key: row.key.clone(), ..record })
}

/// The records to stage along with a run that made `new`, in place of `replaced` items of `old` records, which are at least
/// those of its windows.
#[must_use]
pub fn update(old: Vec<WindowRecord>, replaced: &[RowDigest], new: WindowRecord) -> Vec<WindowRecord> {
    let mut changes = Vec::new();
    for mut record in old {
        let kept = record.windows.subtract(&new.windows);
        if kept == record.windows {
            continue;
        }
        let had = std::mem::replace(&mut record.windows, kept);
        replaced.iter().filter(|item| contains_time(&had, item.time)).for_each(|item| record.take_out(item));
        changes.push(record);
    }
    changes.push(new);
    changes
}

/// The records to stage along with a run that made only some keys of a table without windows anew: its record takes
/// the place of all `old` ones, which together describe what was there before.
#[must_use]
pub fn carry_on(mut old: Vec<WindowRecord>, before: &[RowDigest], mut new: WindowRecord) -> Vec<WindowRecord> {
    for record in &mut old {
        record.windows = RangeSet::empty();
        new.rows += record.rows;
        new.checksum = new.checksum.zip(record.checksum).map(|(new, old)| new.wrapping_add(old));
    }
    before.iter().for_each(|item| new.take_out(item));
    old.push(new);
    old
}

/// Whether `set` contains the instant `at`.
#[must_use]
pub fn contains_time(set: &RangeSet, at: Micros) -> bool {
    let next = set.ranges().partition_point(|&(_, end)| end <= at);
    set.ranges().get(next).is_some_and(|&(start, _)| start <= at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const DAY: i64 = 86_400_000_000;

    /// From a day, so many days long.
    fn days(ranges: &[(i64, i64)]) -> RangeSet {
        ranges.iter().map(|&(from, length)| (Micros(from * DAY), Micros((from + length) * DAY))).collect()
    }

    fn record(windows: &RangeSet) -> WindowRecord {
        WindowRecord::of(RunId(7), windows.clone(), "f", &[])
    }

    fn is_found(record: &WindowRecord, windows: &RangeSet) -> bool {
        ranges(windows).iter().any(|range| range.contains(&record.key))
    }

    proptest! {
        #[test]
        fn a_run_finds_every_record_of_its_windows(
            made in proptest::collection::vec((-400i64..400, 1i64..50), 1..4),
            own in proptest::collection::vec((-400i64..400, 1i64..50), 1..4),
        ) {
            let (made, own) = (days(&made), days(&own));
            prop_assert!(made.intersect(&own).is_empty() || is_found(&record(&made), &own));
            prop_assert!(is_found(&record(&made), &RangeSet::all()) && is_found(&record(&RangeSet::all()), &own));
        }
    }

    #[test]
    fn a_run_looks_at_few_records_of_many() {
        let records: Vec<_> = (0..10_000).map(|day| record(&days(&[(day, 1)]))).collect();
        for day in [0, 17, 5_000, 9_999] {
            let found = records.iter().filter(|r| is_found(r, &days(&[(day, 1)]))).count();
            assert!((1..=30).contains(&found), "{found} records for day {day}");
        }
    }
}
