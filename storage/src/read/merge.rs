//! Merging memtables and SSTables by row key.

mod unread;

use super::range_tombstones::FragmentedTombstones;
use crate::event_time::EventTimes;
use crate::memtable::{Memtable, MemtableCursor};
use crate::range_delete::RangeDelete;
use crate::raw::{RawRow, Scan, normalize};
use crate::sstable::{
    BlockCursor, ColumnPage, ColumnStats, ColumnarBlock, Partitions, Prefetch, Reader, RowOutput, ScanStart, Section, Skip, Window,
};
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::time::Micros;
use std::cmp::Ordering;
use std::collections::HashMap;
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;
pub(crate) use unread::RowPart;

/// What a read looks into; holding it keeps all of it readable.
#[derive(Clone, Debug)]
pub(crate) struct Sources<R> {
    pub(crate) memtables: Vec<Arc<Memtable>>,
    pub(crate) sstables: Vec<R>,
}

impl<R: Deref<Target = Reader>> Sources<R> {
    /// Whether there is a row-range delete in some source.
    pub(crate) fn have_range_deletes(&self) -> bool {
        self.memtables.iter().any(|m| m.has_range_deletes()) || self.sstables.iter().any(|s| s.has_range_deletes())
    }

    /// Whether a newer source may delete a time range, which can reveal a version that is obsolete within `memtable`.
    pub(crate) fn may_reveal_versions_of(&self, memtable: &Memtable) -> bool {
        let Some((_, last)) = memtable.seqs() else { return false };
        self.memtables.iter().any(|m| m.has_time_range_deletes() && m.seqs().is_some_and(|(first, _)| first > last))
            || self.sstables.iter().any(|s| s.entry().delete_seqs.is_some_and(|(_, highest)| highest > last))
    }

    /// All row-range deletes up to `at`, clipped to the ranges that the SSTables are restricted to.
    pub(crate) async fn range_deletes(&self, at: Seq) -> Result<Vec<RangeDelete>> {
        let mut all: Vec<_> = self.memtables.iter().flat_map(|m| m.range_deletes(at)).collect();
        for table in self.sstables.iter().filter(|s| s.has_range_deletes()) {
            all.extend(table.range_deletes().await?.iter().filter(|d| d.seq <= at).cloned());
        }
        Ok(all)
    }
}

/// Decides whether a cell is visible that is the only version of its column.
pub(crate) trait CellFilter: Fn(&ColumnStats, Micros) -> bool + Sync {}

impl<F: Fn(&ColumnStats, Micros) -> bool + Sync> CellFilter for F {}

/// One sorted source of rows.
#[derive(Debug)]
pub(crate) enum Source<R> {
    Memtable(MemtableCursor),
    Sstable(Box<BlockCursor<R>>),
}

impl<R: Deref<Target = Reader>> Source<R> {
    /// The next row.
    pub(crate) async fn next(&mut self) -> Result<Option<RawRow>> {
        match self {
            Self::Memtable(cursor) => Ok(cursor.next()),
            Self::Sstable(cursor) => cursor.next().await,
        }
    }

    /// The rows of one columnar block that come next, unread; `None` if what comes next is to be read row by row.
    pub(crate) async fn window(&mut self) -> Result<Option<Window>> {
        match self {
            Self::Memtable(_) => Ok(None),
            Self::Sstable(cursor) => cursor.window().await,
        }
    }

    /// See [`BlockCursor::merge_free_rows`].
    async fn merge_free_rows(&mut self, limit: usize, shows: &impl CellFilter, out: &mut dyn RowOutput) -> Result<usize> {
        match self {
            Self::Memtable(_) => Ok(0),
            Self::Sstable(cursor) => cursor.merge_free_rows(limit, shows, out).await,
        }
    }

    /// Leaves out so many of the rows of the last [window](Self::window).
    pub(crate) fn skip(&mut self, rows: usize) {
        if let Self::Sstable(cursor) = self {
            cursor.skip(rows);
        }
    }

    /// See [`BlockCursor::set_skip`].
    pub(crate) fn set_skip(&mut self, skip: Skip) {
        if let Self::Sstable(cursor) = self {
            cursor.set_skip(skip);
        }
    }

    /// See [`BlockCursor::set_prefetch`].
    pub(crate) fn set_prefetch(&mut self, prefetch: Prefetch, goes_on: bool) {
        if let Self::Sstable(cursor) = self {
            cursor.set_prefetch(prefetch, goes_on);
        }
    }

    /// See [`BlockCursor::begins`].
    pub(crate) fn begins(&self) -> Option<ScanStart> {
        match self {
            Self::Memtable(_) => None,
            Self::Sstable(cursor) => cursor.begins(),
        }
    }

    /// See [`BlockCursor::begin_with`].
    pub(crate) fn begin_with(&mut self, partitions: Partitions) {
        if let Self::Sstable(cursor) = self {
            cursor.begin_with(partitions);
        }
    }

    /// See [`BlockCursor::pages_of`].
    pub(crate) fn pages_of(&self, block: &ColumnarBlock) -> HashMap<u64, Arc<ColumnPage>> {
        match self {
            Self::Memtable(_) => HashMap::new(),
            Self::Sstable(cursor) => cursor.pages_of(block),
        }
    }

    /// The highest seq that counts in an SSTable: that of the scan, or a lower cap.
    pub(crate) fn cap(&self) -> Seq {
        match self {
            Self::Memtable(_) => Seq::MAX,
            Self::Sstable(cursor) => cursor.at(),
        }
    }

    pub(crate) fn sstable(&self) -> Option<&R> {
        match self {
            Self::Memtable(_) => None,
            Self::Sstable(cursor) => Some(cursor.reader()),
        }
    }
}

/// The sources with something that a scan may want, in no order.
pub(crate) fn sources_of<R: Deref<Target = Reader> + Clone>(sources: &Sources<R>, scan: &Arc<Scan>) -> Vec<Source<R>> {
    parts_of(sources, scan, |table| clip(scan, table.range()))
}

fn parts_of<R: Deref<Target = Reader> + Clone>(sources: &Sources<R>, scan: &Arc<Scan>, part: impl Fn(&R) -> Arc<Scan>) -> Vec<Source<R>> {
    let mut out = Vec::new();
    for table in sources.memtables.iter().filter(|m| overlaps(m.seqs(), scan)) {
        let needs_all_versions = scan.live.is_some() && sources.may_reveal_versions_of(table);
        let scan = if needs_all_versions { Arc::new(Scan { live: None, ..Scan::clone(scan) }) } else { scan.clone() };
        out.push(Source::Memtable(MemtableCursor::new(table.clone(), scan)));
    }
    for table in sources.sstables.iter().filter(|s| overlaps(Some(s.entry().seqs), scan)) {
        let (entry, scan) = (table.entry(), part(table));
        let mut open = |scan: &Arc<Scan>| {
            for (section, keys) in [(Section::Deletes, &entry.delete_keys), (Section::Cells, &entry.keys)] {
                if keys.as_ref().is_some_and(|(first, last)| meets(scan, first, last)) {
                    out.push(Source::Sstable(Box::new(BlockCursor::new(table.clone(), section, scan.clone()))));
                }
            }
        };
        let Some(caps) = &entry.caps else {
            open(&scan);
            continue;
        };
        for (range, cap) in caps.entries() {
            open(&Arc::new(Scan { at: scan.at.min(*cap), ..scan.of_ranges(normalize(&scan.ranges, range)) }));
        }
    }
    out
}

/// What comes next of a source.
#[derive(Debug)]
enum Next {
    Row(RawRow),
    /// Rows of a columnar block, unread: at least one.
    Rows(Window),
}

impl Next {
    /// A row that is read already.
    fn row(self) -> Option<RawRow> {
        match self {
            Self::Row(row) => Some(row),
            Self::Rows(_) => None,
        }
    }

    fn key(&self, reverse: bool) -> &[u8] {
        match self {
            Self::Row(row) => &row.key,
            Self::Rows(window) => window.block.key(if reverse { window.rows.end - 1 } else { window.rows.start }),
        }
    }
}

/// Rows of all sources in the scan's order, each once.
#[derive(Debug)]
pub(crate) struct Merge<R> {
    /// Each with what comes next of it, the first in the scan's order last; those at their end are gone.
    heads: Vec<(Next, Source<R>)>,
    /// Not yet begun.
    waiting: Vec<Source<R>>,
    /// Row-range deletes up to the scan's seq.
    covers: FragmentedTombstones,
    /// Where they come from, until they are read.
    covering: Option<Sources<R>>,
    scan: Arc<Scan>,
    /// Whether [`Self::merge_free_rows`] is asked for rows.
    merge_free: bool,
}

impl<R: Deref<Target = Reader> + Clone + Debug> Merge<R> {
    pub(crate) fn new(sources: &Sources<R>, scan: &Arc<Scan>) -> Self {
        Self::pruned(sources, scan, |table| clip(scan, table.range()))
    }

    /// As [`Self::new`], where an SSTable is asked for a part of the scan only: it has nothing of the rest.
    pub(super) fn pruned(sources: &Sources<R>, scan: &Arc<Scan>, part: impl Fn(&R) -> Arc<Scan>) -> Self {
        let waiting = parts_of(sources, scan, part);
        let covering = sources.have_range_deletes().then(|| sources.clone());
        Self { heads: Vec::new(), waiting, covers: FragmentedTombstones::default(), covering, scan: scan.clone(), merge_free: false }
    }

    /// The next row.
    pub(crate) async fn next(&mut self) -> Result<Option<RawRow>> {
        loop {
            let row = self.next_key().await?;
            // Rows of other event times are left out: they may not be whole.
            let passes = |times: &EventTimes, row: &RawRow| times.passes(&row.key);
            if row.as_ref().is_none_or(|row| self.scan.event_times.as_ref().is_none_or(|times| passes(times, row))) {
                return Ok(row);
            }
        }
    }

    /// Enables [`Self::merge_free_rows`].
    pub(crate) fn with_merge_free_rows(mut self) -> Self {
        // Rows of which SSTables were left out are not whole.
        self.merge_free = !self.scan.event_times.as_ref().is_some_and(EventTimes::is_partial);
        self
    }

    /// Appends the next rows with the cells that `shows` accepts, while they are in one block and need no MVCC resolution.
    /// Returns the number of rows consumed. Zero means that the next row must be read with [`Self::next`].
    pub(crate) async fn merge_free_rows(&mut self, limit: usize, shows: &impl CellFilter, out: &mut dyn RowOutput) -> Result<usize> {
        self.begin().await?;
        let reverse = self.scan.reverse;
        let Some(((Next::Rows(window), source), others)) = self.heads.split_last_mut() else { return Ok(0) };
        if !self.covers.fragments().is_empty() {
            return Ok(0);
        }
        let limit = limit.min(window.before(others.last().map(|(next, _)| next.key(reverse)), reverse));
        let passed = if limit == 0 { 0 } else { source.merge_free_rows(limit, shows, out).await? };
        window.pass(passed, reverse);
        if window.rows.is_empty() {
            self.renew().await?
        } else {
            self.sift()
        }
        Ok(passed)
    }

    /// Opens the sources. The methods of [`unread`] need that first.
    pub(crate) async fn begin(&mut self) -> Result<()> {
        if let Some(sources) = self.covering.take() {
            self.covers = FragmentedTombstones::new(sources.range_deletes(self.scan.at).await?);
        }
        while let Some(source) = self.waiting.pop() {
            self.place(source).await?;
        }
        Ok(())
    }

    async fn next_key(&mut self) -> Result<Option<RawRow>> {
        self.begin().await?;
        let Some(mut row) = self.advance().await? else { return Ok(None) };
        while self.heads.last().is_some_and(|(next, _)| *next.key(self.scan.reverse) == row.key) {
            if let Some(more) = self.advance_at(&row.key).await? {
                row.join(more);
            }
        }
        row.covers.extend_from_slice(self.covers.of(&row.key));
        Ok(Some(row))
    }

    /// Takes the first row.
    async fn advance(&mut self) -> Result<Option<RawRow>> {
        loop {
            let Some((next, _)) = self.heads.last() else { return Ok(None) };
            let key = match next {
                Next::Row(_) => return self.take().await,
                Next::Rows(window) => window.block.key_bytes(if self.scan.reverse { window.rows.end - 1 } else { window.rows.start }),
            };
            if let Some(row) = self.advance_at(&key).await? {
                return Ok(Some(row));
            }
        }
    }

    /// Takes the first row, which has this key; `None` if there is nothing wanted of it.
    async fn advance_at(&mut self, key: &[u8]) -> Result<Option<RawRow>> {
        let reverse = self.scan.reverse;
        let Some((Next::Rows(window), source)) = self.heads.last_mut() else { return self.take().await };
        match source.next().await? {
            Some(row) if row.key == key => {
                window.pass(1, reverse);
                if window.rows.is_empty() {
                    self.renew().await?
                } else {
                    self.sift()
                }
                Ok(Some(row))
            }
            Some(later) => {
                if let Some((next, _)) = self.heads.last_mut() {
                    *next = Next::Row(later);
                }
                self.sift();
                Ok(None)
            }
            None => {
                self.heads.pop();
                Ok(None)
            }
        }
    }

    /// Takes the first head's row, which is read already, and looks behind it.
    async fn take(&mut self) -> Result<Option<RawRow>> {
        let Some((next, source)) = self.heads.last_mut() else { return Ok(None) };
        let Some(behind) = Self::look(source, self.merge_free).await? else {
            let taken = self.heads.pop().map(|(next, _)| next);
            return Ok(taken.and_then(Next::row));
        };
        let taken = std::mem::replace(next, behind);
        self.sift();
        Ok(taken.row())
    }

    /// Looks again at what comes next of the first head, all of whose rows were passed.
    async fn renew(&mut self) -> Result<()> {
        match self.heads.pop() {
            Some((_, source)) => self.place(source).await,
            None => Ok(()),
        }
    }

    async fn look(source: &mut Source<R>, merge_free: bool) -> Result<Option<Next>> {
        if merge_free && let Some(window) = source.window().await? {
            return Ok(Some(Next::Rows(window)));
        }
        Ok(source.next().await?.map(Next::Row))
    }

    /// Puts a source where its next row belongs, unless it is at its end.
    async fn place(&mut self, mut source: Source<R>) -> Result<()> {
        if let Some(next) = Self::look(&mut source, self.merge_free).await? {
            let at = self.heads.partition_point(|(head, _)| self.before(&next, head));
            self.heads.insert(at, (next, source));
        }
        Ok(())
    }

    /// Puts the last head where it belongs. Neighbours mostly come from one source: then it stays where it is.
    fn sift(&mut self) {
        let Some(moved) = self.heads.len().checked_sub(1) else { return };
        if moved > 0 && self.before(&self.heads[moved - 1].0, &self.heads[moved].0) {
            let (key, order) = (self.heads[moved].0.key(self.scan.reverse), self.order());
            let at = self.heads[..moved - 1].partition_point(|(head, _)| key.cmp(head.key(self.scan.reverse)) == order);
            self.heads[at..].rotate_right(1);
        }
    }

    /// Whether `a` comes before `b` in the scan's order.
    fn before(&self, a: &Next, b: &Next) -> bool {
        let reverse = self.scan.reverse;
        a.key(reverse).cmp(b.key(reverse)) == self.order()
    }

    /// How a key compares with a later one of the scan.
    fn order(&self) -> Ordering {
        if self.scan.reverse { Ordering::Greater } else { Ordering::Less }
    }
}

/// The scan within an SSTable's restricted range.
pub(crate) fn clip(scan: &Arc<Scan>, range: &KeyRange) -> Arc<Scan> {
    if scan.ranges.first().into_iter().chain(scan.ranges.last()).all(|r| range.covers(r)) {
        return scan.clone();
    }
    Arc::new(scan.of_ranges(normalize(&scan.ranges, range)))
}

pub(super) fn overlaps(seqs: Option<(Seq, Seq)>, scan: &Scan) -> bool {
    seqs.is_some_and(|(lowest, highest)| lowest <= scan.at && highest > scan.above)
}

/// Whether the scan has a key from `first` to `last`, inclusive.
pub(crate) fn meets(scan: &Scan, first: &[u8], last: &[u8]) -> bool {
    // Sorted and disjoint: the first range that does not end before `first` decides.
    let at = scan.ranges.partition_point(|r| r.end.as_ref().is_some_and(|end| end.as_ref() <= first));
    scan.ranges.get(at).is_some_and(|r| r.start.as_ref() <= last)
}
