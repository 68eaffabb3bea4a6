//! Speculative reads of wide pages, issued together with the read of their block.
//!
//! A block's header says where its wide pages are, so waiting for it takes a second round trip. From SSTable version 5 on, the
//! [wide page index](wide_pages) gives them with the block's index entry. Without one, the index still allows an estimate:
//!
//! - The wide pages of a stripe fill the gap in front of the stripe's contiguous blocks, one column after the other.
//! - Any block that was read earlier gives each column's share of that gap.
//! - Within a column, the position of a row is roughly proportional to its number.
//!
//! A wrong estimate only costs the second round trip, because each page is verified against the checksum in its block's header.

use super::Reader;
use crate::raw::Scan;
use crate::sstable::Meta;
use crate::sstable::block::columnar::{ColumnarBlock, WidePage};
use crate::sstable::block::items::CellSelection;
use crate::sstable::index::{BlockKind, IndexEntry, wide_pages};
use bytes::Bytes;
use common::key::KeyRange;
use futures::future::join_all;
use std::ops::Range;

/// A column is assumed not to be wide in any stripe if its values are this small on average.
const NARROW_VALUE_BYTES: u64 = 48;
/// An estimate is extended on both sides by 1/n of the stripe's wide bytes, and by [`MARGIN_BYTES`].
const MARGIN_DIVISOR: u64 = 24;
const MARGIN_BYTES: u64 = 32 << 10;
/// The most bytes that one read takes speculatively from one SSTable. More would take longer than a round trip.
const MAX_BYTES: u64 = 8 << 20;

/// The stored sizes of the wide columns of one block.
#[derive(Debug, Default)]
pub(super) struct WideSample {
    rows: usize,
    /// Dictionary position and stored bytes, in the order of the object.
    columns: Vec<(u32, u64)>,
}

/// The byte ranges that were read speculatively, by start offset.
#[derive(Debug, Default)]
pub(super) struct SpeculativeBytes(Vec<(u64, Bytes)>);

impl SpeculativeBytes {
    /// The unverified bytes of a page, if they were read.
    pub(super) fn page(&self, page: &WidePage) -> Option<&[u8]> {
        self.0.iter().find_map(|(start, bytes)| {
            let from = usize::try_from(page.offset.checked_sub(*start)?).ok()?;
            bytes.get(from..from.checked_add(page.head.stored as usize)?)
        })
    }
}

/// A block's place in its stripe.
#[derive(Debug)]
struct BlockPosition {
    /// The stripe's wide pages in the object.
    wide: Range<u64>,
    /// The block's rows, as fractions of the stripe's rows.
    rows: Range<f64>,
}

impl BlockPosition {
    /// `entries` are consecutive index entries. Returns `None` if the stripe has no wide pages, or may begin before `entries`.
    fn of(entries: &[&IndexEntry], at: usize) -> Option<Self> {
        let end = |i: usize| entries[i].offset + u64::from(entries[i].length);
        let is_columnar = |i: usize| entries[i].kind == BlockKind::Columnar;
        let follows = |i: usize| i > 0 && i < entries.len() && is_columnar(i - 1) && is_columnar(i) && end(i - 1) == entries[i].offset;
        let first = (0..=at).rev().find(|i| !follows(*i))?;
        let behind = (at + 1..=entries.len()).find(|i| !follows(*i))?;
        let start = match first.checked_sub(1) {
            Some(before) => end(before),
            None if entries[0].first_ordinal == 0 => 0,
            None => return None,
        };
        let rows_before = |i: usize| entries[first..i].iter().map(|e| f64::from(e.rows)).sum::<f64>();
        let total = rows_before(behind).max(1.0);
        let position = Self { wide: start..entries[first].offset, rows: rows_before(at) / total..rows_before(at + 1) / total };
        (is_columnar(at) && !position.wide.is_empty()).then_some(position)
    }

    /// Appends the ranges that probably hold the block's pages of the wanted columns. Without a sample, that is all of the stripe's.
    fn estimate(&self, sample: &WideSample, wanted: impl Fn(u32) -> bool, out: &mut Vec<Range<u64>>) {
        let total: u64 = sample.columns.iter().map(|(_, bytes)| *bytes).sum();
        if total == 0 {
            out.push(self.wide.clone());
            return;
        }
        let size = self.wide.end - self.wide.start;
        let margin = size / MARGIN_DIVISOR + MARGIN_BYTES;
        let mut before = 0_u64;
        for &(place, bytes) in &sample.columns {
            let offset = |fraction: f64| ((before as f64 + bytes as f64 * fraction) / total as f64 * size as f64) as u64;
            if wanted(place) {
                let (from, to) = (offset(self.rows.start).saturating_sub(margin), (offset(self.rows.end) + margin).min(size));
                out.push(self.wide.start + from..self.wide.start + to);
            }
            before += bytes;
        }
    }
}

/// Sorts ranges and joins those that overlap or nearly do.
fn coalesce(mut ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    ranges.sort_by_key(|range| range.start);
    let mut out: Vec<Range<u64>> = Vec::with_capacity(ranges.len());
    for range in ranges {
        match out.last_mut() {
            Some(last) if range.start <= last.end + MARGIN_BYTES => last.end = last.end.max(range.end),
            _ => out.push(range),
        }
    }
    out
}

/// The ranges with the wide pages that a read of some keys of a block needs, by its wide page index. A damaged index gives none.
pub(super) fn indexed_pages(meta: &Meta, scan: &Scan, entry: &IndexEntry, keys: &KeyRange) -> Vec<Range<u64>> {
    let wanted = CellSelection::new(scan);
    let is_read = |place: u32, is_regular: bool| wanted.asks_listed(place, &meta.dictionary) || (wanted.others() && !is_regular);
    wide_pages::locate((&entry.wide_pages, &entry.first_key[..], entry.offset), keys, is_read).unwrap_or_default()
}

pub(super) fn total_bytes(ranges: &[Range<u64>]) -> u64 {
    ranges.iter().map(|range| range.end - range.start).sum()
}

impl Reader {
    /// Reads all ranges in one request. If that fails, their pages are read again once the block is there.
    pub(super) async fn read_local_pages(&self, ranges: &[Range<u64>]) -> SpeculativeBytes {
        if ranges.is_empty() {
            return SpeculativeBytes::default();
        }
        let read = self.get_ranges(ranges).await.unwrap_or_default();
        SpeculativeBytes(ranges.iter().map(|range| range.start).zip(read).collect())
    }

    /// Records the sizes of a block's wide columns, unless a larger block was recorded.
    pub(super) fn sample_wide_columns(&self, block: &ColumnarBlock) {
        let mut sample = self.wide_sample.lock();
        if block.rows() > sample.rows {
            let wide = block.columns().iter().filter(|slot| !slot.wide().is_empty());
            let sizes = wide.map(|slot| (slot.info.place, slot.wide().iter().map(|page| u64::from(page.head.stored)).sum::<u64>()));
            *sample = WideSample { rows: block.rows(), columns: sizes.collect() };
        }
    }

    /// The ranges to read speculatively for the `blocks` among `entries`. Empty if the scan wants no wide column, or a limit forbids it.
    pub(super) fn plan_speculation(
        &self,
        (meta, scan, keys): (&Meta, &Scan, &KeyRange),
        entries: &[&IndexEntry],
        blocks: &[usize],
    ) -> Vec<Range<u64>> {
        let Some(limits) = &self.context.remote else { return Vec::new() };
        let wanted = |place: u32| meta.dictionary.column(place).is_some_and(|c| scan.columns.wants(c.family, &c.qualifier));
        let may_be_wide = |place: u32| meta.dictionary.column(place).is_some_and(|c| c.bytes > c.cells.saturating_mul(NARROW_VALUE_BYTES));
        if blocks.is_empty() || !(0..meta.dictionary.columns.len() as u32).any(|place| may_be_wide(place) && wanted(place)) {
            return Vec::new();
        }
        let (sample, mut ranges) = (self.wide_sample.lock(), Vec::new());
        for &at in blocks {
            if !entries[at].wide_pages.is_empty() {
                ranges.extend(indexed_pages(meta, scan, entries[at], keys));
            } else if let Some(position) = BlockPosition::of(entries, at) {
                position.estimate(&sample, wanted, &mut ranges);
            }
        }
        let ranges = coalesce(ranges);
        let bytes = total_bytes(&ranges);
        if bytes <= MAX_BYTES && limits.admit_speculation(bytes) { ranges } else { Vec::new() }
    }

    /// Reads each range in a request of its own. A range that fails is left out, and its pages are then read exactly.
    pub(super) async fn read_speculatively(&self, ranges: &[Range<u64>]) -> SpeculativeBytes {
        let reads: Vec<_> = ranges.iter().map(|range| self.get(range.clone())).collect();
        let read = join_all(reads).await;
        let found: Vec<(u64, Bytes)> = ranges.iter().zip(read).filter_map(|(range, bytes)| Some((range.start, bytes.ok()?))).collect();
        self.context.metrics.speculative_bytes_read.add(found.iter().map(|(_, bytes)| bytes.len() as u64).sum());
        SpeculativeBytes(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sstable::index::Bounds;

    const MB: u64 = 1_000_000;

    /// Two stripes, each with 2.4 MB of wide pages and then four blocks of 100 rows.
    fn entries() -> Vec<IndexEntry> {
        let entry = |n: u64| IndexEntry {
            first_key: Bytes::new(),
            kind: BlockKind::Columnar,
            continues: false,
            offset: (n / 4 + 1) * 2_400_000 + n * 1000,
            length: 1000,
            rows: 100,
            first_ordinal: n * 100,
            bounds: Bounds::NONE,
            columns: None,
            values: Default::default(),
            wide_pages: Bytes::new(),
        };
        (0..8).map(entry).collect()
    }

    #[test]
    fn the_index_gives_the_wide_pages_of_a_stripe_unless_it_begins_earlier() {
        let entries = entries();
        let entries: Vec<&IndexEntry> = entries.iter().collect();
        let (first, second) = (BlockPosition::of(&entries, 0).unwrap(), BlockPosition::of(&entries, 6).unwrap());
        assert_eq!((first.wide, first.rows), (0..2_400_000, 0.0..0.25));
        assert_eq!((second.wide, second.rows), (2_404_000..4_804_000, 0.5..0.75));
        assert!(BlockPosition::of(&entries[1..], 1).is_none());
    }

    #[test]
    fn a_sample_narrows_the_estimate_to_the_rows_and_columns() {
        let (position, mut ranges) = (BlockPosition { wide: MB..MB + 2_400_000, rows: 0.5..0.75 }, Vec::new());
        position.estimate(&WideSample::default(), |_| true, &mut ranges);
        position.estimate(&WideSample { rows: 100, columns: vec![(7, 100), (3, 300)] }, |place| place == 3, &mut ranges);
        let margin = 100_000 + MARGIN_BYTES;
        assert_eq!(ranges, [MB..MB + 2_400_000, MB + 1_500_000 - margin..MB + 1_950_000 + margin]);
        assert_eq!(coalesce(vec![MB..2 * MB, 5..9, 0..7]), [0..9, MB..2 * MB]);
    }
}
