//! One source of a scan with its next rows: a window of a columnar block, or a single row.

use super::context::MergeContext;
use super::skip::block_skip;
use super::wide::{CurrentBlock, Wide};
use crate::arrow::block::BlockState;
use crate::arrow::key_parts::within;
use crate::arrow::merge_free::visibility;
use crate::arrow::readahead::{begin, read_ahead};
use crate::arrow::required_columns::Binding;
use crate::overlap::bitmap::{non_empty, union};
use crate::overlap::{BlockOverlap, Handle, Replacement, Resolver, Rivals, RowJoin, SstableHandle};
use crate::raw::{RawRow, Scan};
use crate::read::{FragmentedTombstones, Source};
use crate::sstable::{BlockCursor, Section, Window};
use arrow_buffer::BooleanBuffer;
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::{Error, Result};
use std::ops::Range;
use std::sync::Arc;

/// Finding the end of a run among encoded keys costs about as much as decoding this many. A block with more runs decodes all its keys.
const KEYS_PER_SEARCH: usize = 32;

#[derive(Debug)]
enum Input<R> {
    Source(Source<Handle<R>>),
    /// The contested rows of a block that has no patch.
    Join(Box<RowJoin<R>>),
}

#[derive(Debug)]
enum Next {
    /// Not asked for yet.
    Unknown,
    Row(RawRow),
    Rows(Window),
}

/// A source and its next rows.
#[derive(Debug)]
pub(super) struct Head<R> {
    input: Input<R>,
    /// Later cells of the source do not count.
    cap: Seq,
    /// Present if the source is masked. It then returns only the rows that it owns, and returns them whole.
    rivals: Option<Arc<Rivals<R>>>,
    is_patch: bool,
    binding: Option<Arc<Binding>>,
    next: Next,
    /// The key by which a window is ordered among the heads.
    window_key: Vec<u8>,
    /// The block that was [prepared](Self::prepare) last.
    at: Option<CurrentBlock<R>>,
    /// Its rows that the scan does not return.
    hidden: Option<BooleanBuffer>,
    /// The source of its replaced rows.
    replacement: Option<Replacement<R>>,
    /// Its window for which that source has a head already.
    replaced_window: Range<usize>,
    /// The runs that were taken of it.
    runs: usize,
}

impl<R: SstableHandle> Head<R> {
    fn new(input: Input<R>, cap: Seq, rivals: Option<Arc<Rivals<R>>>) -> Box<Self> {
        Box::new(Self {
            input,
            cap,
            rivals,
            is_patch: false,
            binding: None,
            next: Next::Unknown,
            window_key: Vec::new(),
            at: None,
            hidden: None,
            replacement: None,
            replaced_window: 0..0,
            runs: 0,
        })
    }

    /// A source whose rows are joined with those of other sources by key.
    pub(super) fn merged(source: Source<Handle<R>>) -> Box<Self> {
        let cap = source.cap();
        Self::new(Input::Source(source), cap, None)
    }

    /// The cells of an SSTable, masked by its rivals. `scan` is [unpruned](MergeContext::unpruned).
    pub(super) fn masked(rivals: Arc<Rivals<R>>, scan: Arc<Scan>, cap: Seq) -> Box<Self> {
        let cursor = BlockCursor::new(rivals.sstable().clone(), Section::Cells, scan);
        Self::new(Input::Source(Source::Sstable(Box::new(cursor))), cap, Some(rivals))
    }

    /// Binds the scan to an SSTable's columns, and finds the first rows. Returns false if there are none.
    pub(super) async fn start(&mut self, all: &MergeContext) -> Result<bool> {
        if let Input::Source(source) = &mut self.input
            && let Some(reader) = source.sstable().cloned()
        {
            if let Some(begins) = source.begins().filter(|_| all.goes_on) {
                source.begin_with(begin(reader.clone(), begins).await?);
            }
            let (shape, meta) = (&all.shape, reader.meta().await?);
            let binding = Arc::new(Binding {
                in_time: shape.filter.times.as_ref().is_none_or(|times| times.have(reader.entry().event_times)),
                cap: self.cap,
                event_times: reader.entry().event_times,
                ..Binding::new(&shape.needs, &shape.window.wanted, &meta, shape.projection.table(), all.now)
            });
            if let Some(skip) = self.rivals.as_ref().and_then(|rivals| block_skip(all, &binding, rivals)) {
                source.set_skip(skip);
            }
            let prefetch = read_ahead(reader.clone(), shape, &binding, (all.keys, all.scan.fill_cache), all.room.clone());
            source.set_prefetch(prefetch, all.goes_on);
            self.binding = Some(binding);
        }
        self.settle(all).await
    }

    /// Finds the next rows, unless they are known. Returns false at the end.
    pub(super) async fn settle(&mut self, all: &MergeContext) -> Result<bool> {
        while matches!(self.next, Next::Unknown) {
            let row = match &mut self.input {
                Input::Join(join) => join.next().await?,
                Input::Source(source) => {
                    if let Some(window) = source.window().await? {
                        self.next = Next::Rows(window);
                        self.find_key(all);
                        break;
                    }
                    source.next().await?
                }
            };
            let Some(mut row) = row else { return Ok(false) };
            let cap = self.cap;
            row.cells.retain(|cell| cell.seq <= cap);
            let owned = match self.rivals.as_ref().filter(|rivals| !rivals.is_empty()) {
                Some(rivals) => Box::pin(rivals.complete(row, &all.scan)).await?,
                None => Some(row),
            };
            self.next = owned.map_or(Next::Unknown, Next::Row);
        }
        Ok(true)
    }

    /// Shows `resolver` the block that it is at, which the rivals' blocks are compared with.
    pub(super) fn announce(&self, resolver: &mut Resolver) {
        if let Some(rivals) = self.rivals.as_ref().filter(|rivals| !rivals.is_empty()) {
            resolver.set_current(rivals, if let Next::Rows(window) = &self.next { Some(window.block.clone()) } else { None });
        }
    }

    /// Masks and filters the block of its window. Returns a new head if some rows of the window come from another source.
    pub(super) async fn prepare(&mut self, all: &MergeContext, resolver: &mut Resolver) -> Result<Option<Box<Self>>> {
        let Next::Rows(window) = &self.next else { return Ok(None) };
        if !self.at.as_ref().is_some_and(|at| Arc::ptr_eq(&at.state.block, &window.block)) {
            let window = window.clone();
            Box::pin(self.enter(window, all, resolver)).await?;
        }
        Ok(self.replacement_head(all))
    }

    async fn enter(&mut self, window: Window, all: &MergeContext, resolver: &mut Resolver) -> Result<()> {
        let Window { block, bounds, .. } = window;
        let unbound = || Error::internal("a block of a source that is not a started SSTable");
        let Input::Source(source) = &self.input else { return Err(unbound()) };
        let (Some(reader), Some(binding)) = (source.sstable().cloned(), self.binding.clone()) else { return Err(unbound()) };
        let wide = Wide::new(reader.clone(), all.scan.fill_cache, source.pages_of(&block));
        if all.keys && block.key_columns().is_none() {
            block.put_keys_together();
        }
        let BlockOverlap { mut masked, replacement } = match self.rivals.as_ref().filter(|rivals| !rivals.is_empty()) {
            Some(rivals) => resolver.resolve(rivals, &block, &all.covers).await?,
            None => BlockOverlap { masked: None, replacement: None },
        };
        if let Some(masked) = &masked {
            all.metrics.rows_masked.add(masked.count_set_bits() as u64);
        }
        // A memtable is not sliced by time. Its rows of other times do not count as examined, just as those of skipped slices.
        if let Some(times) = all.shape.filter.times.as_ref().filter(|_| reader.is_in_memory() && !binding.in_time) {
            masked = union(masked, non_empty(!&within(times, &block)).as_ref());
        }
        let applied = FragmentedTombstones::default();
        let covers = if self.is_patch { &applied } else { all.covers.as_ref() };
        let visibility = visibility(&block, &binding, (&all.shape.window, covers), &bounds, masked)?;
        let hidden = visibility.hidden.clone();
        let state = BlockState::new(all.shape.clone(), block, binding, visibility, &wide).await?;
        self.at = Some(CurrentBlock { state: Arc::new(state), wide });
        (self.hidden, self.replacement, self.replaced_window, self.runs) = (hidden, replacement, 0..0, 0);
        Ok(())
    }

    /// The head for the replaced rows of its window, once for each window. A block has a window for each key range of the scan.
    fn replacement_head(&mut self, all: &MergeContext) -> Option<Box<Self>> {
        let (Some(replacement), Next::Rows(window), Some(rivals)) = (&self.replacement, &self.next, &self.rivals) else { return None };
        let Window { block, rows, .. } = window;
        if self.replaced_window.start <= rows.start && rows.end <= self.replaced_window.end {
            return None;
        }
        self.replaced_window = rows.clone();
        Some(match replacement {
            Replacement::Patch(patch) => {
                let start = if rows.start == 0 { Bytes::new() } else { block.key_bytes(rows.start) };
                let keys = KeyRange::new(start, (rows.end < block.rows()).then(|| block.key_bytes(rows.end)));
                let mut head = Self::masked(patch.clone(), Arc::new(all.unpruned(vec![keys])), Seq::MAX);
                head.is_patch = true;
                head
            }
            Replacement::Join(contested) => {
                Self::new(Input::Join(Box::new(contested.join(rivals.sstable(), block, rows, &all.scan))), Seq::MAX, None)
            }
        })
    }

    /// The key by which the heads are ordered. It is that of the next row, except in an unordered scan of masked sources.
    pub(super) fn key(&self) -> Option<&[u8]> {
        match &self.next {
            Next::Unknown => None,
            Next::Row(row) => Some(&row.key),
            Next::Rows(_) => Some(&self.window_key),
        }
    }

    /// An unordered scan takes the window that ends first. All blocks that overlap it are then at hand, or were compared with it already.
    fn find_key(&mut self, all: &MergeContext) {
        if let Next::Rows(Window { block, rows, .. }) = &self.next {
            let by_last_row = all.scan.reverse || (all.any_order && self.rivals.is_some());
            // Any order of such windows is right, and the index has a key that is nearly as good and need not be decoded.
            let following = match &self.input {
                Input::Source(Source::Sstable(cursor)) if by_last_row && all.any_order && rows.end == block.rows() => {
                    cursor.next_block_key()
                }
                _ => None,
            };
            match following {
                Some(key) => key.clone_into(&mut self.window_key),
                None => block.copy_key(if by_last_row { rows.end - 1 } else { rows.start }, &mut self.window_key),
            }
        }
    }

    /// The block that was prepared last.
    pub(super) fn at(&self) -> Option<&CurrentBlock<R>> {
        self.at.as_ref()
    }

    /// The block and the rows of its window, once that is [prepared](Self::prepare).
    pub(super) fn rows(&self) -> Option<(&CurrentBlock<R>, &Range<usize>)> {
        if let Next::Rows(window) = &self.next { self.at.as_ref().map(|at| (at, &window.rows)) } else { None }
    }

    /// How many of these rows of the prepared block are hidden.
    pub(super) fn hidden_among(&self, rows: &Range<usize>) -> usize {
        self.hidden.as_ref().map_or(0, |hidden| hidden.inner().count_set_bits_offset(hidden.offset() + rows.start, rows.len()))
    }

    /// Steps over the first rows of its window, in the scan's direction.
    pub(super) fn pass(&mut self, rows: usize, all: &MergeContext) {
        let (Input::Source(source), Next::Rows(window)) = (&mut self.input, &mut self.next) else { return };
        source.skip(rows);
        self.runs += 1;
        if all.keys && self.runs == 2 + window.block.rows() / KEYS_PER_SEARCH {
            window.block.put_keys_together();
        }
        window.pass(rows, all.scan.reverse);
        if window.rows.is_empty() { self.next = Next::Unknown } else { self.find_key(all) }
    }

    /// Takes the next row. Only an unmasked source may step over a row of which it has nothing visible, and return a later one or none.
    pub(super) async fn take_row(&mut self) -> Result<Option<RawRow>> {
        if let Next::Row(row) = std::mem::replace(&mut self.next, Next::Unknown) {
            return Ok(Some(row));
        }
        let Input::Source(source) = &mut self.input else { return Ok(None) };
        let Some(mut row) = source.next().await? else { return Ok(None) };
        let cap = self.cap;
        row.cells.retain(|cell| cell.seq <= cap);
        Ok(Some(row))
    }

    /// Makes a row that was taken the next one again.
    pub(super) fn put_back(&mut self, row: RawRow) {
        self.next = Next::Row(row);
    }
}
