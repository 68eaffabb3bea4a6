//! Which block comes next: by the index, over blocks that cannot matter.

use super::{BlockCursor, Position, State, StepOutcome};
use crate::raw::{Scan, single_key};
use crate::sstable::Section;
use crate::sstable::block::Block;
use crate::sstable::block::keyed::Entry;
use crate::sstable::cache_admission::CacheMode;
use crate::sstable::filter::{IndexProbe, KeyHash};
use crate::sstable::index::{BlockKind, Bounds, ColumnSpan, IndexEntry, PARTITION_ENTRIES};
use crate::sstable::meta::Meta;
use crate::sstable::reader::{Need, Reader, Selection, Step, Stop};
use common::key::KeyRange;
use common::row::Columns;
use std::ops::Deref;
use std::sync::Arc;

/// Maximum index partitions that a cursor holds.
const MAX_HELD_PARTITIONS: usize = 8;

/// An entry in its partition.
pub(in crate::sstable) struct EntryRef {
    partition: Arc<Vec<IndexEntry>>,
    at: usize,
}

impl Deref for EntryRef {
    type Target = IndexEntry;

    fn deref(&self) -> &IndexEntry {
        &self.partition[self.at]
    }
}

impl EntryRef {
    /// The first key of the block behind; `None` if another partition has it.
    fn next_key(&self) -> Option<&[u8]> {
        self.partition.get(self.at + 1).map(|next| next.first_key.as_ref())
    }
}

impl<R: Deref<Target = Reader>> BlockCursor<R> {
    /// Opens the next range that may hold something.
    pub(super) fn enter(&mut self) -> Step<()> {
        let (meta, scan) = (self.meta()?, self.scan.clone());
        while let Some(range) = scan.range(self.range) {
            if self.may_hold(&meta, range)?
                && let Some(number) = self.first_block(&meta, range)?
            {
                self.state = State::Seek { number, fresh: true };
                return Ok(());
            }
            self.range += 1;
        }
        self.state = State::Done;
        Ok(())
    }

    /// After a range that ends in a columnar block: goes on in that block if it has rows of a later range, and else through the index.
    pub(super) fn resume(&mut self) {
        self.next_range();
        let (false, Some(Position::Columnar(at))) = (self.scan.reverse, &mut self.position) else { return };
        // The filter answers sooner for a single key.
        while let Some(range) = self.scan.range(self.range).filter(|range| single_key(range).is_none())
            && at.move_to(range)
        {
            if !at.rows.is_empty() {
                self.state = State::Read;
                return;
            }
            self.range += 1;
        }
    }

    /// `entry` or a near one, with the cursor at its range. `None` if the next range must be entered through the index.
    ///
    /// Tombstones have no filter, so a read of many keys merges them with its ranges instead of seeking each key.
    pub(super) fn align(&mut self, mut entry: Entry) -> crate::codec::Result<Option<Entry>> {
        if self.current_range().is_some_and(|range| range.contains(&entry.key)) {
            return Ok(Some(entry));
        }
        self.next_range();
        let (Section::Deletes, false, Some(Position::Keyed(at))) = (self.section, self.scan.reverse, &mut self.position) else {
            return Ok(None);
        };
        while let Some(range) = self.scan.range(self.range) {
            if range.end.as_ref().is_some_and(|end| *end <= entry.key) {
                self.range += 1;
            } else if range.start <= entry.key {
                self.state = State::Read;
                return Ok(Some(entry));
            } else {
                let Some(next) = at.walk_to(&range.start)? else { break };
                entry = next;
            }
        }
        Ok(None)
    }

    /// What the filter says of a range of one key or of keys with one prefix.
    fn may_hold(&mut self, meta: &Meta, range: &KeyRange) -> Step<bool> {
        let (probe, hash) = match (self.section, single_key(range), &self.scan.prefix) {
            (Section::Cells, Some(key), _) => (meta.filter.row(key), KeyHash::of_row(key)),
            (Section::Cells, None, Some(prefix)) => (meta.filter.prefix(prefix), KeyHash::of_prefix(prefix)),
            _ => return Ok(true),
        };
        if let IndexProbe::Partition(n) = probe
            && self.scan.ranges.len() > 1
            && self.filter.iter().all(|(held, _)| *held != n)
        {
            self.filter = vec![(n, self.reader.filter_now(meta, n)?)];
        }
        self.reader.ask(meta, probe, hash, &self.filter)
    }

    pub(super) fn entry(&mut self, meta: &Meta, number: usize) -> Step<EntryRef> {
        let (n, at) = (number / PARTITION_ENTRIES, number % PARTITION_ENTRIES);
        let held = self.partitions.iter().find(|(held, _)| *held == n).map(|(_, partition)| partition.clone());
        let partition = match held {
            Some(partition) => partition,
            None => {
                let partition = self.reader.partition_now(meta, self.section, n)?;
                self.hold(n, partition.clone());
                partition
            }
        };
        if at >= partition.len() {
            return Err(common::Error::internal("an index entry that is not there").into());
        }
        Ok(EntryRef { partition, at })
    }

    pub(super) fn hold(&mut self, n: usize, partition: Arc<Vec<IndexEntry>>) {
        self.partitions.truncate(MAX_HELD_PARTITIONS - 1);
        self.partitions.push_front((n, partition));
    }

    /// The number of blocks with a first key of which `below` is true: it is so up to some key.
    fn partition_point(&mut self, meta: &Meta, below: impl Fn(&[u8]) -> bool) -> Step<usize> {
        let top = meta.top(self.section);
        let Some(n) = top.partition_point(|p| below(&p.first_key)).checked_sub(1) else { return Ok(0) };
        let partition = self.entry(meta, n * PARTITION_ENTRIES)?.partition;
        Ok(n * PARTITION_ENTRIES + partition.partition_point(|e| below(&e.first_key)))
    }

    /// The block in which reading `range` begins; `None` if nothing can lie inside.
    fn first_block(&mut self, meta: &Meta, range: &KeyRange) -> Step<Option<usize>> {
        let blocks = meta.blocks(self.section);
        let first = if self.scan.reverse {
            let below = self.partition_point(meta, |key| range.end.as_ref().is_none_or(|end| key < end.as_ref()))?;
            match below.checked_sub(1) {
                Some(first) => first,
                None => return Ok(None),
            }
        } else {
            let at = self.partition_point(meta, |key| key < range.start.as_ref())?;
            // A row at the start may have begun in the block before the first that starts with it.
            let begins_here = at < blocks && {
                let entry = self.entry(meta, at)?;
                entry.first_key == range.start && !entry.continues
            };
            if begins_here { at } else { at.saturating_sub(1) }
        };
        Ok(Some(first))
    }

    /// Opens the block, or steps over it.
    pub(super) fn seek(&mut self, number: usize, fresh: bool) -> Step<()> {
        let meta = self.meta()?;
        let Some(range) = self.current_range().cloned() else {
            self.state = State::Done;
            return Ok(());
        };
        if number >= meta.blocks(self.section) {
            self.next_range();
            return Ok(());
        }
        let reverse = self.scan.reverse;
        let of_partition = &meta.top(self.section)[number / PARTITION_ENTRIES];
        let next = if prunes(&self.scan, self.section, &of_partition.bounds) {
            let begin = number - number % PARTITION_ENTRIES;
            if reverse { begin.checked_sub(1) } else { Some(begin + PARTITION_ENTRIES) }
        } else {
            if self.past(&meta, number, &range)? {
                self.next_range();
                return Ok(());
            }
            let entry = self.entry(&meta, number)?;
            if !self.skips(&entry, entry.next_key()) {
                self.state = State::Open { number, fresh };
                return Ok(());
            }
            if reverse { number.checked_sub(1) } else { Some(number + 1) }
        };
        match next {
            Some(number) => self.state = State::Seek { number, fresh },
            None => self.next_range(),
        }
        Ok(())
    }

    /// Whether the index at hand proves that all rows of a block are in `range`. Its keys then need not be searched.
    pub(super) fn is_within(&self, number: usize, range: &KeyRange) -> bool {
        let held = self.partitions.iter().find(|(held, _)| *held == number / PARTITION_ENTRIES);
        let Some([entry, next, ..]) = held.and_then(|(_, partition)| partition.get(number % PARTITION_ENTRIES..)) else { return false };
        entry.first_key >= range.start && range.end.as_ref().is_none_or(|end| next.first_key < *end)
    }

    /// Whether a block, and all behind it, lies outside the range.
    fn past(&mut self, meta: &Meta, number: usize, range: &KeyRange) -> Step<bool> {
        if !self.scan.reverse {
            let Some(end) = &range.end else { return Ok(false) };
            return Ok(self.entry(meta, number)?.first_key >= *end);
        }
        // The last key of a block is at most the first key of the next.
        let next = number + 1;
        if next >= meta.blocks(self.section) {
            return Ok(false);
        }
        let first_key = match next % PARTITION_ENTRIES {
            0 => meta.top(self.section)[next / PARTITION_ENTRIES].first_key.clone(),
            _ => self.entry(meta, next)?.first_key.clone(),
        };
        Ok(first_key < range.start)
    }

    pub(super) fn skips(&self, entry: &IndexEntry, next_key: Option<&[u8]>) -> bool {
        if prunes(&self.scan, self.section, &entry.bounds) {
            return true;
        }
        let by_columns = !self.scan.others && entry.columns.as_ref().is_some_and(|span| !meets(&self.scan.columns, span));
        by_columns || (entry.kind == BlockKind::Columnar && self.skip.as_ref().is_some_and(|skip| skip(entry, next_key)))
    }

    /// After a block: the next one, or the next range.
    pub(super) fn leave(&mut self, number: usize) {
        let next = if self.scan.reverse { number.checked_sub(1) } else { Some(number + 1) };
        match next {
            Some(number) => self.state = State::Seek { number, fresh: false },
            None => self.next_range(),
        }
    }

    /// After the last entry of a block: its row may go on in the next.
    pub(super) fn go_on(&mut self, number: usize) -> Step<StepOutcome> {
        let meta = self.meta()?;
        let begins = if self.scan.reverse { number } else { number + 1 };
        let goes_on = begins < meta.blocks(self.section) && {
            let entry = self.entry(&meta, begins)?;
            entry.continues && self.partial.as_ref().is_some_and(|row| row.key == entry.first_key)
        };
        let next = if self.scan.reverse { begins.checked_sub(1) } else { Some(begins) };
        let Some(next) = next.filter(|_| goes_on) else {
            self.state = State::Next(number);
            return Ok(self.give());
        };
        let entry = self.entry(&meta, next)?;
        // A piece that cannot matter: but the row may go on behind it.
        self.state = if self.skips(&entry, entry.next_key()) { State::Continue(next) } else { State::Open { number: next, fresh: false } };
        Ok(StepOutcome::On)
    }

    /// A block, or an excerpt of it that has the rows of the current range.
    pub(super) fn block(&mut self, number: usize) -> Step<Block> {
        if let Some(block) = self.selected.take() {
            return Ok(block);
        }
        if let Some((last, block)) = &self.last
            && *last == number
        {
            return Ok(block.clone());
        }
        let reverse = self.scan.reverse;
        while self.ahead.front().is_some_and(|(n, _)| if reverse { *n > number } else { *n < number }) {
            self.ahead.pop_front();
        }
        let block = match self.ahead.front() {
            Some((n, block)) if *n == number => block.clone(),
            _ => {
                let meta = self.meta()?;
                let entry = self.entry(&meta, number)?;
                // The cache may have it already; but what follows it is read on from there.
                if self.pending.iter().any(|pending| pending.reads(number)) {
                    return Err(Stop::Need(Need::Block(number, Box::new(entry.clone()))));
                }
                if let Some(selection) = self.selection(&meta, number, &entry) {
                    return self.reader.select_now(selection).ok_or_else(|| Stop::Need(Need::Rows(Box::new(entry.clone()))));
                }
                let keep = || self.prefetch.as_ref().map_or(CacheMode::Decoded, |prefetch| prefetch.room.take(entry.length));
                self.reader.block_kept(&entry, keep).ok_or_else(|| Stop::Need(Need::Block(number, Box::new(entry.clone()))))?
            }
        };
        if self.ahead.front().is_some_and(|(n, _)| *n == number) {
            self.ahead.pop_front();
        }
        self.last = Some((number, block.clone()));
        Ok(block)
    }

    /// The row read of a block, if the current range is one.
    fn selection<'a>(&'a self, meta: &'a Meta, number: usize, entry: &'a EntryRef) -> Option<Selection<'a>> {
        let next_partition = meta.top(self.section).get(number / PARTITION_ENTRIES + 1);
        let next = entry.next_key().or(next_partition.map(|partition| &partition.first_key[..]));
        Selection::of_range((meta, &*self.scan, self.current_range()?), entry, next)
    }
}

pub(super) fn prunes(scan: &Scan, section: Section, bounds: &Bounds) -> bool {
    let by_seq = bounds.seqs.0 > scan.at || bounds.seqs.1 <= scan.above;
    by_seq || (section == Section::Cells && (bounds.timestamps.1 < scan.oldest || bounds.timestamps.0 > scan.newest))
}

/// Whether a wanted column lies in the span.
fn meets(columns: &Columns, span: &ColumnSpan) -> bool {
    let (first, last) = ((span.first.0, &span.first.1), (span.last.0, &span.last.1));
    match columns {
        Columns::All => true,
        Columns::Some(list) => list.iter().any(|(family, qualifier)| match qualifier {
            Some(qualifier) => first <= (*family, qualifier) && (*family, qualifier) <= last,
            None => first.0 <= *family && *family <= last.0,
        }),
        Columns::Ranges(list) => list.iter().any(|r| {
            let ends_before = r.family < first.0 || (r.family == first.0 && r.end.as_ref().is_some_and(|end| *end <= span.first.1));
            !ends_before && (r.family, &r.start) <= last
        }),
    }
}
