//! Window records: per-run metadata that says which run produced which windows, stored in hidden rows of the table itself.
//!
//! Each run has one JSON record. Its row count and checksum are sums over the rows in its windows. A later run of some of those
//! windows subtracts their share. A run of only some rows in those windows corrects the sums instead.
//! A record with no windows left is deleted.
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

pub use super::tally::RowDigest;

use super::tally::{Tallies, Tally};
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
    /// The columns whose [hash](super::encode::KeyHash) starts the key of each row.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key_layout: Vec<String>,
}

impl WindowRecord {
    /// A record of a run that made these items.
    #[must_use]
    pub fn of(run: RunId, windows: RangeSet, fingerprint: &str, items: &[RowDigest]) -> Self {
        let checksum = Some(items.iter().fold(0u64, |sum, i| sum.wrapping_add(i.checksum)));
        let (key, rows) = (key(run, &windows), items.len() as u64);
        Self { key, run, windows, fingerprint: fingerprint.into(), rows, checksum, key_layout: Vec::new() }
    }

    /// The same record for rows that are stored by these columns.
    #[must_use]
    pub fn with_key_layout(self, columns: &[String]) -> Self {
        Self { key_layout: columns.to_vec(), ..self }
    }

    fn adjust(&mut self, added: Tally, removed: Tally) {
        self.rows = (self.rows + added.rows).saturating_sub(removed.rows);
        self.checksum = self.checksum.map(|sum| sum.wrapping_add(added.checksum).wrapping_sub(removed.checksum));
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

/// Which rows a run has replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// All rows of its windows. Its record takes these windows from the old records.
    Windows,
    /// Some rows of a table without windows. Its record replaces all old records, which together describe the rows before it.
    SomeRows,
    /// Some rows of its windows. The old records keep their windows, and their sums are corrected.
    SomeRowsOfWindows,
}

/// The records to stage with a run. `new` is its record without rows, and `old` has at least the records of its windows.
#[must_use]
pub fn update(old: Vec<WindowRecord>, tallies: &Tallies, mut new: WindowRecord, coverage: Coverage) -> Vec<WindowRecord> {
    let (windows, mut changes) = (new.windows.clone(), Vec::new());
    // The times that no old record keeps. Intervals of the tallies may begin before the run's windows.
    let mut unrecorded = RangeSet::all();
    for mut record in old.into_iter().filter(|record| !record.windows.intersect(&windows).is_empty()) {
        match coverage {
            Coverage::Windows => {
                record.adjust(Tally::default(), tallies.before(&record.windows));
                record.windows = record.windows.subtract(&windows);
            }
            Coverage::SomeRows => {
                new.rows += record.rows;
                new.checksum = new.checksum.zip(record.checksum).map(|(new, old)| new.wrapping_add(old));
                record.windows = RangeSet::empty();
            }
            Coverage::SomeRowsOfWindows => {
                record.adjust(tallies.after(&record.windows), tallies.before(&record.windows));
                unrecorded = unrecorded.subtract(&record.windows);
            }
        }
        changes.push(record);
    }
    let removed = if coverage == Coverage::SomeRows { tallies.before(&unrecorded) } else { Tally::default() };
    new.adjust(tallies.after(&unrecorded), removed);
    new.windows = windows.intersect(&unrecorded);
    changes.extend((!new.windows.is_empty()).then_some(new));
    changes
}

/// The times at which these records begin and end, for [`Tallies::add`].
#[must_use]
pub fn boundaries(records: &[WindowRecord]) -> Vec<Micros> {
    let ranges = records.iter().flat_map(|record| record.windows.ranges());
    let mut times: Vec<_> = ranges.flat_map(|&(start, end)| [start, end]).collect();
    times.sort_unstable();
    times.dedup();
    times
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

    /// The day ranges, rows and checksums of the records after a run of days 4 to 6 that replaces one row and adds another.
    fn updated(coverage: Coverage) -> Vec<(RangeSet, u64, Option<u64>)> {
        let row = |day: i64, checksum| RowDigest { time: Micros(day * DAY), checksum };
        let old = vec![WindowRecord::of(RunId(1), days(&[(0, 5)]), "f", &[row(0, 1), row(4, 10), row(4, 100)])];
        let mut tallies = Tallies::default();
        tallies.add(&boundaries(&old), &[row(4, 10)], &[row(4, 20), row(6, 1_000)]);
        let records = update(old, &tallies, record(&days(&[(4, 3)])), coverage);
        records.into_iter().map(|record| (record.windows, record.rows, record.checksum)).collect()
    }

    #[test]
    fn a_run_of_whole_windows_takes_them_from_old_records() {
        assert_eq!(updated(Coverage::Windows), [(days(&[(0, 4)]), 2, Some(101)), (days(&[(4, 3)]), 2, Some(1_020))]);
    }

    #[test]
    fn a_run_of_some_rows_corrects_old_records_and_records_the_other_windows() {
        assert_eq!(updated(Coverage::SomeRowsOfWindows), [(days(&[(0, 5)]), 3, Some(121)), (days(&[(5, 2)]), 1, Some(1_000))]);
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
