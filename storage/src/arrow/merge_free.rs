//! Row visibility in a block: finds the rows that a scan does not return, and those whose visible values may differ from their pages.
//!
//! The second kind needs MVCC resolution, cell by cell. All other rows take the merge-free fast path: they are read from the pages.

use super::required_columns::Binding;
use crate::format::CellKind;
use crate::overlap::bitmap::{difference, non_empty, union, unset};
use crate::read::FragmentedTombstones;
use crate::sstable::{Bounds, ColumnPage, ColumnarBlock, Overflow, OverflowCell, OverflowColumn};
use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder};
use common::Result;
use common::ids::Seq;
use common::row::Columns;
use common::time::{Micros, TimeRange};
use std::sync::Arc;

/// Which versions a scan shows, deletes apart.
#[derive(Clone, Debug)]
pub(super) struct Window {
    pub(super) at: Seq,
    pub(super) timestamps: TimeRange,
    /// The columns whose cells are looked at.
    pub(super) wanted: Columns,
}

impl Window {
    /// Whether every cell within the bounds is shown if it is the newest of its column.
    fn shows_all(&self, bounds: &Bounds, binding: &Binding) -> bool {
        let (oldest, newest) = bounds.timestamps;
        bounds.seqs.1 <= self.at.min(binding.cap)
            && oldest >= binding.fresh_from
            && self.timestamps.contains(oldest)
            && self.timestamps.contains(newest)
    }

    fn shows(&self, timestamp: i64, seq: u64, binding: &Binding) -> bool {
        seq <= self.at.min(binding.cap).0 && timestamp >= binding.fresh_from.0 && self.timestamps.contains(Micros(timestamp))
    }

    /// Whether a cell of this version is invisible in every family.
    fn hides(&self, timestamp: i64, seq: u64, binding: &Binding) -> bool {
        seq > self.at.min(binding.cap).0 || timestamp < binding.expired_before.0 || !self.timestamps.contains(Micros(timestamp))
    }
}

/// How a scan treats the rows of a block. The two sets are disjoint, and `None` is the empty set.
#[derive(Debug)]
pub(super) struct Visibility {
    /// Rows that another source returns, or that have no visible cell in the block.
    pub(super) hidden: Option<BooleanBuffer>,
    pub(super) needs_mvcc: Option<BooleanBuffer>,
}

/// `covers` are the range tombstones up to the scan's seq. The `masked` rows are hidden in any case.
///
/// # Errors
/// `Corrupt`.
pub(super) fn visibility(
    block: &ColumnarBlock,
    binding: &Binding,
    (window, covers): (&Window, &FragmentedTombstones),
    bounds: &Bounds,
    masked: Option<BooleanBuffer>,
) -> Result<Visibility> {
    let mut doubtful = needs_mvcc(block, binding, window, bounds)?;
    let mut hidden = masked;
    if let Some(rows) = doubtful.as_ref().filter(|_| !window.shows_all(bounds, binding)) {
        hidden = union(hidden, invisible(block, rows, |timestamp, seq| window.hides(timestamp, seq, binding))?.as_ref());
    }
    for (rows, tombstone) in covered(block, bounds, covers) {
        let deleted = if tombstone > bounds.seqs.1 { Some(rows.clone()) } else { invisible(block, &rows, |_, seq| seq < tombstone.0)? };
        hidden = union(hidden, deleted.as_ref());
        doubtful = union(doubtful, difference(Some(rows), single_version(block)?.as_ref()).as_ref());
    }
    Ok(Visibility { needs_mvcc: difference(doubtful, hidden.as_ref()), hidden })
}

/// The rows under each range tombstone that is newer than some cell of the block, with the seq of that tombstone.
fn covered(block: &ColumnarBlock, bounds: &Bounds, covers: &FragmentedTombstones) -> Vec<(BooleanBuffer, Seq)> {
    let Some(last_row) = block.rows().checked_sub(1).filter(|_| !covers.fragments().is_empty()) else { return Vec::new() };
    let (mut first, mut last, mut out) = (Vec::new(), Vec::new(), Vec::new());
    block.copy_key(0, &mut first);
    block.copy_key(last_row, &mut last);
    for (range, seqs) in covers.between(&first, &last) {
        let Some(tombstone) = seqs.last().filter(|seq| **seq > bounds.seqs.0) else { continue };
        let rows = block.row_at_or_above(&range.start)..range.end.as_ref().map_or(block.rows(), |end| block.row_at_or_above(end));
        let mut bits = unset(rows.start);
        bits.append_n(rows.len(), true);
        bits.append_n(block.rows() - rows.end, false);
        out.push((bits.finish(), *tombstone));
    }
    out
}

/// The rows all of whose cells have the row's own timestamp and seq.
fn single_version(block: &ColumnarBlock) -> Result<Option<BooleanBuffer>> {
    if block.columns().iter().any(|slot| slot.info.exceptions) {
        return Ok(None);
    }
    let mut bits = BooleanBufferBuilder::new(block.rows());
    bits.append_n(block.rows(), true);
    if let Some(overflow) = block.overflow()? {
        for (i, row) in overflow.rows.iter().enumerate().filter(|(_, row)| (**row as usize) < block.rows()) {
            if overflow.at(i).iter().any(|cell| cell.version((0, 0)) != (0, 0)) {
                bits.set_bit(*row as usize, false);
            }
        }
    }
    Ok(Some(bits.finish()))
}

/// Those of `rows` that have a single version, which `hides` accepts by its timestamp and seq.
fn invisible(block: &ColumnarBlock, rows: &BooleanBuffer, hides: impl Fn(i64, u64) -> bool) -> Result<Option<BooleanBuffer>> {
    let Some(single) = single_version(block)? else { return Ok(None) };
    let versions = block.versions()?;
    let by_version = BooleanBuffer::collect_bool(block.rows(), |row| {
        let (timestamp, seq) = versions.of(row);
        hides(timestamp, seq)
    });
    Ok(non_empty(&(&by_version & &single) & rows))
}

/// The rows that need MVCC resolution, unless they are hidden. Tombstones are not considered.
fn needs_mvcc(block: &ColumnarBlock, binding: &Binding, window: &Window, bounds: &Bounds) -> Result<Option<BooleanBuffer>> {
    let rows = block.rows();
    if !binding.known {
        return Ok(Some(BooleanBuffer::new_set(rows)));
    }
    let plain = window.shows_all(bounds, binding);
    if plain && block.overflow_is_sparse() {
        return Ok(None);
    }
    let mut out = if plain { None } else { Some(by_version(block, binding, window)?) };
    if let Some(overflow) = block.overflow()? {
        let has_exact_distances =
            bounds.timestamps.1.0.checked_sub(bounds.timestamps.0.0).is_some() && i64::try_from(bounds.seqs.1.0).is_ok();
        let mut checker = OverflowChecker { block, overflow, window, binding, has_exact_distances, standings: Vec::new() };
        for (i, row) in overflow.rows.iter().enumerate().filter(|(_, row)| (**row as usize) < rows) {
            if !plain || !checker.adds_only(*row as usize, overflow.at(i))? {
                out.get_or_insert_with(|| unset(rows)).set_bit(*row as usize, true);
            }
        }
    }
    Ok(out.map(|mut flags| flags.finish()))
}

/// The rows with cells that are not shown, though they are the newest here.
fn by_version(block: &ColumnarBlock, binding: &Binding, window: &Window) -> Result<BooleanBufferBuilder> {
    let versions = block.versions()?;
    let hidden = BooleanBuffer::collect_bool(block.rows(), |row| {
        let (timestamp, seq) = versions.of(row);
        !window.shows(timestamp, seq, binding)
    });
    let mut out = BooleanBufferBuilder::new(block.rows());
    out.append_buffer(&hidden);
    for slot in block.columns() {
        if !slot.info.exceptions || !binding.wanted.get(slot.info.place as usize).is_some_and(|wanted| *wanted) {
            continue;
        }
        let Some(page) = block.page(slot)? else {
            // A wide column's exceptions lie apart, with its values.
            let mut all = BooleanBufferBuilder::new(block.rows());
            all.append_n(block.rows(), true);
            return Ok(all);
        };
        let exceptions = &page.exceptions;
        for ((row, timestamp), seq) in exceptions.rows.iter().zip(&exceptions.timestamps).zip(&exceptions.seqs) {
            if !window.shows(*timestamp, *seq, binding) && (*row as usize) < block.rows() {
                out.set_bit(*row as usize, true);
            }
        }
    }
    Ok(out)
}

/// The part of a column with overflow cells that is stored in the block's pages.
enum PageCoverage {
    /// Nobody looks at it.
    Unwanted,
    /// Nothing: the overflow has all of it.
    Nothing,
    /// Some of it.
    Page(Arc<ColumnPage>),
    /// Some of it, apart from the block.
    Wide,
}

/// Checks the overflow cells of a block.
struct OverflowChecker<'b> {
    block: &'b ColumnarBlock,
    overflow: &'b Overflow,
    window: &'b Window,
    binding: &'b Binding,
    /// Whether the distance between any two versions of the block fits signed integers.
    has_exact_distances: bool,
    /// By place in the dictionary.
    standings: Vec<Option<PageCoverage>>,
}

impl OverflowChecker<'_> {
    /// Whether a row's overflow changes nothing of what its pages say, or only adds what they do not have.
    fn adds_only(&mut self, row: usize, cells: &[OverflowCell]) -> Result<bool> {
        for cell in cells {
            let plain = cell.kind == CellKind::Value;
            let fits = match cell.column {
                OverflowColumn::Named(at) => {
                    self.overflow.names.get(at as usize).is_some_and(|(family, name)| !self.window.wanted.wants(*family, name))
                }
                OverflowColumn::Listed(place) => {
                    let (block, has_exact_distances) = (self.block, self.has_exact_distances);
                    match self.standing(place)? {
                        PageCoverage::Unwanted => true,
                        PageCoverage::Nothing => plain,
                        PageCoverage::Wide => false,
                        // An older version decides nothing where the newer one is shown.
                        PageCoverage::Page(page) => plain && is_older(block, page, row, cell, has_exact_distances)?,
                    }
                }
            };
            if !fits {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn standing(&mut self, place: u32) -> Result<&PageCoverage> {
        let at = place as usize;
        if self.standings.len() <= at {
            self.standings.resize_with(at + 1, || None);
        }
        let found = match self.standings[at].take() {
            Some(known) => known,
            None if self.binding.wanted.get(at).is_some_and(|wanted| !*wanted) => PageCoverage::Unwanted,
            None if !self.block.wide(place).is_empty() => PageCoverage::Wide,
            None => self.block.column(place)?.map_or(PageCoverage::Nothing, PageCoverage::Page),
        };
        Ok(self.standings[at].insert(found))
    }
}

/// Whether a row's cell in a page is newer than this one of its overflow.
fn is_older(block: &ColumnarBlock, page: &ColumnPage, row: usize, cell: &OverflowCell, has_exact_distances: bool) -> Result<bool> {
    // An overflow cell has its distance from the row's version, so the versions of the block need not be decoded.
    if has_exact_distances && page.exception(row).is_none() {
        let (timestamp, seq) = cell.version((0, 0));
        return Ok(page.is_present(row) && (timestamp, seq.cast_signed()) < (0, 0));
    }
    let own = block.versions()?.of(row);
    Ok(page.is_present(row) && page.exception(row).unwrap_or(own) > cell.version(own))
}
