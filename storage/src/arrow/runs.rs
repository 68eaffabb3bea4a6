//! Merging sources by key alone: where only one has rows, and they lie in a columnar block, they are handed on as a run
//! of that block's rows, unread.

use super::block::{BlockState, ReadWide, Shape};
use super::bounds::may_pass;
use super::overlap::{OverlappingSources, share_no_time};
use super::plan::Plan;
use super::readahead::{begin, read_ahead};
use super::required_columns::Binding;
use crate::metrics::Metrics;
use crate::raw::RawRow;
use crate::read::{FragmentedTombstones, Source, Sources, sources_of};
use crate::sstable::{CacheAdmission, ColumnPage, ColumnarBlock, Reader, WidePage};
use crate::store_requests::Requests;
use common::Result;
use common::ids::Seq;
use common::schema::Table;
use common::time::Micros;
use futures::future::try_join_all;
use std::collections::{HashMap, VecDeque};
use std::fmt::Debug;
use std::ops::{Deref, Range};
use std::sync::Arc;

/// The next rows of a scan.
pub(super) enum Run {
    /// One row, with all that the sources have of it.
    Row(RawRow),
    /// Clean rows of [a block](RunMerge::at), which no other source has.
    Rows(Range<usize>),
}

/// Reads the wide columns of a block.
#[derive(Clone, Debug)]
pub(super) struct Wide<R> {
    reader: R,
    fill_cache: bool,
    /// Pages that were read ahead, by offset.
    ahead: Arc<HashMap<u64, Arc<ColumnPage>>>,
}

impl<R: Deref<Target = Reader> + Sync> ReadWide for Wide<R> {
    async fn wide_pages(&self, pages: &[&WidePage]) -> Result<Vec<Arc<ColumnPage>>> {
        let ahead = pages.iter().map(|page| self.ahead.get(&page.offset).cloned()).collect();
        match ahead {
            Some(pages) => Ok(pages),
            None => self.reader.wide_pages(pages, self.fill_cache).await,
        }
    }
}

/// A source and what comes next of it.
#[derive(Debug)]
struct Head<R> {
    source: Source<R>,
    next: Next,
    /// Key of the first of the rows that come next in a block, if some do.
    first: Vec<u8>,
    /// Key of the last of them, where rows may come in any order.
    last: Vec<u8>,
    /// The block that was read last.
    at: Option<CurrentBlock<R>>,
    binding: Option<Arc<Binding>>,
}

/// A block and the reader of its wide columns.
#[derive(Clone, Debug)]
pub(super) struct CurrentBlock<R> {
    pub(super) state: Arc<BlockState>,
    pub(super) wide: Wide<R>,
}

impl<R: Deref<Target = Reader>> CurrentBlock<R> {
    /// Whether some row key is in both blocks.
    fn meets(&self, other: &Self) -> bool {
        self.wide.reader.shares_a_key(&self.state.block, (&other.wide.reader, &other.state.block))
    }
}

#[derive(Debug)]
enum Next {
    /// Not asked for yet.
    Unknown,
    Row(RawRow),
    /// These rows of the head's block.
    Rows(Range<usize>),
}

/// Merges sources by key, and returns rows that only one columnar block has as undecoded runs.
#[derive(Debug)]
pub(super) struct RunMerge<R> {
    /// In the order of what comes next of them: a table has up to a thousand slices, and each may have the next row.
    heads: VecDeque<Box<Head<R>>>,
    /// Those that have yet to find their place there.
    moved: VecDeque<Box<Head<R>>>,
    all: MergeContext<R>,
    /// Every source was asked what comes first.
    started: bool,
    /// Row-range deletes up to the scan's seq.
    covers: FragmentedTombstones,
    /// Where they come from, until they are read.
    covering: Option<Sources<R>>,
    at: Seq,
}

/// The state shared by all sources.
#[derive(Debug)]
struct MergeContext<R> {
    shape: Arc<Shape>,
    /// All sources, if blocks may be left out for their values: those that no other source has rows among.
    others: Option<Sources<R>>,
    fill_cache: bool,
    room: CacheAdmission,
    /// Keys are needed in full.
    keys: bool,
    reverse: bool,
    /// Rows may come in any order, as long as each comes once.
    any_order: bool,
    /// All rows are wanted, as far as one knows.
    goes_on: bool,
    now: Micros,
    metrics: Arc<Metrics>,
}

impl<R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static> RunMerge<R> {
    pub(super) fn new(sources: &Sources<R>, plan: &Plan, metrics: Arc<Metrics>) -> Self {
        let (scan, shape) = (&plan.scan, plan.shape.clone());
        let head = |source| Head { source, next: Next::Unknown, first: Vec::new(), last: Vec::new(), at: None, binding: None };
        let moved: VecDeque<_> = sources_of(sources, scan).into_iter().map(head).map(Box::new).collect();
        let others = (!shape.filter.columns.is_empty()).then(|| sources.clone());
        let covering = sources.have_range_deletes().then(|| sources.clone());
        let goes_on = plan.row_limit == usize::MAX;
        let any_order = !plan.ordered && !scan.reverse;
        // Blocks are told apart by their coded keys, single rows are looked for in full ones.
        let keys = if any_order { moved.iter().any(|head| head.source.sstable().is_none()) } else { shape.needs_keys() || moved.len() > 1 };
        let room = CacheAdmission::of(sources.sstables.iter().map(|s| s.entry()), sources.sstables.first().map_or(0, |s| s.cache_bytes()));
        let all = MergeContext {
            shape,
            others,
            room,
            fill_cache: scan.fill_cache,
            keys,
            reverse: scan.reverse,
            any_order,
            goes_on,
            now: plan.now,
            metrics,
        };
        let heads = VecDeque::new();
        Self { heads, moved, all, started: false, covers: FragmentedTombstones::default(), covering, at: scan.at }
    }

    /// The next run; `None` at the end. A run of rows has to be [taken](Self::take_rows) before the next one is asked for.
    pub(super) async fn next(&mut self) -> Result<Option<Run>> {
        self.settle().await?;
        if let Some((place, rows)) = self.whole_block() {
            self.heads.make_contiguous()[..=place].rotate_right(1);
            return Ok(Some(Run::Rows(rows)));
        }
        let Some(head) = self.heads.front() else { return Ok(None) };
        if let Some((at, rows)) = head.rows() {
            let rows = match self.all.any_order {
                true => self.apart(at, rows.clone()),
                false => before(&at.state.block, rows, self.heads.get(1).and_then(|second| second.key()), self.all.reverse),
            };
            let rows = self.merge_free_prefix(&at.state, rows);
            if rows.start < rows.end {
                return Ok(Some(Run::Rows(rows)));
            }
        }
        self.row().await.map(|row| row.map(Run::Row))
    }

    /// The block of the run that came last.
    pub(super) fn at(&self) -> Option<&CurrentBlock<R>> {
        self.heads.front().and_then(|head| head.at.as_ref())
    }

    /// Takes rows off the run that came last: all but `rest`.
    pub(super) fn take_rows(&mut self, run: &Range<usize>, rest: &Range<usize>) {
        let Some(mut head) = self.heads.pop_front() else { return };
        let taken = run.len() - rest.len();
        Requests::add_examined(taken);
        head.source.skip(taken);
        if let Next::Rows(rows) = &mut head.next {
            if self.all.reverse {
                rows.end -= taken
            } else {
                rows.start += taken
            }
            if rows.start >= rows.end {
                head.next = Next::Unknown;
            }
        }
        head.find_key(self.all.reverse);
        self.moved.push_back(head);
    }

    /// Asks every source what comes next; those at their end go.
    async fn settle(&mut self) -> Result<()> {
        if let Some(sources) = self.covering.take() {
            self.covers = FragmentedTombstones::new(sources.range_deletes(self.at).await?);
        }
        let all = &self.all;
        let covers = &self.covers;
        if !self.started {
            // Each has something to read first: none waits for the others.
            self.started = true;
            let rest: Vec<bool> = try_join_all(self.moved.iter_mut().map(|head| head.start(all, covers))).await?;
            let mut rest = rest.into_iter();
            self.moved.retain(|_| rest.next().unwrap_or(false));
        }
        while let Some(mut head) = self.moved.pop_front() {
            if !matches!(head.next, Next::Unknown) || head.settle(all, covers).await? {
                let place =
                    self.heads.partition_point(|other| if self.all.reverse { other.key() > head.key() } else { other.key() < head.key() });
                self.heads.insert(place, head);
            }
        }
        Ok(())
    }

    /// Where the order does not matter: a head all whose next rows are one run, by its place. Of blocks that lie among each other
    /// that is the one that ends first; the one that begins first would be cut wherever another one ends.
    fn whole_block(&self) -> Option<(usize, Range<usize>)> {
        let mut place = self.all.any_order.then_some(0)?;
        loop {
            let head = self.heads.get(place)?;
            let (at, rows) = head.rows().filter(|(at, _)| at.state.needs_mvcc.is_none())?;
            match self.rivals(place, at).min_by_key(|(_, other)| other.known_until()) {
                Some((sooner, other)) if other.known_until() < head.known_until() => place = sooner,
                _ => {
                    let is_apart =
                        |other: &Head<R>| other.key() > Some(&head.last) || other.rows().is_some_and(|(theirs, _)| !at.meets(theirs));
                    return self.rivals(place, at).all(|(_, other)| is_apart(other)).then(|| (place, rows.clone()));
                }
            }
        }
    }

    /// The heads that may have rows of the one at this place, with their places.
    fn rivals(&self, place: usize, at: &CurrentBlock<R>) -> impl Iterator<Item = (usize, &Head<R>)> {
        let shares_time =
            |other: &Head<R>| other.source.sstable().is_none_or(|theirs| !share_no_time(at.wide.reader.entry(), theirs.entry()));
        self.heads.iter().map(Box::as_ref).enumerate().filter(move |(theirs, other)| *theirs != place && shares_time(other))
    }

    /// The first of these rows of the first head's block that no other head has, whatever lies between them.
    fn apart(&self, at: &CurrentBlock<R>, mut rows: Range<usize>) -> Range<usize> {
        for (_, other) in self.rivals(0, at) {
            let count = match other.rows() {
                Some((theirs, others)) if at.meets(theirs) => at.state.block.count_apart(&rows, &theirs.state.block, others),
                _ => at.state.block.count_before(&rows, Some(other.known_until()), false),
            };
            rows.end = rows.start + count;
        }
        rows
    }

    /// The leading rows, in scan order, that need no MVCC resolution.
    fn merge_free_prefix(&self, state: &BlockState, rows: Range<usize>) -> Range<usize> {
        let Some(needs_mvcc) = &state.needs_mvcc else { return rows };
        if self.all.reverse {
            let from = rows.clone().rev().find(|row| needs_mvcc.value(*row)).map_or(rows.start, |row| row + 1);
            return from..rows.end;
        }
        let to = needs_mvcc.slice(rows.start, rows.len()).set_indices().next().map_or(rows.end, |at| rows.start + at);
        rows.start..to
    }

    /// The first row, joined from all sources that have it; `None` if none has anything of it, and of what follows.
    async fn row(&mut self) -> Result<Option<RawRow>> {
        let Some(key) = self.heads.front().and_then(|head| head.key()).map(<[u8]>::to_vec) else { return Ok(None) };
        let mut row = RawRow { key: key.into(), ..RawRow::default() };
        while let Some(mut head) = self.heads.pop_front_if(|head| head.key() == Some(&row.key)) {
            if let Some(more) = head.take_row(&row.key).await? {
                row.join(more);
            }
            self.moved.push_back(head);
        }
        Requests::add_examined(1);
        row.covers.extend_from_slice(self.covers.of(&row.key));
        Ok(Some(row))
    }
}

impl<R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static> Head<R> {
    /// Finds the needed columns in an SSTable's dictionary, and what comes first; false if there is nothing.
    async fn start(&mut self, all: &MergeContext<R>, covers: &FragmentedTombstones) -> Result<bool> {
        if let Some(reader) = self.source.sstable() {
            let reader = reader.clone();
            if let Some(begins) = self.source.begins().filter(|_| all.goes_on) {
                let partitions = begin(reader.clone(), begins).await?;
                self.source.begin_with(partitions);
            }
            let (shape, meta) = (&all.shape, reader.meta().await?);
            let table = shape.projection.table();
            let in_time = shape.filter.times.as_ref().is_none_or(|times| times.have(reader.entry().event_times));
            let binding = Binding {
                in_time,
                cap: self.source.cap(),
                event_times: reader.entry().event_times,
                ..Binding::new(&shape.needs, &shape.window.wanted, meta, table, all.now)
            };
            let binding = Arc::new(binding);
            let skip = all.others.as_ref().map(|sources| OverlappingSources::of(sources, reader.entry(), times_are_of_keys(table)));
            if let Some(others) = skip {
                let (shape, binding, metrics) = (shape.clone(), binding.clone(), all.metrics.clone());
                self.source.set_skip(Arc::new(move |entry, next_key| {
                    let skip = !may_pass(&shape, &binding, entry) && others.are_apart(entry, next_key);
                    metrics.blocks_skipped.add(u64::from(skip));
                    skip
                }));
            }
            self.source
                .set_prefetch(read_ahead(reader.clone(), shape, &binding, (all.keys, all.fill_cache), all.room.clone()), all.goes_on);
            self.binding = Some(binding);
        }
        self.settle(all, covers).await
    }

    /// Finds out what comes next; false at the end.
    async fn settle(&mut self, all: &MergeContext<R>, covers: &FragmentedTombstones) -> Result<bool> {
        let Some(window) = self.source.window().await? else {
            let row = self.next_row(all).await?;
            return Ok(row.map(|row| self.next = Next::Row(row)).is_some());
        };
        if !self.at.as_ref().is_some_and(|at| Arc::ptr_eq(&at.state.block, &window.block)) {
            let (Some(reader), Some(binding)) = (self.source.sstable(), &self.binding) else { return Ok(false) };
            let ahead = Arc::new(self.source.pages_of(&window.block));
            let wide = Wide { reader: reader.clone(), fill_cache: all.fill_cache, ahead };
            if all.keys {
                window.block.put_keys_together();
            }
            let state = BlockState::new(all.shape.clone(), window.block, binding.clone(), (&window.bounds, covers), &wide).await?;
            self.at = Some(CurrentBlock { state: Arc::new(state), wide });
        }
        if let Some(at) = self.at.as_ref().filter(|_| all.any_order) {
            at.state.block.copy_key(window.rows.end - 1, &mut self.last);
        }
        self.next = Next::Rows(window.rows);
        self.find_key(all.reverse);
        Ok(true)
    }

    /// The next single row. What a memtable has of other times is left out here, or each such row would cut the runs of all blocks.
    async fn next_row(&mut self, all: &MergeContext<R>) -> Result<Option<RawRow>> {
        let times = all.shape.filter.times.as_ref().filter(|_| self.source.sstable().is_none());
        loop {
            match (self.source.next().await?, times) {
                (Some(row), Some(times)) if !times.passes(&row.key) => tokio::task::coop::consume_budget().await,
                (row, _) => return Ok(row),
            }
        }
    }

    fn key(&self) -> Option<&[u8]> {
        match &self.next {
            Next::Unknown => None,
            Next::Row(row) => Some(&row.key),
            Next::Rows(_) => Some(&self.first),
        }
    }

    /// The block and its rows, if such come next.
    fn rows(&self) -> Option<(&CurrentBlock<R>, &Range<usize>)> {
        if let Next::Rows(rows) = &self.next { self.at.as_ref().map(|at| (at, rows)) } else { None }
    }

    /// The key up to which it is known what it has.
    fn known_until(&self) -> &[u8] {
        if let Next::Row(row) = &self.next { &row.key } else { &self.last }
    }

    /// Notes the key of the first of the rows that come next in a block.
    fn find_key(&mut self, reverse: bool) {
        if let (Next::Rows(rows), Some(at)) = (&self.next, &self.at) {
            at.state.block.copy_key(if reverse { rows.end - 1 } else { rows.start }, &mut self.first);
        }
    }

    /// What the source has of the row that comes next.
    async fn take_row(&mut self, key: &[u8]) -> Result<Option<RawRow>> {
        let row = match std::mem::replace(&mut self.next, Next::Unknown) {
            Next::Row(row) => return Ok(Some(row)),
            _ => self.source.next().await?,
        };
        match row {
            Some(row) if row.key == key => Ok(Some(row)),
            // Nothing of that row was wanted: this is a later one.
            Some(row) => {
                self.next = Next::Row(row);
                Ok(None)
            }
            None => Ok(None),
        }
    }
}

/// Whether every row has an event time, and its key says which.
fn times_are_of_keys(table: &Table) -> bool {
    let part = table.time_column.as_ref().and_then(|name| table.key_part(name));
    part.is_some_and(|(_, part)| !part.codec.nullable)
}

/// The first of a block's rows that come before `limit` in the scan's direction.
fn before(block: &ColumnarBlock, rows: &Range<usize>, limit: Option<&[u8]>, reverse: bool) -> Range<usize> {
    let count = block.count_before(rows, limit, reverse);
    if reverse { rows.end - count..rows.end } else { rows.start..rows.start + count }
}
