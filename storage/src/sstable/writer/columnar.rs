//! A columnar block out of some rows of a stripe.

use crate::format::{CellKind, SstableVersion};
use crate::sstable::block::cells::PageCoding;
use crate::sstable::block::columnar::ColumnInfo;
use crate::sstable::block::overflow::{self, Overflow, OverflowCell, OverflowColumn};
use crate::sstable::block::{Header, HeaderColumn, HeaderOverflow, HeaderPages, KeyCoding, WideRun};
use crate::sstable::encode::encode_ints_as;
use crate::sstable::index::wide_pages::{self, IndexedColumn, IndexedPage};
use crate::sstable::index::{BlockKind, Bounds, ColumnBounds, IndexEntry};
use crate::sstable::layout::Layout;
use crate::sstable::page::PageHead;
use crate::sstable::properties::Dictionary;
use crate::sstable::statistics::BlockBounds;
use crate::sstable::stripe::{Plan, Spill, Stripe};
use bytes::Bytes;
use common::ids::FamilyId;
use std::cmp::Reverse;
use std::ops::Range;

/// A column that is present in fewer than 1/n of a block's rows goes to the overflow.
const SPARSE_COLUMN_DIVISOR: usize = 8;
/// The same for a declared column. Every scan examines the overflow, but reads a page only if it needs that column.
const SPARSE_DECLARED_DIVISOR: usize = 64;
/// From version 5 on, a declared column always has a page if its stripe has at most so many columns.
const MAX_PAGED_COLUMNS: usize = 128;

/// The rows of a stripe that become one columnar block.
#[derive(Debug)]
pub(super) struct BlockInput<'a> {
    pub(super) stripe: &'a Stripe,
    pub(super) plan: &'a Plan,
    pub(super) dictionary: &'a Dictionary,
    pub(super) layout: &'a Layout,
    pub(super) rows: Range<usize>,
    pub(super) first_ordinal: u64,
    /// The pages of each wide column for these rows, by column; empty for others.
    pub(super) wide: &'a [Vec<WideRun>],
    /// Where the block will begin, counted as the offsets in `wide` are.
    pub(super) offset: u64,
}

/// Appends the block to `out`, and returns its index entry.
pub(super) fn encode_block(input: &BlockInput<'_>, out: &mut Vec<u8>) -> IndexEntry {
    let mut writer = BlockWriter { input, pages: Vec::new(), scratch: Vec::new(), columns: Vec::new(), rare: Vec::new() };
    let (key_coding, rows_pages) = writer.rows();
    for column in &input.plan.order {
        writer.column(*column);
    }
    let items = writer.items();
    let overflow = writer.overflow(&items);
    let values = writer.values(&items);
    let BlockWriter { pages, columns, .. } = writer;
    let wide_pages = if input.is_v5() { input.wide_page_index(&columns) } else { Bytes::new() };
    let header = Header { rows: input.rows.len(), first_ordinal: input.first_ordinal, key_coding, rows_pages, columns, overflow };
    let header = header.encode(input.offset);
    out.extend_from_slice(&header);
    out.extend_from_slice(&pages);
    IndexEntry {
        first_key: Bytes::copy_from_slice(input.stripe.key(input.rows.start)),
        kind: BlockKind::Columnar,
        continues: false,
        offset: input.offset,
        length: (header.len() + pages.len()) as u32,
        rows: input.rows.len() as u32,
        first_ordinal: input.first_ordinal,
        bounds: input.bounds(),
        columns: None,
        values: values.into(),
        wide_pages,
    }
}

/// A cell on its way into the overflow.
struct Item<'a> {
    row: u32,
    family: FamilyId,
    qualifier: &'a Bytes,
    column: OverflowColumn,
    timestamp: i64,
    seq: u64,
    kind: CellKind,
    value: Source,
}

#[derive(Clone, Copy)]
enum Source {
    Spilled(u32, u32),
    /// Of a column, by number.
    Entry(usize, usize),
}

impl BlockInput<'_> {
    fn is_v5(&self) -> bool {
        self.layout.version >= SstableVersion::V5
    }

    /// Whether a column with so many cells in the block goes to the overflow.
    fn is_sparse(&self, place: u32, cells: usize) -> bool {
        match self.dictionary.kind(place) {
            Some(_) if self.is_v5() && self.stripe.columns.len() <= MAX_PAGED_COLUMNS => false,
            Some(_) => cells * SPARSE_DECLARED_DIVISOR < self.rows.len(),
            None => cells * SPARSE_COLUMN_DIVISOR < self.rows.len(),
        }
    }

    fn wide_page_index(&self, columns: &[HeaderColumn<'_>]) -> Bytes {
        let mut indexed = Vec::new();
        for HeaderColumn { info, pages, .. } in columns {
            let HeaderPages::Wide(runs) = pages else { continue };
            let Some(first) = runs.first() else { continue };
            let (mut row, mut pages) = (self.rows.start, Vec::with_capacity(runs.len()));
            for run in *runs {
                let keys = (row > self.rows.start).then(|| (self.stripe.key(row - 1), self.stripe.key(row)));
                pages.push(IndexedPage { stored: run.head.stored, keys });
                row += run.rows;
            }
            let is_regular = info.dense && !info.exceptions;
            indexed.push(IndexedColumn { place: info.place, is_regular, distance: self.offset - first.offset, pages });
        }
        wide_pages::encode(self.stripe.key(self.rows.start), &indexed)
    }

    fn spills(&self) -> &[Spill] {
        let at = |row: usize| self.stripe.spills.partition_point(|s| (s.row as usize) < row);
        &self.stripe.spills[at(self.rows.start)..at(self.rows.end)]
    }

    fn bounds(&self) -> Bounds {
        let mut bounds = Bounds::NONE;
        for row in self.rows.clone() {
            bounds.see(self.stripe.timestamps[row], self.stripe.seqs[row]);
        }
        for column in &self.stripe.columns {
            let e = &column.cells.exceptions;
            let at = |row: usize| e.rows.partition_point(|r| (*r as usize) < row);
            (at(self.rows.start)..at(self.rows.end)).for_each(|i| bounds.see(e.timestamps[i], e.seqs[i]));
        }
        self.spills().iter().for_each(|s| bounds.see(s.timestamp, s.seq));
        bounds
    }
}

struct BlockWriter<'a> {
    input: &'a BlockInput<'a>,
    pages: Vec<u8>,
    scratch: Vec<u8>,
    columns: Vec<HeaderColumn<'a>>,
    /// Columns that go to the overflow, with their entries.
    rare: Vec<(usize, Range<usize>)>,
}

impl<'a> BlockWriter<'a> {
    fn page(&mut self) -> PageHead {
        let pack = if self.input.is_v5() { PageHead::pack_for_rows } else { PageHead::pack };
        let head = pack(&self.scratch, &mut self.pages);
        self.scratch.clear();
        head
    }

    fn rows(&mut self) -> (KeyCoding, [PageHead; 3]) {
        let (stripe, rows) = (self.input.stripe, self.input.rows.clone());
        let keys: Vec<&[u8]> = rows.clone().map(|row| stripe.key(row)).collect();
        let coding = KeyCoding::encode(&keys, self.input.layout.cut(&keys).as_deref(), &mut self.scratch);
        let keys = PageHead::pack_for_all(&self.scratch, &mut self.pages);
        self.scratch.clear();
        encode_ints_as(self.input.layout.version, &stripe.timestamps[rows.clone()], &mut self.scratch);
        let timestamps = self.page();
        let seqs: Vec<i64> = stripe.seqs[rows].iter().map(|seq| *seq as i64).collect();
        encode_ints_as(self.input.layout.version, &seqs, &mut self.scratch);
        (coding, [keys, timestamps, self.page()])
    }

    fn column(&mut self, number: usize) {
        let input = self.input;
        let column = &input.stripe.columns[number];
        let entries = column.cells.entries(&input.rows);
        if entries.is_empty() {
            return;
        }
        let dense = entries.len() == input.rows.len();
        let mut info = ColumnInfo { place: column.place, dense, exceptions: false };
        if input.plan.wide[number] {
            let e = &column.cells.exceptions.rows;
            info.exceptions = e.iter().any(|row| input.rows.contains(&(*row as usize)));
            self.columns.push(HeaderColumn { info, expanded: 0, pages: HeaderPages::Wide(&input.wide[number]) });
        } else if input.is_sparse(column.place, entries.len()) {
            self.rare.push((number, entries));
        } else {
            let coding = PageCoding { version: input.layout.version, symbols: input.is_v5().then(|| &input.plan.symbols[number]) };
            let facts = column.cells.encode(&input.rows, entries, coding, &mut self.scratch);
            info.exceptions = facts.exceptions;
            let head = self.page();
            self.columns.push(HeaderColumn { info, expanded: facts.expanded, pages: HeaderPages::Narrow(head) });
        }
    }

    /// The cells of the overflow, in order.
    fn items(&self) -> Vec<Item<'a>> {
        let input = self.input;
        let mut items: Vec<Item<'a>> = input.spills().iter().map(|s| self.spilled(s)).collect();
        for (number, entries) in &self.rare {
            let column = &input.stripe.columns[*number];
            let (family, qualifier) = input.dictionary.name(column.place);
            for entry in entries.clone() {
                let row = column.cells.rows[entry];
                let own = (input.stripe.timestamps[row as usize], input.stripe.seqs[row as usize]);
                let (timestamp, seq) = column.cells.exception(row).unwrap_or(own);
                let (column, value) = (OverflowColumn::Listed(column.place), Source::Entry(*number, entry));
                let row = row - input.rows.start as u32;
                items.push(Item { row, family, qualifier, column, timestamp, seq, kind: CellKind::Value, value });
            }
        }
        if !self.rare.is_empty() {
            items.sort_by_cached_key(|i| (i.row, i.family, i.qualifier, Reverse(i.timestamp), Reverse(i.seq)));
        }
        items
    }

    fn spilled(&self, s: &Spill) -> Item<'a> {
        let input = self.input;
        let (family, qualifier) = match s.column {
            OverflowColumn::Listed(place) => input.dictionary.name(place),
            OverflowColumn::Named(name) => (input.stripe.names[name as usize].0, &input.stripe.names[name as usize].1),
        };
        let row = s.row - input.rows.start as u32;
        let value = Source::Spilled(s.value.0, s.value.1);
        Item { row, family, qualifier, column: s.column, timestamp: s.timestamp, seq: s.seq, kind: s.kind, value }
    }

    fn put(&self, value: Source, out: &mut Vec<u8>) {
        match value {
            Source::Spilled(from, to) => out.extend_from_slice(&self.input.stripe.spilled[from as usize..to as usize]),
            Source::Entry(column, entry) => self.input.stripe.columns[column].cells.values.put(entry, out),
        }
    }

    fn overflow(&mut self, items: &[Item<'_>]) -> Option<HeaderOverflow> {
        if items.is_empty() {
            return None;
        }
        let (mut out, mut data) = (Overflow::default(), Vec::new());
        for item in items {
            if out.rows.last() != Some(&item.row) {
                out.rows.push(item.row);
                out.ends.push(out.cells.len() as u32);
            }
            let column = match item.column {
                OverflowColumn::Listed(_) => item.column,
                OverflowColumn::Named(_) => OverflowColumn::Named(name_of(&mut out.names, item)),
            };
            let from = data.len() as u32;
            self.put(item.value, &mut data);
            let value = (from, data.len() as u32);
            let (stripe, row) = (self.input.stripe, self.input.rows.start + item.row as usize);
            let after_row = (item.timestamp.wrapping_sub(stripe.timestamps[row]), item.seq.wrapping_sub(stripe.seqs[row]));
            out.cells.push(OverflowCell { column, after_row, kind: item.kind, value });
            if let Some(end) = out.ends.last_mut() {
                *end = out.cells.len() as u32;
            }
        }
        let coding = overflow::encode(self.input.layout.version, &out, &data, &mut self.scratch);
        let sparse = self.input.is_v5() && self.input.spills().is_empty();
        Some(HeaderOverflow { head: self.page(), coding, cells: items.len(), sparse })
    }

    fn values(&self, items: &[Item<'_>]) -> Vec<ColumnBounds> {
        let input = self.input;
        let mut bounds = BlockBounds::default();
        for column in &self.columns {
            let place = column.info.place;
            if let (Some(kind), Some(at)) = (input.dictionary.kind(place), input.stripe.column(place)) {
                let cells = &input.stripe.columns[at].cells;
                bounds.see_page(place, kind, &cells.values, cells.entries(&input.rows));
            }
        }
        let (mut before, mut scratch) = (None, Vec::new());
        for item in items {
            let OverflowColumn::Listed(place) = item.column else { continue };
            let Some(kind) = input.dictionary.kind(place) else { continue };
            let here = (item.row, place);
            let new = before != Some(here) && !self.in_page(place, item.row);
            before = Some(here);
            scratch.clear();
            self.put(item.value, &mut scratch);
            // What is to be combined with other cells may become any value.
            let value = (item.kind == CellKind::Value).then_some(scratch.as_slice());
            bounds.see_cell(place, kind, value, new);
        }
        bounds.finish(input.rows.len())
    }

    fn in_page(&self, place: u32, row: u32) -> bool {
        let of_page = self.columns.iter().any(|c| c.info.place == place);
        let row = row + self.input.rows.start as u32;
        let cells = self.input.stripe.column(place).map(|at| &self.input.stripe.columns[at].cells);
        of_page && cells.is_some_and(|cells| cells.rows.binary_search(&row).is_ok())
    }
}

fn name_of(names: &mut Vec<(FamilyId, Bytes)>, item: &Item<'_>) -> u32 {
    let known = names.last().is_some_and(|(f, q)| *f == item.family && q == item.qualifier);
    if !known {
        names.push((item.family, item.qualifier.clone()));
    }
    names.len() as u32 - 1
}
