//! File iterator: finds the blocks of a selection in the label index, and steps through their matching chunks.
//!
//! A step does no I/O. It reports that it needs blocks, so that the merge can read ahead in all files at once.

use super::{File, key_bounds};
use bytes::Bytes;
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use series_model::key::name_prefix;
use series_model::{InclusiveTimeRange, Matcher, NAME_LABEL};
use series_store::{Block, PageId, Selection, Versions};
use std::collections::VecDeque;

/// The blocks of a file's first read. Each later read doubles that, so a short scan reads little in vain.
const FIRST_READ_BLOCKS: usize = 4;
/// The same on a remote store, where a round trip costs more than the bytes.
const FIRST_REMOTE_READ_BLOCKS: usize = 32;

/// The result of a step.
pub(super) enum Step {
    Chunk,
    NeedsBlocks,
    End,
}

/// An iterator over the chunks of one file. A chunk has the versions of one series in a time range.
pub(super) struct FileCursor<R> {
    file: R,
    selection: Selection,
    cap: Seq,
    reverse: bool,
    /// The numbers of the blocks that are not read yet, in scan order. `None` before the index is read.
    unread: Option<VecDeque<u32>>,
    /// Blocks that were read ahead, in scan order.
    ahead: VecDeque<Bytes>,
    read_blocks: usize,
    block: Option<Block>,
    /// The selected chunks of `block` after the current one.
    entries: std::vec::IntoIter<u32>,
    entry: u32,
    pub(super) name: String,
    pub(super) labels: String,
    /// The first and last time of the current chunk.
    pub(super) times: InclusiveTimeRange,
}

impl<R: File> FileCursor<R> {
    /// `None` if the manifest entry shows that the file has nothing of the selection, whose keys are `range`.
    /// Versions above `cap` are left out.
    pub(super) fn new(file: &R, selection: &Selection, (range, cap): (&KeyRange, Seq), reverse: bool) -> Option<Self> {
        let entry = file.entry();
        let times = entry.event_times.map_or(InclusiveTimeRange::ALL, |(min, max)| InclusiveTimeRange::new(min.0, max.0));
        if !times.overlaps(selection.times) || entry.seqs.1.0 < selection.min_seq {
            return None;
        }
        let (first, last) = entry.keys.as_ref()?;
        let range =
            range.intersect(&entry.range).filter(|range| range.start <= *last && range.end.as_ref().is_none_or(|end| first < end))?;
        // A bound that excludes nothing would still be compared with every series.
        let named = named_keys(selection);
        let start = if range.start <= *first || range.start <= named.start { Bytes::new() } else { range.start };
        let end = range.end.filter(|end| end <= last && named.end.is_none_or(|named| *end < named));
        let keys = key_bounds(&KeyRange { start, end });
        // The pages of a staged SSTable have a placeholder for the seq that its entry gives them.
        let min_seq = if entry.given.is_some() { 0 } else { selection.min_seq };
        Some(Self {
            file: file.clone(),
            cap,
            selection: Selection { keys, matchers: selection.matchers.clone(), min_seq, ..*selection },
            reverse,
            unread: None,
            ahead: VecDeque::new(),
            read_blocks: if file.is_remote() { FIRST_REMOTE_READ_BLOCKS } else { FIRST_READ_BLOCKS },
            block: None,
            entries: Vec::new().into_iter(),
            entry: 0,
            name: String::new(),
            labels: String::new(),
            times: InclusiveTimeRange::EMPTY,
        })
    }

    /// Whether it has used up half of its last read, and has more to read.
    pub(super) fn wants_blocks(&self) -> bool {
        self.ahead.len() <= self.read_blocks / 4 && self.unread.as_ref().is_none_or(|unread| !unread.is_empty())
    }

    /// Reads at most `max_blocks` more blocks.
    pub(super) async fn read_ahead(&mut self, max_blocks: usize, fill_cache: bool) -> Result<()> {
        if self.unread.is_none() {
            self.unread = Some(self.candidates(fill_cache).await?);
        }
        let (unread, count) = (self.unread.get_or_insert_default(), self.read_blocks.min(max_blocks));
        let ids = in_order(unread.drain(..count.min(unread.len())).map(PageId::Block).collect(), self.reverse);
        self.ahead.extend(in_order(self.file.series_pages(&ids, fill_cache).await?, self.reverse));
        self.read_blocks = count * 2;
        Ok(())
    }

    async fn candidates(&self, fill_cache: bool) -> Result<VecDeque<u32>> {
        let directory = self.file.directory().await?;
        let mut numbers = directory.posting_pages(&self.selection);
        numbers.sort_unstable();
        let ids: Vec<_> = numbers.iter().copied().map(PageId::Postings).collect();
        let pages = self.file.series_pages(&ids, fill_cache).await?;
        let postings: Vec<_> = numbers.into_iter().zip(pages.iter().map(Bytes::as_ref)).collect();
        let blocks = directory.select(&self.selection, &postings).map_err(|e| self.file.damaged_page(&e))?;
        Ok(in_order(blocks, self.reverse).into())
    }

    /// Moves to the next chunk.
    pub(super) fn advance(&mut self) -> Result<Step> {
        self.step().map_err(|e| self.file.damaged_page(&e))
    }

    fn step(&mut self) -> series_model::Result<Step> {
        loop {
            if let (Some(block), Some(entry)) = (&self.block, self.entries.next()) {
                block.series(entry, &mut self.name, &mut self.labels)?;
                (self.entry, self.times) = (entry, block.times(entry));
                return Ok(Step::Chunk);
            }
            self.block = self.ahead.pop_front().map(Block::decode).transpose()?;
            let Some(block) = &self.block else { return Ok(if self.wants_blocks() { Step::NeedsBlocks } else { Step::End }) };
            self.entries = in_order(block.select(&self.selection)?, self.reverse).into_iter();
        }
    }

    /// Appends the selected versions of the current chunk.
    pub(super) fn read(&self, out: &mut Versions) -> Result<()> {
        let Some(block) = &self.block else { return Ok(()) };
        let times = self.selection.times_of(&self.name, &self.labels);
        let read_into = |out: &mut Versions| -> Result<()> {
            let start = out.len();
            block.read(self.entry, times, out).map_err(|e| self.file.damaged_page(&e))?;
            if let Some(seq) = self.file.entry().given {
                out.seqs[start..].fill(seq.0);
            }
            Ok(())
        };
        if self.cap == Seq::MAX {
            return read_into(out);
        }
        let mut versions = Versions::default();
        read_into(&mut versions)?;
        versions.retain(|_, seq| seq <= self.cap.0);
        out.extend_from(&versions, 0..versions.len());
        Ok(())
    }
}

/// The keys of the only metric that the matchers allow, or else all keys.
fn named_keys(selection: &Selection) -> KeyRange {
    match selection.matchers.iter().filter(|matcher| matcher.name() == NAME_LABEL).find_map(Matcher::literals) {
        Some([name]) => KeyRange::prefix(&name_prefix(name)),
        _ => KeyRange::ALL,
    }
}

fn in_order<T>(mut items: Vec<T>, reverse: bool) -> Vec<T> {
    if reverse {
        items.reverse();
    }
    items
}
