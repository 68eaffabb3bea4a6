//! Reading a memtable in key order.

use super::key::Key;
use super::row_map::RowMap;
use super::{Entry, Memtable, Versions};
use crate::event_time::EventTimes;
use crate::raw::{RawRow, Scan, single_key};
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

/// Rows that a cursor copies under the lock at first: short reads take no more than they need.
const FIRST_ROWS: usize = 16;
/// Rows that it copies at once later: short enough not to hold writers up.
const CHUNK_ROWS: usize = 128;
/// Rows of one range that it examines under the lock. A change scan skips most of them.
const MAX_EXAMINED_ROWS: usize = 4096;

/// A row copied out of the memtable.
#[derive(Debug)]
enum Ready {
    One(Entry),
    Few(Bytes, Versions),
    Whole(RawRow),
}

/// A row on its way out of the memtable.
#[derive(Debug)]
pub(crate) enum Flushed {
    /// A single mutation that only [sets](crate::format::RowRef::is_plain).
    Plain(Entry),
    /// Any other row.
    Raw(RawRow),
}

/// Reads a memtable in key order.
#[derive(Debug)]
pub(crate) struct MemtableCursor {
    table: Arc<Memtable>,
    scan: Arc<Scan>,
    /// Which range is read.
    range: usize,
    /// The last key read in it.
    after: Option<Bytes>,
    ready: VecDeque<Ready>,
    chunk: usize,
    done: bool,
    may_have_trimmed: bool,
}

impl MemtableCursor {
    pub(crate) fn new(table: Arc<Memtable>, scan: Arc<Scan>) -> Self {
        let table = if scan.above > Seq::ZERO { table.only_between(scan.above, scan.at).unwrap_or(table) } else { table };
        Self { table, scan, range: 0, after: None, ready: VecDeque::new(), chunk: FIRST_ROWS, done: false, may_have_trimmed: false }
    }

    /// All that a memtable holds, which is changed no more.
    pub(crate) fn flushing(table: &Arc<Memtable>) -> Self {
        Self::new(table.clone(), Arc::new(Scan::all(vec![KeyRange::ALL], Seq::MAX)))
    }

    /// The next row; those of event times that are not wanted are left out.
    pub(crate) fn next(&mut self) -> Option<RawRow> {
        loop {
            let ready = self.next_ready()?;
            // Asked before the row is put together: of a table of users a read of one day passes all others' days over.
            if self.scan.event_times.as_ref().is_some_and(|times| !ready.passes(times)) {
                continue;
            }
            let row = ready.assemble(&self.scan);
            if !row.is_empty() {
                return Some(row);
            }
        }
    }

    /// The next row of a cursor that reads all columns and event times, as one that is [flushing](Self::flushing).
    pub(crate) fn next_flushed(&mut self) -> Option<Flushed> {
        loop {
            match self.next_ready()? {
                Ready::One(entry) if entry.seq <= self.scan.at && entry.row().is_plain() => return Some(Flushed::Plain(entry)),
                ready => {
                    self.may_have_trimmed |= matches!(ready, Ready::Whole(_));
                    let row = ready.assemble(&self.scan);
                    if !row.is_empty() {
                        return Some(Flushed::Raw(row));
                    }
                }
            }
        }
    }

    /// Whether [`Self::next_flushed`] may have left out versions, as [`Scan::live`] allows for rows with many mutations.
    pub(crate) fn may_have_trimmed(&self) -> bool {
        self.may_have_trimmed
    }

    fn next_ready(&mut self) -> Option<Ready> {
        while self.ready.is_empty() && !self.done {
            self.fill();
        }
        self.ready.pop_front()
    }

    fn fill(&mut self) {
        let rows = self.table.map();
        while self.ready.len() < self.chunk {
            let Some(range) = self.scan.range(self.range) else {
                self.done = true;
                return;
            };
            self.after = copy(&rows, range, self.after.as_ref(), &self.scan, self.chunk, &mut self.ready);
            if self.after.is_some() {
                break;
            }
            self.range += 1;
        }
        drop(rows);
        self.chunk = CHUNK_ROWS;
        // Neighbouring keys came in different batches. Asked for all of them at once, the memory answers faster than one by one.
        let touched = self.ready.iter().map(Ready::touch).fold(0, u8::wrapping_add);
        std::hint::black_box(touched);
    }
}

impl Ready {
    fn new(key: &Key, versions: &Versions, scan: &Scan) -> Self {
        match versions {
            Versions::One(entry) => Self::One(entry.clone()),
            Versions::Few(_) => Self::Few(key.to_bytes(), versions.clone()),
            Versions::Many(_) => Self::Whole(assemble(key.to_bytes(), versions, scan)),
        }
    }

    fn touch(&self) -> u8 {
        if let Self::One(entry) = self { entry.touch() } else { 0 }
    }

    fn assemble(self, scan: &Scan) -> RawRow {
        match self {
            Self::One(entry) => assemble(entry.key_bytes(), &Versions::One(entry), scan),
            Self::Few(key, versions) => assemble(key, &versions, scan),
            Self::Whole(row) => row,
        }
    }

    fn passes(&self, times: &EventTimes) -> bool {
        times.passes(match self {
            Self::One(entry) => entry.row().key(),
            Self::Few(key, _) => key,
            Self::Whole(row) => &row.key,
        })
    }
}

/// Appends rows until `out` has `limit`. Returns the last key that it examined, or `None` at the end of the range.
fn copy(rows: &RowMap, range: &KeyRange, after: Option<&Bytes>, scan: &Scan, limit: usize, out: &mut VecDeque<Ready>) -> Option<Bytes> {
    if let Some(key) = single_key(range) {
        let found = rows.entry(key).filter(|(_, versions)| !is_outside(versions, scan));
        out.extend(found.map(|(key, versions)| Ready::new(key, versions, scan)));
        return None;
    }
    let start = match after.filter(|_| !scan.reverse) {
        Some(key) => Bound::Excluded(key),
        None => Bound::Included(&range.start),
    };
    let end = match (after.filter(|_| scan.reverse), &range.end) {
        (Some(key), _) | (None, Some(key)) => Bound::Excluded(key),
        (None, None) => Bound::Unbounded,
    };
    // An exclusive start at or above the end is what `BTreeMap` panics on.
    if let (Bound::Included(s) | Bound::Excluded(s), Bound::Excluded(e)) = (start, end)
        && s >= e
    {
        return None;
    }
    let bounds = (start.map(|key| &key[..]), end.map(|key| &key[..]));
    for (examined, (key, versions)) in (1..).zip(rows.range(bounds, scan.reverse)) {
        if !is_outside(versions, scan) {
            out.push_back(Ready::new(key, versions, scan));
        }
        if out.len() >= limit || examined == MAX_EXAMINED_ROWS {
            return Some(key.to_bytes());
        }
    }
    None
}

/// Whether a row is known to have no mutation within the seqs of a scan. It reads none of the row's data.
fn is_outside(versions: &Versions, scan: &Scan) -> bool {
    let is_outside = |entry: &Entry| entry.seq <= scan.above || scan.at < entry.seq;
    match versions {
        Versions::One(entry) => is_outside(entry),
        Versions::Few(entries) => entries.iter().all(is_outside),
        Versions::Many(_) => false,
    }
}

fn assemble(key: Bytes, versions: &Versions, scan: &Scan) -> RawRow {
    let mut row = RawRow { key, ..RawRow::default() };
    if !versions.read_live(scan, &mut row) {
        versions.deletes(scan.above, scan.at, &mut row.deletes);
        versions.cells(scan, None, &mut row.cells);
    }
    row
}

#[cfg(test)]
mod tests {
    use super::super::Batch;
    use super::*;
    use crate::format::{Rows, StoredRow};
    use common::ids::TableId;
    use common::schema::{Table, TableKind};
    use common::time::{Micros, TimeRange};
    use common::value::Value;

    fn row(key: &str) -> StoredRow {
        StoredRow { key: Bytes::copy_from_slice(key.as_bytes()), deletes: vec![crate::format::Delete::Row], cells: Vec::new() }
    }

    fn keys(table: &Arc<Memtable>, scan: Scan) -> Vec<String> {
        let mut cursor = MemtableCursor::new(table.clone(), Arc::new(scan));
        std::iter::from_fn(|| cursor.next()).map(|r| String::from_utf8(r.key.to_vec()).unwrap()).collect()
    }

    #[test]
    fn cursors_read_ranges_in_both_directions_over_chunks() {
        let table = Memtable::new();
        let names: Vec<_> = (0..500).map(|i| format!("{i:03}")).collect();
        let rows: Vec<_> = names.iter().map(|n| row(n)).collect();
        table.insert(Batch::rising(Seq(1), Micros(0), Rows::of(&rows, Micros(0))), 1);
        let end = |s: &'static str| Some(Bytes::from_static(s.as_bytes()));
        let ranges = vec![KeyRange::new("010", end("200")), KeyRange::new("300", end("302"))];
        let mut expected = [&names[10..200], &names[300..302]].concat();
        assert_eq!(keys(&table, Scan::all(ranges.clone(), Seq::MAX)), expected);
        expected.reverse();
        assert_eq!(keys(&table, Scan { reverse: true, ..Scan::all(ranges, Seq::MAX) }), expected);
        assert_eq!(keys(&table, Scan::all(vec![KeyRange::ALL], Seq(2))), ["000", "001"]);
        assert_eq!(table.seqs(), Some((Seq(1), Seq(500))));
    }

    #[test]
    fn a_change_scan_finds_new_rows_behind_many_unchanged_ones() {
        let (table, count) = (Memtable::new(), 3 * MAX_EXAMINED_ROWS as u64);
        let old: Vec<_> = (0..count).map(|i| row(&format!("{i:05}"))).collect();
        table.insert(Batch::rising(Seq(1), Micros(0), Rows::of(&old, Micros(0))), 1);
        let mut changed = [format!("{:05}", MAX_EXAMINED_ROWS - 1), format!("{MAX_EXAMINED_ROWS:05}"), "new".to_owned()];
        table.insert(Batch::rising(Seq(count + 1), Micros(0), Rows::of(&changed.each_ref().map(|key| row(key)), Micros(0))), 1);
        let scan = Scan { above: Seq(count), ..Scan::all(vec![KeyRange::ALL], Seq::MAX) };
        assert_eq!(MemtableCursor::new(table.clone(), Arc::new(scan.clone())).table.map().len(), changed.len());
        assert_eq!(keys(&table, scan.clone()), changed);
        changed.reverse();
        assert_eq!(keys(&table, Scan { reverse: true, ..scan.clone() }), changed);
        assert_eq!(keys(&table, Scan { above: Seq(2 * MAX_EXAMINED_ROWS as u64), ..scan }).len(), MAX_EXAMINED_ROWS + changed.len());
    }

    #[test]
    fn every_accessor_sees_a_deferred_batch() {
        let deferred = || {
            let (table, rows) = (Memtable::new(), (0..100).map(|i| row(&format!("{i:03}"))).collect::<Vec<_>>());
            table.insert(Batch::rising(Seq(1), Micros(0), Rows::of(&rows, Micros(0))), 1);
            assert_eq!(table.rows.read().len(), 0);
            table
        };
        assert_eq!(deferred().seqs(), Some((Seq(1), Seq(100))));
        assert_eq!((deferred().rows(), deferred().row(b"007", |_| ())), (100, Some(())));
        assert!(deferred().meets(&KeyRange::new("099", None)) && !deferred().is_empty());
        assert_eq!(deferred().samples(10).len(), 10);
        assert_eq!(keys(&deferred(), Scan::all(vec![KeyRange::ALL], Seq::MAX)).len(), 100);
    }

    #[test]
    fn rows_of_other_event_times_are_passed_over() {
        let spec = serde_json::json!({"name": "t.events", "time_column": "at", "key": [{"user": "string"}, {"at": "timestamp"}]});
        let of = Arc::new(Table::create(TableId(1), TableKind::Raw, serde_json::from_value(spec).unwrap()).unwrap());
        let key = |user: &str, at| of.key_schema().encode(&[Some(Value::String(user.into())), Some(Value::Timestamp(Micros(at)))]).unwrap();
        let all = ["a", "b"].into_iter().flat_map(|user| (0..300).map(move |at| (user, at)));
        let rows: Vec<_> =
            all.map(|(user, at)| StoredRow { key: key(user, at), deletes: vec![crate::format::Delete::Row], cells: Vec::new() }).collect();
        let table = Memtable::new();
        table.insert(Batch::rising(Seq(1), Micros(0), Rows::of(&rows, Micros(0))), 1);
        let times = TimeRange { start: Micros(200), end: Micros(202) };
        let event_times = EventTimes::of(&of, &[KeyRange::ALL], Some(times));
        let mut cursor = MemtableCursor::new(table, Arc::new(Scan { event_times, ..Scan::all(vec![KeyRange::ALL], Seq::MAX) }));
        let found: Vec<_> = std::iter::from_fn(|| cursor.next()).map(|row| row.key).collect();
        assert_eq!(found, [key("a", 200), key("a", 201), key("b", 200), key("b", 201)]);
    }
}
