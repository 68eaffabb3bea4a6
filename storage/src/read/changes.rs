//! Rows touched between two seqs, as visible at both.
//!
//! Where no row-range delete lies between the two: first what was written in between, by a merge that skips memtables, SSTables and
//! blocks without such a seq. Then, a batch of keys at a time, what those rows held before. Where one does, every
//! row that there was is touched: they are read as they are.
//!
//! If the two ends judge ages at different times, a second merge finds the keys of the cells that expire in between.

use super::merge::{Merge, Sources, clip};
use super::mvcc::View;
use super::range_tombstones::FragmentedTombstones;
use super::{BATCH_BYTES, BATCH_ROWS};
use crate::format::Delete;
use crate::raw::{RawCell, RawRow, Scan};
use crate::sstable::Reader;
use crate::store_requests::Requests;
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::{Columns, RowChange};
use common::time::{Micros, TimeRange};
use futures::StreamExt;
use futures::stream::{BoxStream, try_unfold};
use std::collections::VecDeque;
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;

/// Rows that are found in one way, in key order.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Segment {
    /// By their changes.
    Changed(Vec<KeyRange>),
    /// All that there are: a row-range delete covers them.
    Covered(KeyRange),
}

/// The event time of a row key, if it has one.
type TimeOfKey = Box<dyn Fn(&[u8]) -> Option<Micros> + Send + Sync>;

/// Where the slice of an SSTable is a function of the row key: how to tell which of them may have a key.
pub(crate) struct KeyTimes<R> {
    /// The event time in a row key.
    pub(crate) of: TimeOfKey,
    /// Lowest and highest event time of an SSTable, if each of its rows has one.
    pub(crate) within: fn(&R) -> Option<(Micros, Micros)>,
    /// Rows with other times are left out.
    pub(crate) wanted: Option<TimeRange>,
}

impl<R> KeyTimes<R> {
    fn is_wanted(&self, key: &[u8]) -> bool {
        self.wanted.is_none_or(|wanted| (self.of)(key).is_none_or(|at| wanted.contains(at)))
    }
}

struct State<R, G> {
    sources: Sources<R>,
    /// Asked for, until the segments are known.
    ranges: Vec<KeyRange>,
    segments: VecDeque<Segment>,
    /// Find changes in the present segment. Each comes with the row that it has found last, unless that is taken.
    finders: Vec<(Merge<R>, Option<RawRow>)>,
    /// The rows of the touched keys found last, or of a covered range.
    images: Option<Merge<R>>,
    /// The next row of `images`.
    stored: Option<RawRow>,
    /// The rest of the batch of touched rows, each with only what was written between the two seqs.
    written: VecDeque<RawRow>,
    between: (Seq, Seq),
    times: KeyTimes<R>,
    /// Of the old and the new images.
    views: [View; 2],
    /// The columns that `views` show. The values of all others are not read.
    columns: Columns,
    _guard: G,
}

/// See the module's page; rows that exist at neither end are left out.
pub(crate) fn changes<R, G>(
    sources: Sources<R>,
    between: (Seq, Seq),
    ranges: Vec<KeyRange>,
    (times, views, columns): (KeyTimes<R>, [View; 2], Columns),
    guard: G,
) -> BoxStream<'static, Result<Vec<RowChange>>>
where
    R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static,
    G: Send + 'static,
{
    let segments = VecDeque::new();
    let state = State {
        sources,
        ranges,
        segments,
        finders: Vec::new(),
        images: None,
        stored: None,
        written: VecDeque::new(),
        between,
        times,
        views,
        columns,
        _guard: guard,
    };
    try_unfold(state, |mut state| async move {
        let batch = state.batch().await?;
        Ok((!batch.is_empty()).then_some((batch, state)))
    })
    .boxed()
}

impl<R: Deref<Target = Reader> + Clone + Debug, G> State<R, G> {
    async fn batch(&mut self) -> Result<Vec<RowChange>> {
        self.begin().await?;
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_ROWS && bytes < BATCH_BYTES {
            let Some(row) = self.image().await? else { break };
            Requests::add_examined(1);
            bytes += row.bytes();
            batch.extend(self.change(row));
        }
        Ok(batch)
    }

    fn change(&self, row: RawRow) -> Option<RowChange> {
        let (from, to) = self.between;
        let (key, [before, after]) = (row.key.clone(), &self.views);
        let deleted = row.deletes.iter().filter(|delete| delete.what == Delete::Row && delete.seq <= to).map(|delete| delete.seq).max();
        // Only an update needs a copy of the row.
        let (old, new) = if row.cells.iter().all(|cell| from < cell.seq) {
            (None, after.resolve(row, to))
        } else if row.cells.iter().all(|cell| Some(cell.seq) < deleted) {
            (before.resolve(row, from), None)
        } else {
            (before.peek(&row, from), after.resolve(row, to))
        };
        (old.is_some() || new.is_some()).then_some(RowChange { key, old, new })
    }

    async fn begin(&mut self) -> Result<()> {
        if !self.ranges.is_empty() {
            let (from, to) = self.between;
            let covered = FragmentedTombstones::new(self.sources.range_deletes(to).await?).ranges(|seq| from < seq);
            self.segments = segments(std::mem::take(&mut self.ranges), covered);
        }
        Ok(())
    }

    /// The next touched row, whole.
    async fn image(&mut self) -> Result<Option<RawRow>> {
        loop {
            if let Some(row) = self.joined().await? {
                if self.is_touched(&row) {
                    return Ok(Some(row));
                }
                continue;
            }
            self.written = self.touched_rows().await?;
            if !self.written.is_empty() {
                self.images = Some(self.old_images());
                continue;
            }
            (self.finders, self.images) = match self.segments.pop_front() {
                None => return Ok(None),
                Some(Segment::Covered(range)) => (Vec::new(), Some(Merge::new(&self.sources, &Arc::new(self.scan_of(vec![range]))))),
                Some(Segment::Changed(ranges)) => (self.finders_of(ranges).into_iter().map(|merge| (merge, None)).collect(), None),
            };
        }
    }

    /// The next row of `written` with what it held before, or else the next one of a covered range.
    async fn joined(&mut self) -> Result<Option<RawRow>> {
        if let Some(images) = self.images.as_mut().filter(|_| self.stored.is_none()) {
            self.stored = images.next().await?;
        }
        let Some(mut row) = self.written.pop_front() else { return Ok(self.stored.take()) };
        if let Some(mut old) = self.stored.take_if(|old| old.key == row.key) {
            old.cells.retain(|cell| cell.seq <= self.between.0);
            row.join(old);
        }
        Ok(Some(row))
    }

    fn is_touched(&self, row: &RawRow) -> bool {
        let [old, new] = &self.views;
        let expires = |cell: &RawCell| old.shows_alone(cell.family, cell.timestamp) && !new.shows_alone(cell.family, cell.timestamp);
        let is_aged = || old.now() < new.now() && row.cells.iter().any(expires);
        (row.touched(self.between.0, self.between.1) || is_aged()) && self.times.is_wanted(&row.key)
    }

    /// The merges over the written cells, and over the expiring ones of each age.
    fn finders_of(&self, ranges: Vec<KeyRange>) -> Vec<Merge<R>> {
        let (from, to) = self.between;
        let keys = Scan { columns: Columns::Some(Vec::new()), ..self.scan_of(ranges) };
        let mut finders = Vec::from_iter(
            (from < to).then(|| Merge::new(&self.sources, &Arc::new(Scan { above: from, ..self.scan_of(keys.ranges.clone()) }))),
        );
        let mut expiring = self.views[0].expiring_until(self.views[1].now());
        expiring.sort_by_key(|(_, times)| times.start);
        for families in expiring.chunk_by(|a, b| a.1 == b.1) {
            let times = families[0].1;
            let meets = |(lowest, highest): (Micros, Micros)| times.start <= highest && lowest < times.end;
            let has_family = |table: &&R| families.iter().any(|(family, _)| table.entry().families.contains(family));
            let sources = Sources {
                memtables: self.sources.memtables.iter().filter(|table| meets(table.timestamps())).cloned().collect(),
                sstables: self
                    .sources
                    .sstables
                    .iter()
                    .filter(|table| meets(table.entry().timestamps))
                    .filter(has_family)
                    .cloned()
                    .collect(),
            };
            finders.push(Merge::new(&sources, &Arc::new(Scan { oldest: times.start, newest: times.end, at: from, ..keys.clone() })));
        }
        finders
    }

    /// Any cell decides whether its row exists, and whether it was touched.
    fn scan_of(&self, ranges: Vec<KeyRange>) -> Scan {
        Scan { columns: self.columns.clone(), others: true, ..Scan::all(ranges, self.between.1) }
    }

    /// What the `written` rows held before. An SSTable is asked for those only that its event times allow.
    fn old_images(&self) -> Merge<R> {
        let (at, keys) = (self.between.0, Vec::from_iter(self.written.iter().map(|row| KeyRange::single(&row.key))));
        let reveals_versions = self.written.iter().flat_map(|row| &row.deletes).any(|delete| delete.what.has_time_range());
        let mut timed: Vec<_> = keys.iter().map(|key| (self.times.of)(&key.start)).zip(0..).collect();
        timed.sort_unstable();
        let (untimed, timed) = timed.split_at(timed.partition_point(|(at, _)| at.is_none()));
        let scan = Arc::new(Scan { at, live: (!reveals_versions).then(|| self.views[0].live_versions(at)), ..self.scan_of(keys) });
        Merge::pruned(&self.sources, &scan, |table| {
            let Some((first, last)) = (self.times.within)(table) else { return clip(&scan, table.range()) };
            let within = timed[timed.partition_point(|(at, _)| *at < Some(first))..].iter().take_while(|(at, _)| *at <= Some(last));
            let mut allowed: Vec<usize> = untimed.iter().chain(within).map(|(_, position)| *position).collect();
            allowed.sort_unstable();
            let keys = allowed.into_iter().map(|position| &scan.ranges[position]);
            Arc::new(scan.of_ranges(keys.filter(|key| table.range().contains(&key.start)).cloned().collect()))
        })
    }

    async fn touched_rows(&mut self) -> Result<VecDeque<RawRow>> {
        let (mut rows, mut bytes, mut finders) = (VecDeque::new(), 0, std::mem::take(&mut self.finders));
        while rows.len() < BATCH_ROWS && bytes < BATCH_BYTES {
            for (merge, found) in &mut finders {
                while found.is_none()
                    && let Some(row) = merge.next().await?
                {
                    if self.is_touched(&row) {
                        *found = Some(row);
                    } else {
                        Requests::add_examined(1);
                        // A search for expired cells can pass a whole slice of cached rows.
                        tokio::task::coop::consume_budget().await;
                    }
                }
            }
            finders.retain(|(_, found)| found.is_some());
            // Of equal keys this takes the first, which is that of the merge of the writes.
            let least =
                finders.iter_mut().map(|(_, found)| found).min_by(|a, b| a.iter().map(|row| &row.key).cmp(b.iter().map(|row| &row.key)));
            let Some(mut row) = least.and_then(Option::take) else { break };
            finders.iter_mut().for_each(|(_, found)| drop(found.take_if(|other| other.key == row.key)));
            row.cells.retain(|cell| self.between.0 < cell.seq);
            row.deletes.retain(|delete| self.between.0 < delete.seq);
            bytes += row.bytes();
            rows.push_back(row);
        }
        self.finders = finders;
        Ok(rows)
    }
}

/// Cuts `ranges` where `covered` begin and end; both are in order and disjoint.
pub(crate) fn segments(ranges: Vec<KeyRange>, covered: Vec<KeyRange>) -> VecDeque<Segment> {
    let (mut out, mut changed) = (VecDeque::new(), Vec::new());
    let mut covered = covered.into_iter().peekable();
    for mut rest in ranges {
        loop {
            while covered.next_if(|c| c.end.as_ref().is_some_and(|end| *end <= rest.start)).is_some() {}
            let Some(inside) = covered.peek().and_then(|c| c.intersect(&rest)).filter(|inside| !inside.is_empty()) else { break };
            if rest.start < inside.start {
                changed.push(KeyRange { start: rest.start.clone(), end: Some(inside.start.clone()) });
            }
            if !changed.is_empty() {
                out.push_back(Segment::Changed(std::mem::take(&mut changed)));
            }
            out.push_back(Segment::Covered(inside.clone()));
            match inside.end {
                // What is covered may go on behind this range.
                Some(end) if rest.end.as_ref() != Some(&end) => rest.start = end,
                _ => {
                    rest = KeyRange { start: rest.start.clone(), end: Some(rest.start) };
                    break;
                }
            }
        }
        if !rest.is_empty() {
            changed.push(rest);
        }
    }
    if !changed.is_empty() {
        out.push_back(Segment::Changed(changed));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn range(a: &'static str, b: &'static str) -> KeyRange {
        KeyRange::new(a, (!b.is_empty()).then(|| Bytes::from_static(b.as_bytes())))
    }

    #[test]
    fn ranges_are_cut_where_row_range_deletes_begin_and_end() {
        use Segment::{Changed, Covered};
        let cut = |ranges: &[KeyRange], covered: &[KeyRange]| Vec::from(segments(ranges.to_vec(), covered.to_vec()));
        assert_eq!(cut(&[range("a", "")], &[]), [Changed(vec![range("a", "")])]);
        assert_eq!(
            cut(&[range("a", "c"), range("d", "z")], &[range("b", "e"), range("g", "h")]),
            [
                Changed(vec![range("a", "b")]),
                Covered(range("b", "c")),
                Covered(range("d", "e")),
                Changed(vec![range("e", "g")]),
                Covered(range("g", "h")),
                Changed(vec![range("h", "z")])
            ]
        );
        assert_eq!(cut(&[range("b", "d"), range("x", "")], &[range("a", "")]), [Covered(range("b", "d")), Covered(range("x", ""))]);
        assert_eq!(
            cut(&[range("b", "c"), range("d", "f")], &[range("a", "b"), range("f", "g")]),
            [Changed(vec![range("b", "c"), range("d", "f")])]
        );
    }
}
