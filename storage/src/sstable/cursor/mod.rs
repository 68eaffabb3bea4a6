//! SSTable iterator: reads one section in key order, forward or backward, and skips irrelevant blocks.
//!
//! A step does no I/O. If data is missing from memory, the step reports it. The cursor then loads the data and retries the step.
//!
//! - `seek`: finds the next block in the index.
//! - `position`: the position within a block.
//! - `window`: the unread rows of a columnar block that a scan selects.
//! - `single_row`: reads one row.
//! - `merge_free`: reads rows in bulk.
//! - `index_prefetch`, `readahead`: load index partitions and blocks before they are needed.

mod index_prefetch;
mod merge_free;
mod position;
mod readahead;
mod seek;
mod single_row;
mod window;

use super::Section;
use super::block::Block;
use super::block::column::ColumnPage;
use super::block::items::{CellSelection, read_cells, read_deletes};
use super::block::{Scratch, read_row};
use super::filter::FilterPartition;
use super::index::{IndexEntry, PARTITION_ENTRIES};
use super::meta::Meta;
use super::reader::{Need, PinnedReads, Reader, Selection, Step, Stop, WantedKeys};
use crate::raw::{RawRow, Scan, single_key};
use common::Result;
use common::key::KeyRange;
use futures::FutureExt;
pub(crate) use index_prefetch::{Partitions, ScanStart};
use position::{Columnar, Keyed, Position};
use readahead::Pending;
pub(crate) use readahead::Prefetch;
use std::collections::{HashMap, VecDeque};
use std::ops::Deref;
use std::sync::Arc;
pub(crate) use window::Window;

/// Cells that room is made for beforehand at most.
const MAX_HINT: usize = 256;

/// Whether a block may be left out, by its index entry and the first key of the block behind it, where that is at hand:
/// asked of columnar blocks only.
pub(crate) type Skip = Arc<dyn Fn(&IndexEntry, Option<&[u8]>) -> bool + Send + Sync>;

/// An iterator over one section of an SSTable.
pub(crate) struct BlockCursor<R> {
    reader: R,
    section: Section,
    scan: Arc<Scan>,
    skip: Option<Skip>,
    meta: Option<Arc<Meta>>,
    /// Which columns of the dictionary are wanted.
    listed: Vec<bool>,
    /// Which range of the scan is read.
    range: usize,
    state: State,
    position: Option<Position>,
    /// A row whose pieces are gathered.
    partial: Option<RawRow>,
    /// Index partitions used last, the newest first: a step uses at most as many as it keeps.
    partitions: VecDeque<(usize, Arc<Vec<IndexEntry>>)>,
    /// The filter partition read last.
    filter: Vec<(usize, Arc<FilterPartition>)>,
    /// The block used last: the next range may begin in it.
    last: Option<(usize, Block)>,
    /// The result of the row read that the last step has asked for.
    selected: Option<Block>,
    /// Blocks read ahead, in the scan's order: number and block.
    ahead: VecDeque<(usize, Block)>,
    /// Wide pages read ahead, by offset.
    pages: HashMap<u64, Arc<ColumnPage>>,
    /// Whether pages of further blocks are read too.
    pages_ahead: bool,
    /// Bytes to read ahead at the next miss.
    ahead_bytes: u64,
    /// How blocks are read beside the scan, if they are.
    prefetch: Option<Prefetch>,
    /// What is on its way, in the scan's order.
    pending: VecDeque<Pending>,
    scratch: Scratch,
    /// Cells of the last row: the next is likely to have as many.
    last_cells: usize,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// At the start of a range.
    Enter,
    /// Looking for a block that cannot be skipped, from this one on.
    Seek {
        number: usize,
        fresh: bool,
    },
    /// At a block. `fresh`: the first of its range.
    Open {
        number: usize,
        fresh: bool,
    },
    /// In a block.
    Read,
    /// Behind a row that may go on after this block.
    Continue(usize),
    /// Behind this block.
    Next(usize),
    Done,
}

impl<R> std::fmt::Debug for BlockCursor<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "BlockCursor({:?}, {:?})", self.section, self.state)
    }
}

impl<R: Deref<Target = Reader>> BlockCursor<R> {
    pub(crate) fn new(reader: R, section: Section, scan: Arc<Scan>) -> Self {
        Self {
            reader,
            section,
            scan,
            skip: None,
            meta: None,
            listed: Vec::new(),
            range: 0,
            state: State::Enter,
            position: None,
            partial: None,
            partitions: VecDeque::new(),
            filter: Vec::new(),
            last: None,
            selected: None,
            ahead: VecDeque::new(),
            pages: HashMap::new(),
            pages_ahead: false,
            ahead_bytes: 0,
            prefetch: None,
            pending: VecDeque::new(),
            scratch: Scratch::for_scan(),
            last_cells: 0,
        }
    }

    /// The seq that it reads at.
    pub(crate) fn at(&self) -> common::ids::Seq {
        self.scan.at
    }

    /// Leaves out columnar blocks of which `skip` says so. Whoever asks for it answers for what other sources have in
    /// their keys.
    pub(crate) fn set_skip(&mut self, skip: Skip) {
        self.skip = Some(skip);
    }

    /// The next row with something wanted.
    ///
    /// # Errors
    /// `Corrupt` naming object and offset, `NotFound`, `Unavailable`.
    pub(crate) async fn next(&mut self) -> Result<Option<RawRow>> {
        loop {
            match self.advance() {
                Ok(row) => return Ok(row),
                Err(Stop::Failed(e)) => return Err(e),
                Err(Stop::Need(need)) => self.fetch(need).await?,
            }
        }
    }

    fn advance(&mut self) -> Step<Option<RawRow>> {
        loop {
            match self.turn()? {
                StepOutcome::Row(row) => return Ok(Some(row)),
                StepOutcome::On => {}
                StepOutcome::Done => return Ok(None),
            }
        }
    }

    fn turn(&mut self) -> Step<StepOutcome> {
        match self.state {
            State::Enter => self.enter()?,
            State::Seek { number, fresh } => self.seek(number, fresh)?,
            State::Open { number, fresh } => self.open(number, fresh)?,
            State::Read => return self.read(),
            State::Continue(number) => return self.go_on(number),
            State::Next(number) => self.leave(number),
            State::Done => return Ok(StepOutcome::Done),
        }
        Ok(StepOutcome::On)
    }

    fn meta(&mut self) -> Step<Arc<Meta>> {
        if let Some(meta) = &self.meta {
            return Ok(meta.clone());
        }
        let meta = self.reader.meta_now()?;
        self.hold_meta(meta.clone());
        Ok(meta)
    }

    fn hold_meta(&mut self, meta: Arc<Meta>) {
        self.listed = CellSelection::list(&self.scan, &meta.dictionary);
        self.meta = Some(meta);
    }

    fn current_range(&self) -> Option<&KeyRange> {
        self.scan.range(self.range)
    }

    fn next_range(&mut self) {
        self.range += 1;
        self.state = State::Enter;
    }

    fn open(&mut self, number: usize, fresh: bool) -> Step<()> {
        let block = self.block(number)?;
        let Some(range) = self.scan.range(self.range) else { return Ok(()) };
        let all = KeyRange::ALL;
        let range = if !fresh && self.is_within(number, range) { &all } else { range };
        self.position = Some(match block {
            Block::Columnar(block) => Position::Columnar(Columnar::new(number, block, range, self.scan.reverse, self.position.take())),
            Block::Keyed(block) => {
                let keyed = Keyed::new(number, block, range, fresh, self.scan.reverse);
                Position::Keyed(keyed.map_err(|d| self.damaged(number, d))?)
            }
        });
        self.state = State::Read;
        Ok(())
    }

    fn read(&mut self) -> Step<StepOutcome> {
        match &self.position {
            Some(Position::Columnar(_)) => self.read_columnar(),
            Some(Position::Keyed(_)) => self.read_keyed(),
            None => Ok(StepOutcome::Done),
        }
    }

    fn read_columnar(&mut self) -> Step<StepOutcome> {
        let meta = self.meta()?;
        let reverse = self.scan.reverse;
        let Some(Position::Columnar(at)) = &mut self.position else { return Ok(StepOutcome::Done) };
        at.skip_unchanged(self.scan.above, reverse)?;
        let Some(row) = at.peek(reverse) else {
            if at.ends {
                self.resume()
            } else {
                self.state = State::Next(at.number)
            }
            return Ok(StepOutcome::On);
        };
        let wanted = CellSelection::listed(&self.scan, &self.listed);
        let needed = at.wide_needed(row, &meta.dictionary, &wanted, &mut self.pages, &self.reader, reverse);
        if !needed.is_empty() {
            return Err(Stop::Need(Need::Wide(at.block.clone(), needed)));
        }
        at.take(reverse);
        let mut cells = Vec::with_capacity(self.last_cells);
        read_row((&at.block, row), &meta.dictionary, &wanted, &at.wide, &mut self.scratch, &mut cells)?;
        self.last_cells = cells.len().min(MAX_HINT);
        if cells.is_empty() {
            return Ok(StepOutcome::On);
        }
        // The block would put all of its keys together.
        let asked = self.scan.range(self.range).filter(|range| single_key(range).is_some());
        let key = asked.map_or_else(|| at.block.key_bytes(row), |range| range.start.clone());
        Ok(StepOutcome::Row(RawRow { key, cells, ..RawRow::default() }))
    }

    fn read_keyed(&mut self) -> Step<StepOutcome> {
        let meta = self.meta()?;
        let Some(Position::Keyed(at)) = &mut self.position else { return Ok(StepOutcome::Done) };
        let number = at.number;
        let entry = at.next();
        let Some(entry) = entry.map_err(|d| self.damaged(number, d))? else {
            self.state = State::Next(number);
            return Ok(StepOutcome::On);
        };
        let Some(entry) = self.align(entry).map_err(|d| self.damaged(number, d))? else { return Ok(StepOutcome::On) };
        let Some(Position::Keyed(at)) = &self.position else { return Ok(StepOutcome::Done) };
        let exhausted = at.is_done();
        let mut piece = RawRow { key: entry.key, ..RawRow::default() };
        let wanted = CellSelection::listed(&self.scan, &self.listed);
        let read = match self.section {
            Section::Cells => read_cells(&at.block, entry.body, &meta.dictionary, &wanted, &mut piece.cells),
            Section::Deletes => read_deletes(&at.block, entry.body, self.scan.at, &mut piece.deletes),
        };
        read.map_err(|d| self.damaged(number, d))?;
        self.gather(piece);
        if exhausted {
            self.state = State::Continue(number);
            return Ok(StepOutcome::On);
        }
        Ok(self.give())
    }

    /// Joins a piece to the row that it goes on.
    fn gather(&mut self, mut piece: RawRow) {
        match &mut self.partial {
            Some(row) if row.key == piece.key => {
                if self.scan.reverse {
                    std::mem::swap(&mut row.cells, &mut piece.cells);
                    std::mem::swap(&mut row.deletes, &mut piece.deletes);
                }
                row.cells.append(&mut piece.cells);
                row.deletes.append(&mut piece.deletes);
            }
            partial => *partial = Some(piece),
        }
    }

    fn give(&mut self) -> StepOutcome {
        match self.partial.take() {
            Some(row) if !row.is_empty() => StepOutcome::Row(row),
            _ => StepOutcome::On,
        }
    }

    fn damaged(&self, number: usize, d: crate::codec::Damaged) -> common::Error {
        let (n, at) = (number / PARTITION_ENTRIES, number % PARTITION_ENTRIES);
        let partition = self.partitions.iter().find(|(held, _)| *held == n);
        let offset = partition.and_then(|(_, p)| p.get(at)).map_or(0, |e| e.offset);
        self.reader.damaged(offset, d.0)
    }

    async fn fetch(&mut self, need: Need) -> Result<()> {
        if let Need::Block(number, _) = need {
            return self.fetch_blocks(number).await;
        }
        if let Need::Wide(block, needed) = need {
            return self.fetch_pages(&block, &needed).await;
        }
        if let Need::Rows(entry) = need {
            return self.fetch_rows(&entry).await;
        }
        self.fetch_index(need).await
    }

    /// Reads the rows of the current range from one block.
    async fn fetch_rows(&mut self, entry: &IndexEntry) -> Result<()> {
        let (Some(meta), Some(range)) = (self.meta.as_deref(), self.scan.range(self.range)) else {
            return Err(common::Error::internal("rows were asked for outside a range"));
        };
        let reader: &Reader = &self.reader;
        let selection = Selection { meta, scan: &self.scan, entry, keys: WantedKeys::Range(range) };
        let block = reader.select(selection).boxed().await?;
        self.selected = Some(block);
        Ok(())
    }

    /// Reads what lies at the SSTable's end, or a partition of its index or filter.
    async fn fetch_index(&mut self, need: Need) -> Result<()> {
        let mut held = PinnedReads::default();
        self.reader.fetch(need, self.scan.fill_cache, &mut held).await?;
        if let Some(meta) = held.meta {
            self.hold_meta(meta);
        }
        if let Some((_, n, partition)) = held.partitions.pop() {
            self.hold(n, partition);
        }
        if let Some((n, filter)) = held.filters.pop() {
            self.filter = vec![(n, filter)];
        }
        Ok(())
    }
}

/// The result of one step.
enum StepOutcome {
    Row(RawRow),
    /// Nothing yet.
    On,
    Done,
}
