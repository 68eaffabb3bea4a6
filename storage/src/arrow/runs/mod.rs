//! Combines the sources of a scan into *runs*: consecutive rows of a columnar block, which stay undecoded, or single rows.
//!
//! | Mode | Sources | Rows that several sources have |
//! |---|---|---|
//! | Masked | SSTables, and the columnar copies of memtables | Masked, and returned by one source: see [`crate::overlap`] |
//! | Merged by key | SSTables, their tombstones and memtables | Joined one by one, where their keys meet |
//!
//! Masks cost a whole block, and a copy costs a whole memtable. A scan that may be short therefore starts merged by key. After
//! [some steps](crate::EngineConfig::scan_merge_steps), it continues masked from the key that it has reached.
//!
//! - `head`: one source with its next rows.
//! - `skip`: skips blocks by their index entries.
//! - `context`, `wide`: the state of the scan and of a block.

mod context;
mod head;
mod skip;
mod wide;

pub(super) use wide::{CurrentBlock, Wide};

use super::block::BlockState;
use super::plan::Plan;
use crate::format::SstableRef;
use crate::metrics::Metrics;
use crate::overlap::{Handle, Resolver, Rivals, SstableHandle, memtable_runs, unconverted_mutations};
use crate::raw::{RawRow, Scan, normalize};
use crate::read::{FragmentedTombstones, Sources, clip, meets, sources_of};
use crate::sstable::CacheAdmission;
use crate::store_requests::Requests;
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::time::TimeRange;
use common::{Error, Result};
use context::MergeContext;
use futures::future::try_join_all;
use head::Head;
use std::cmp::Ordering;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

/// So many rows of a run, or mutations that would have to be converted, count as one step of a merge by key.
const ROWS_PER_STEP: usize = 64;

/// The next rows of a scan.
pub(super) enum Run {
    /// One row, with all that the sources have of it.
    Row(RawRow),
    /// Rows of [a block](RunMerge::at) that need no MVCC resolution. The scan returns those that are [passing](BlockState::passing).
    Rows(Range<usize>),
    /// Rows that fail the filter were stepped over. They may lie beyond the next rows of other sources.
    Skipped,
}

#[derive(Debug)]
enum Mode<R> {
    NotStarted(Sources<Handle<R>>),
    MergedByKey { sources: Sources<Handle<R>>, steps_left: usize },
    Masked,
}

/// Combines the sources of a scan into runs.
#[derive(Debug)]
pub(super) struct RunMerge<R> {
    mode: Mode<R>,
    /// By their keys, in scan order. A table has up to a thousand slices, and each may have the next row.
    heads: VecDeque<Box<Head<R>>>,
    /// The heads that have advanced and are not sorted in yet.
    moved: VecDeque<Box<Head<R>>>,
    all: MergeContext,
    resolver: Resolver,
    /// The scan has no limit and reads all keys of its tablet or part.
    is_full_scan: bool,
}

impl<R: SstableHandle> RunMerge<R> {
    pub(super) fn new(sources: &Sources<R>, plan: &Plan, metrics: Arc<Metrics>) -> Self {
        let (scan, shape) = (plan.scan.clone(), plan.shape.clone());
        let goes_on = plan.row_limit == usize::MAX;
        let any_order = !plan.ordered && !scan.reverse;
        let count = sources.sstables.len() + sources.memtables.iter().filter(|memtable| !memtable.is_empty()).count();
        let keys = !any_order && (shape.needs_keys() || count > 1);
        let room = CacheAdmission::of(sources.sstables.iter().map(|s| s.entry()), sources.sstables.first().map_or(0, |s| s.cache_bytes()));
        let resolver = Resolver::new(&plan.overlap, &plan.table, &scan, shape.window.timestamps == TimeRange::ALL, room.clone());
        let all = MergeContext {
            table: plan.table.clone(),
            rules: plan.rules.clone(),
            shape,
            scan,
            covers: Arc::default(),
            room,
            keys,
            any_order,
            goes_on,
            now: plan.now,
            overlap: plan.overlap.clone(),
            metrics,
        };
        let sstables = sources.sstables.iter().filter(|s| s.entry().seqs.0 <= all.scan.at).cloned().map(Handle::Stored).collect();
        let mode = Mode::NotStarted(Sources { memtables: sources.memtables.clone(), sstables });
        Self { mode, heads: VecDeque::new(), moved: VecDeque::new(), all, resolver, is_full_scan: goes_on && plan.reads_all_keys }
    }

    /// The next run; `None` at the end. A run of rows has to be [taken](Self::take_rows) before the next one is asked for.
    pub(super) async fn next(&mut self) -> Result<Option<Run>> {
        loop {
            self.settle().await?;
            if matches!(self.mode, Mode::NotStarted(_) | Mode::MergedByKey { steps_left: 0, .. }) {
                Box::pin(self.change_mode()).await?;
                continue;
            }
            let Some(head) = self.heads.front_mut() else { return Ok(None) };
            if let Some(replacement) = head.prepare(&self.all, &mut self.resolver).await? {
                Box::pin(self.add(VecDeque::from([replacement]))).await?;
                continue;
            }
            if let Some(rows) = self.failing_rows() {
                self.take_rows(&rows, &(rows.end..rows.end));
                return Ok(Some(Run::Skipped));
            }
            match self.first_rows() {
                FirstRows::Run(rows) => return Ok(Some(Run::Rows(rows))),
                FirstRows::Single => return Ok(self.row().await?.map(Run::Row)),
                FirstRows::Hidden => {
                    self.pass(1);
                    tokio::task::coop::consume_budget().await;
                }
            }
        }
    }

    /// The block of the run that came last.
    pub(super) fn at(&self) -> Option<&CurrentBlock<R>> {
        self.heads.front().and_then(|head| head.at())
    }

    /// Takes rows off the run that came last: all but `rest`.
    pub(super) fn take_rows(&mut self, run: &Range<usize>, rest: &Range<usize>) {
        let count = run.len() - rest.len();
        let taken = if self.all.scan.reverse { run.end - count..run.end } else { run.start..run.start + count };
        Requests::add_examined(count - self.heads.front().map_or(0, |head| head.hidden_among(&taken)));
        self.count_steps(1 + count / ROWS_PER_STEP);
        self.pass(count);
    }

    fn pass(&mut self, rows: usize) {
        if let Some(mut head) = self.heads.pop_front() {
            head.pass(rows, &self.all);
            self.moved.push_back(head);
        }
    }

    fn count_steps(&mut self, steps: usize) {
        if let Mode::MergedByKey { steps_left, .. } = &mut self.mode {
            *steps_left = steps_left.saturating_sub(steps);
        }
    }

    /// Sorts the heads that have moved in again. Those at their end are dropped.
    async fn settle(&mut self) -> Result<()> {
        while let Some(mut head) = self.moved.pop_front() {
            let has_rows = head.settle(&self.all).await?;
            head.announce(&mut self.resolver);
            if has_rows {
                let reverse = self.all.scan.reverse;
                let key = head.key().unwrap_or_default();
                let before = if reverse { Ordering::Greater } else { Ordering::Less };
                let place = self.heads.partition_point(|other| compare_keys(other.key().unwrap_or_default(), key) == before);
                self.heads.insert(place, head);
            }
        }
        Ok(())
    }

    /// Starts new heads concurrently, so that none waits for the first read of another.
    async fn add(&mut self, mut heads: VecDeque<Box<Head<R>>>) -> Result<()> {
        let all = &self.all;
        let have_rows: Vec<bool> = try_join_all(heads.iter_mut().map(|head| head.start(all))).await?;
        self.moved.extend(heads.into_iter().zip(have_rows).filter_map(|(head, has_rows)| has_rows.then_some(head)));
        Ok(())
    }

    /// Starts the scan, or ends its merge by key.
    async fn change_mode(&mut self) -> Result<()> {
        match std::mem::replace(&mut self.mode, Mode::Masked) {
            Mode::NotStarted(sources) => {
                if sources.have_range_deletes() {
                    self.all.covers = Arc::new(FragmentedTombstones::new(sources.range_deletes(self.all.scan.at).await?));
                }
                let steps_left = self.merge_steps(&sources);
                if steps_left == 0 {
                    return self.start_masked(sources).await;
                }
                let heads = sources_of(&sources, &self.all.scan).into_iter().map(Head::merged).collect();
                self.mode = Mode::MergedByKey { sources, steps_left };
                self.add(heads).await
            }
            Mode::MergedByKey { sources, .. } => {
                let Some(key) = self.heads.front().and_then(|head| head.key()).map(Bytes::copy_from_slice) else { return Ok(()) };
                let rest =
                    if self.all.scan.reverse { KeyRange::new(Bytes::new(), KeyRange::single(&key).end) } else { KeyRange::new(key, None) };
                self.all.scan = clip(&self.all.scan, &rest);
                self.heads.clear();
                self.start_masked(sources).await
            }
            Mode::Masked => Ok(()),
        }
    }

    /// The steps that the scan merges by key before it pays for masks and columnar copies.
    fn merge_steps(&self, sources: &Sources<Handle<R>>) -> usize {
        let steps = self.all.overlap.merge_steps();
        let in_memory: usize = sources.memtables.iter().map(|memtable| memtable.rows()).sum();
        let stored: u64 = sources.sstables.iter().map(|sstable| sstable.entry().rows).sum();
        let is_long = self.is_full_scan && stored + in_memory as u64 > steps as u64;
        let overlaps = |rivals: &Rivals<R>| !rivals.is_empty() && has_cells(rivals.sstable().entry(), &self.all.scan);
        if is_long || (in_memory == 0 && !Rivals::of_all(&sources.sstables).iter().any(overlaps)) {
            return 0;
        }
        let unconverted: usize = sources.memtables.iter().map(|memtable| unconverted_mutations(memtable)).sum();
        steps.saturating_add(unconverted / ROWS_PER_STEP)
    }

    async fn start_masked(&mut self, sources: Sources<Handle<R>>) -> Result<()> {
        let (mut sstables, all) = (sources.sstables.clone(), &self.all);
        let (Some(first), Some(last)) = (all.scan.ranges.first(), all.scan.ranges.last()) else { return Ok(()) };
        let span = KeyRange::new(first.start.clone(), last.end.clone());
        for memtable in &sources.memtables {
            if memtable.meets(&span) {
                let needs_all_versions = memtable.has_time_range_deletes() || sources.may_reveal_versions_of(memtable);
                let rules = (!needs_all_versions).then_some(&all.rules);
                let mut runs = memtable_runs(memtable, all.scan.at, (&all.table, rules), &all.overlap).await?;
                runs.retain(|run| all.scan.event_times.as_ref().is_none_or(|times| times.meet(run.entry().event_times)));
                sstables.extend(runs.into_iter().filter(|run| run.entry().seqs.0 <= all.scan.at).map(Handle::InMemory));
            }
        }
        let heads = masked_heads(&sstables, &Arc::new(all.unpruned(all.scan.ranges.clone())));
        self.add(heads).await
    }

    /// The leading rows of the first head that an ordered scan need not interleave with other sources, because it does not return them.
    fn failing_rows(&self) -> Option<Range<usize>> {
        let interleaves = matches!(self.mode, Mode::Masked) && !self.all.any_order && self.heads.len() > 1;
        let (at, window) = self.heads.front()?.rows().filter(|_| interleaves && self.all.goes_on && !self.all.scan.reverse)?;
        let passing = at.state.passing.as_ref().filter(|passing| !passing.value(window.start))?;
        let count = passing.slice(window.start, window.len()).set_indices().next().unwrap_or(window.len());
        Some(merge_free_prefix(&at.state, window.start..window.start + count, false)).filter(|rows| !rows.is_empty())
    }

    /// Decides how the scan takes the next rows of the first head, which is prepared.
    fn first_rows(&self) -> FirstRows {
        let Some(head) = self.heads.front() else { return FirstRows::Single };
        let Some((at, window)) = head.rows() else { return FirstRows::Single };
        let (is_masked, reverse) = (matches!(self.mode, Mode::Masked), self.all.scan.reverse);
        let leading = |count: usize| if reverse { window.end - count..window.end } else { window.start..window.start + count };
        let limit = self.heads.get(1).and_then(|second| second.key()).filter(|_| !(is_masked && self.all.any_order));
        let count = at.state.block.count_before(window, limit, reverse);
        // Of masked sources with the same key, at most one returns the row. A run of another one must not move the scan's position past it.
        let is_hidden = || is_masked && head.hidden_among(&leading(1)) > 0;
        let count = if count == 0 && is_masked && !is_hidden() { 1 } else { count };
        match merge_free_prefix(&at.state, leading(count), reverse) {
            rows if !rows.is_empty() => FirstRows::Run(rows),
            _ if is_hidden() => FirstRows::Hidden,
            _ => FirstRows::Single,
        }
    }

    /// The first row, with what all sources have of it. It may be empty.
    async fn row(&mut self) -> Result<Option<RawRow>> {
        let mut row = if matches!(self.mode, Mode::Masked) {
            let Some(mut head) = self.heads.pop_front() else { return Ok(None) };
            let row = head.take_row().await?;
            self.moved.push_back(head);
            row.ok_or_else(|| Error::internal("a masked source has lost its next row"))?
        } else {
            let Some(key) = self.heads.front().and_then(|head| head.key()).map(Bytes::copy_from_slice) else { return Ok(None) };
            self.joined_row(key).await?
        };
        Requests::add_examined(1);
        self.all.metrics.rows_merged.add(1);
        self.count_steps(1);
        row.covers.extend_from_slice(self.all.covers.of(&row.key));
        Ok(Some(row))
    }

    async fn joined_row(&mut self, key: Bytes) -> Result<RawRow> {
        let mut row = RawRow { key, ..RawRow::default() };
        while let Some(mut head) = self.heads.pop_front_if(|head| head.key() == Some(&row.key[..])) {
            match head.take_row().await? {
                Some(more) if more.key == row.key => row.join(more),
                Some(later) => head.put_back(later),
                None => {}
            }
            self.moved.push_back(head);
        }
        Ok(row)
    }
}

/// How the next rows of a head are taken.
enum FirstRows {
    Run(Range<usize>),
    /// One row that needs MVCC resolution.
    Single,
    /// One row that is stepped over.
    Hidden,
}

/// Most keys differ in their first 16 bytes, which are compared without a call.
fn compare_keys(a: &[u8], b: &[u8]) -> Ordering {
    match a.first_chunk().zip(b.first_chunk()) {
        Some((a, b)) if a != b => u128::from_be_bytes(*a).cmp(&u128::from_be_bytes(*b)),
        _ => a.cmp(b),
    }
}

fn has_cells(sstable: &SstableRef, scan: &Scan) -> bool {
    sstable.keys.as_ref().is_some_and(|(first, last)| meets(scan, first, last))
}

/// A head for each SSTable with cells in the scan's ranges, or for each of its seq caps.
fn masked_heads<R: SstableHandle>(sstables: &[Handle<R>], scan: &Arc<Scan>) -> VecDeque<Box<Head<R>>> {
    let mut heads = VecDeque::new();
    for rivals in Rivals::of_all(sstables) {
        let sstable = rivals.sstable().clone();
        let (entry, scan) = (sstable.entry(), clip(scan, sstable.range()));
        if !has_cells(entry, &scan) {
            continue;
        }
        let rivals = Arc::new(rivals);
        let Some(caps) = &entry.caps else {
            heads.push_back(Head::masked(rivals, scan, Seq::MAX));
            continue;
        };
        for (range, cap) in caps.entries() {
            let part = scan.of_ranges(normalize(&scan.ranges, range));
            if has_cells(entry, &part) {
                heads.push_back(Head::masked(rivals.clone(), Arc::new(part), *cap));
            }
        }
    }
    heads
}

/// The leading rows, in scan order, that need no MVCC resolution.
fn merge_free_prefix(state: &BlockState, rows: Range<usize>, reverse: bool) -> Range<usize> {
    let Some(needs_mvcc) = &state.needs_mvcc else { return rows };
    if reverse {
        let from = rows.clone().rev().find(|row| needs_mvcc.value(*row)).map_or(rows.start, |row| row + 1);
        return from..rows.end;
    }
    let to = needs_mvcc.slice(rows.start, rows.len()).set_indices().next().map_or(rows.end, |at| rows.start + at);
    rows.start..to
}
