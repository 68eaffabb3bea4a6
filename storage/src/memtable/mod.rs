//! Memtable: an ordered map from row key to the row's mutations in seq order.
//!
//! Each row mutation takes one insert. Its data stays in the buffer that was encoded for the WAL.
//!
//! The newest batch may wait outside the map. The next write indexes it while it waits for the WAL, which shortens the commit path.
//! A reader that comes earlier indexes it first, so the delay is never observable.
//!
//! - `key`: row keys with an inline prefix for fast comparison.
//! - `row_map`: the ordered map.
//! - `entry`: row mutations with their seqs, and batches of them.
//! - `versions`: the mutations of one row.
//! - `cursor`: iterates in key order.
//! - `recent`: the newest mutations in seq order, for change scans.
//! - `commits`: the mutations in commit order, for a change stream.
//! - `journal`: the write batches in seq order, for read replicas.
//! - `times`: the event times and seqs that were written.
//! - `columnar_copy`: holds the copy that long scans read.
//! - `series`: the samples of a metrics table, which go to a head instead of the map.

mod columnar_copy;
mod commits;
mod cursor;
mod entry;
mod journal;
mod key;
mod recent;
mod row_map;
mod series;
mod times;
mod versions;

pub(crate) use commits::{Commit, Commits};
pub(crate) use cursor::{Flushed, MemtableCursor};
pub(crate) use entry::{Batch, Entry};
pub(crate) use journal::JournalEntry;
pub(crate) use series::HEAD_BYTES_PER_STORED_BYTE;
pub(crate) use times::WrittenTimes;
pub(crate) use versions::{Newest, Versions};

use crate::range_delete::RangeDelete;
use bytes::Bytes;
use columnar_copy::ColumnarCopy;
use common::ids::Seq;
use common::key::KeyRange;
use common::time::Micros;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard};
use recent::RecentEntries;
use row_map::RowMap;
use series_store::Head;
use std::ops::{Bound, RangeInclusive};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// The row counts of a batch whose indexing is deferred. A smaller batch gains nothing, and a larger one would delay a reader too long.
const DEFERRED_ROWS: RangeInclusive<usize> = 64..=1_024;

/// The writable or a frozen memtable. Only the tablet's committer inserts.
#[derive(Debug)]
pub(crate) struct Memtable {
    /// Held while one batch is inserted, one row is read, or a cursor copies a chunk of references.
    rows: RwLock<RowMap>,
    /// The batch that is not in `rows` yet. Locked only under the write lock of `rows`.
    deferred: Mutex<Vec<Entry>>,
    /// Whether there is such a batch. It changes only under that lock, and is cleared after `count` includes the batch.
    has_deferred: AtomicBool,
    /// The samples of a metrics table, from the first one on.
    head: OnceLock<Arc<Head>>,
    /// In seq order. Held while one is added or all are looked at.
    range_deletes: RwLock<Vec<RangeDelete>>,
    /// How many these are: most have none.
    ranges: AtomicUsize,
    /// Held while a batch is noted, or the minutes are looked through.
    times: Mutex<WrittenTimes>,
    /// Held while a batch is added, or one commit is read.
    commits: Mutex<Commits>,
    /// Held while a batch is added, or references are copied out.
    recent: Mutex<RecentEntries>,
    /// Held while one entry is added or found.
    journal: Mutex<Vec<JournalEntry>>,
    columnar_copy: ColumnarCopy,
    bytes: AtomicUsize,
    count: AtomicUsize,
    first: AtomicU64,
    last: AtomicU64,
    log_from: AtomicU64,
    /// The highest cell timestamp. It is raised before the cell can be read.
    latest_cell: AtomicI64,
    earliest_cell: AtomicI64,
    /// Set before such a delete can be read.
    has_time_range_deletes: AtomicBool,
}

impl Memtable {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            rows: RwLock::default(),
            deferred: Mutex::default(),
            head: OnceLock::new(),
            has_deferred: AtomicBool::new(false),
            range_deletes: RwLock::default(),
            ranges: AtomicUsize::new(0),
            times: Mutex::default(),
            commits: Mutex::default(),
            recent: Mutex::default(),
            journal: Mutex::default(),
            columnar_copy: ColumnarCopy::default(),
            bytes: AtomicUsize::new(0),
            count: AtomicUsize::new(0),
            first: AtomicU64::new(u64::MAX),
            last: AtomicU64::new(0),
            log_from: AtomicU64::new(u64::MAX),
            latest_cell: AtomicI64::new(i64::MIN),
            earliest_cell: AtomicI64::new(i64::MAX),
            has_time_range_deletes: AtomicBool::new(false),
        })
    }

    /// Inserts rows that the log holds from segment `log_from` on. Seqs never fall from call to call.
    pub(crate) fn insert(&self, batch: Batch, log_from: u64) {
        let Batch { entries, bytes } = batch;
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        self.widen((first.seq, last.seq), bytes, log_from);
        self.journal.lock().push(JournalEntry::Rows { first: first.seq, last: last.seq, buffer: first.buffer.clone() });
        self.latest_cell.fetch_max(entries.iter().map(Entry::latest_cell).max().unwrap_or(Micros::MIN).0, Ordering::AcqRel);
        self.earliest_cell.fetch_min(entries.iter().map(Entry::earliest_cell).min().unwrap_or(Micros::MAX).0, Ordering::AcqRel);
        if entries.iter().any(Entry::has_time_range_delete) {
            self.has_time_range_deletes.store(true, Ordering::Release);
        }
        self.recent.lock().extend(&entries);
        let mut map = self.rows.write();
        self.move_deferred(&mut map);
        if DEFERRED_ROWS.contains(&entries.len()) {
            *self.deferred.lock() = entries;
            self.has_deferred.store(true, Ordering::Release);
        } else {
            map.extend(entries);
            self.count.store(map.len(), Ordering::Release);
        }
    }

    /// A memtable with only the row mutations numbered in `(above, at]`. `None` if finding them takes a walk over all rows.
    fn only_between(&self, above: Seq, at: Seq) -> Option<Arc<Self>> {
        let entries = self.recent.lock().between(above, at)?;
        let part = Self::new();
        part.rows.write().extend(entries);
        Some(part)
    }

    /// Indexes the deferred batch, if there is one.
    pub(crate) fn index(&self) {
        if self.has_deferred.load(Ordering::Acquire) {
            self.move_deferred(&mut self.rows.write());
        }
    }

    fn move_deferred(&self, map: &mut RowMap) {
        if self.has_deferred.load(Ordering::Acquire) {
            map.extend(std::mem::take(&mut *self.deferred.lock()));
            self.count.store(map.len(), Ordering::Release);
            self.has_deferred.store(false, Ordering::Release);
        }
    }

    /// The map, with all rows that were inserted before the call.
    fn map(&self) -> RwLockReadGuard<'_, RowMap> {
        self.index();
        self.rows.read()
    }

    /// Inserts a row-range delete that the log holds from segment `log_from` on.
    pub(crate) fn insert_range_delete(&self, delete: RangeDelete, log_from: u64) {
        self.widen((delete.seq, delete.seq), RangeDelete::weight(&delete.range), log_from);
        self.journal.lock().push(JournalEntry::Range(Box::new(delete.clone())));
        let mut list = self.range_deletes.write();
        list.push(delete);
        self.ranges.store(list.len(), Ordering::Release);
    }

    /// Before what it is about: a reader that finds a row also finds its seq inside.
    fn widen(&self, (first, last): (Seq, Seq), bytes: usize, log_from: u64) {
        self.first.fetch_min(first.0, Ordering::Relaxed);
        self.last.fetch_max(last.0, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.log_from.fetch_min(log_from, Ordering::Relaxed);
    }

    /// As far as its tablet has noted them, before it made the rows visible.
    pub(crate) fn times(&self) -> MutexGuard<'_, WrittenTimes> {
        self.times.lock()
    }

    pub(crate) fn commits(&self) -> MutexGuard<'_, Commits> {
        self.commits.lock()
    }

    /// The changes that begin in `(after, upto]`, in seq order.
    pub(crate) fn journal(&self, after: Seq, upto: Seq) -> impl Iterator<Item = JournalEntry> {
        let start = self.journal.lock().partition_point(|entry| entry.first() <= after);
        (start..).map_while(move |at| self.journal.lock().get(at).filter(|entry| entry.first() <= upto).cloned())
    }

    pub(crate) fn has_range_deletes(&self) -> bool {
        self.ranges.load(Ordering::Acquire) > 0
    }

    /// The row-range deletes up to `at`.
    pub(crate) fn range_deletes(&self, at: Seq) -> Vec<RangeDelete> {
        if self.ranges.load(Ordering::Acquire) == 0 {
            return Vec::new();
        }
        self.range_deletes.read().iter().filter(|d| d.seq <= at).cloned().collect()
    }

    /// Adds the seqs of those up to `at` that cover the key.
    pub(crate) fn covers(&self, key: &[u8], at: Seq, out: &mut Vec<Seq>) {
        if self.ranges.load(Ordering::Acquire) > 0 {
            out.extend(self.range_deletes.read().iter().filter(|d| d.covers(key, at)).map(|d| d.seq));
        }
    }

    /// Looks at the mutations of one row, if there are some.
    pub(crate) fn row<T>(&self, key: &[u8], look: impl FnOnce(&Versions) -> T) -> Option<T> {
        if self.rows() == 0 {
            return None;
        }
        self.rows.read().get(key).map(look)
    }

    /// Keys along it, about `wanted`, each with the bytes that lie from it to the next. The lock is given back between two.
    pub(crate) fn samples(&self, wanted: usize) -> Vec<(Bytes, u64)> {
        if let Some(head) = self.head() {
            return series::key_samples(head, wanted);
        }
        let (rows, bytes) = (self.rows(), self.bytes() as u64);
        let step = rows.div_ceil(wanted.max(1)).max(1);
        let mut samples: Vec<(Bytes, u64)> = Vec::new();
        let mut from: Option<Bytes> = None;
        while samples.len() * step < rows {
            let map = self.map();
            let start = from.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let mut keys = map.range((start, Bound::Unbounded), false).map(|(key, _)| key);
            let Some(first) = keys.next() else { break };
            let last = keys.by_ref().take(step - 1).last().unwrap_or(first).to_bytes();
            samples.push((first.to_bytes(), bytes * step as u64 / rows as u64));
            from = Some(last);
        }
        samples
    }

    /// What it holds now lies in the log from this segment on too.
    pub(crate) fn moved_to(&self, log_from: u64) {
        if !self.is_empty() {
            self.log_from.store(log_from, Ordering::Relaxed);
        }
    }

    /// Whether it has a row in `range`.
    pub(crate) fn meets(&self, range: &KeyRange) -> bool {
        let (map, end) = (self.map(), range.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded));
        !range.is_empty() && map.range((Bound::Included(&range.start[..]), end), false).next().is_some()
    }

    pub(crate) fn columnar_copy(&self) -> &ColumnarCopy {
        &self.columnar_copy
    }

    /// The row mutations that were inserted.
    pub(crate) fn mutations(&self) -> usize {
        self.recent.lock().added()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn rows(&self) -> usize {
        self.index();
        self.count.load(Ordering::Acquire)
    }

    /// Whether some cell has a timestamp above `time`.
    pub(crate) fn has_cells_after(&self, time: Micros) -> bool {
        self.latest_cell.load(Ordering::Acquire) > time.0
    }

    /// The lowest and the highest timestamp of its cells.
    pub(crate) fn timestamps(&self) -> (Micros, Micros) {
        (Micros(self.earliest_cell.load(Ordering::Acquire)), Micros(self.latest_cell.load(Ordering::Acquire)))
    }

    /// Whether a delete covers only some timestamps of a column.
    pub(crate) fn has_time_range_deletes(&self) -> bool {
        self.has_time_range_deletes.load(Ordering::Acquire)
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.has_deferred.load(Ordering::Acquire) && self.count.load(Ordering::Acquire) == 0 && self.ranges.load(Ordering::Acquire) == 0
    }

    /// Lowest and highest seq inside; `None` if it is empty.
    pub(crate) fn seqs(&self) -> Option<(Seq, Seq)> {
        (!self.is_empty()).then(|| (Seq(self.first.load(Ordering::Relaxed)), Seq(self.last.load(Ordering::Relaxed))))
    }

    /// The first log segment that holds a row of it; `u64::MAX` if it is empty.
    pub(crate) fn log_from(&self) -> u64 {
        self.log_from.load(Ordering::Relaxed)
    }
}
