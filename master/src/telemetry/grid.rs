//! Re-bucketing: turns overlapping key ranges into a limited number of disjoint rows.
//!
//! The bounds of all source ranges cut the key space into *cells*. A source is spread evenly over its cells. A row is a run of
//! cells. A hot cell gets a row of its own, and the other rows get equal amounts of source ranges.

use super::span::{Edge, Span};
use common::ids::TableId;
use std::ops::Range;

/// A cell is hot if it has this many times the traffic of the mean row.
pub(super) const HOT_FACTOR: f64 = 2.0;

type Point<'a> = (TableId, Edge<'a>);

/// A range with traffic.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source<'a> {
    /// Not empty.
    pub(super) span: Span<'a>,
    /// The traffic, in any unit.
    pub(super) weight: f64,
    /// The number of reported buckets that the range stands for.
    pub(super) buckets: f64,
}

/// The quantity of which all rows that are not hot get the same amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Balance {
    /// Reported buckets. The traffic of the rows is then comparable.
    Buckets,
    /// Reported buckets and traffic in equal parts. Busy ranges then keep more detail.
    BucketsAndTraffic,
}

/// A run of cells that is never divided.
#[derive(Clone, Debug)]
struct Unit {
    table: TableId,
    cells: Range<usize>,
    weight: f64,
    buckets: f64,
}

/// The cells of some sources.
#[derive(Debug)]
pub(super) struct Grid<'a> {
    /// Sorted. Cell `i` lies between points `i` and `i + 1`.
    points: Vec<Point<'a>>,
    /// The cells of each source.
    sources: Vec<Range<usize>>,
    /// The cells that rows must cover, in order.
    units: Vec<Unit>,
}

impl<'a> Grid<'a> {
    /// Rows will cover `frames`, which has one span per table, in the order of table ids. Rows do not divide a span of `pinned`.
    /// Those are disjoint, and each lies within a frame.
    pub(super) fn new(sources: &[Source<'a>], frames: &[Span<'a>], pinned: &[Span<'a>]) -> Self {
        let spans = sources.iter().map(|source| &source.span).chain(frames).chain(pinned);
        let mut points: Vec<Point<'a>> = spans.flat_map(|span| [(span.table, span.start), (span.table, span.end)]).collect();
        points.sort();
        points.dedup();
        let cells: Vec<Range<usize>> = sources.iter().map(|source| cells_of(&points, source.span)).collect();
        let weights = spread(points.len(), &cells, sources.iter().map(|source| source.weight));
        let buckets = spread(points.len(), &cells, sources.iter().map(|source| source.buckets));
        let mut unit_ends: Vec<usize> = (1..=points.len()).collect();
        for run in pinned.iter().map(|span| cells_of(&points, *span)) {
            unit_ends[run.start] = run.end;
        }
        let mut units = Vec::new();
        for frame in frames {
            let Range { start: mut next, end } = cells_of(&points, *frame);
            while next < end {
                let run = next..unit_ends[next];
                next = run.end;
                let weight: f64 = weights[run.clone()].iter().sum();
                units.push(Unit { table: frame.table, weight, buckets: buckets[run.clone()].iter().sum(), cells: run });
            }
        }
        Self { points, sources: cells, units }
    }

    /// At most `limit` rows in key order, as runs of cells. If the tables need too many rows, the coldest tables are left out.
    pub(super) fn rows(&self, limit: usize, balance: Balance) -> Vec<Range<usize>> {
        if self.units.len() <= limit {
            return self.units.iter().map(|unit| unit.cells.clone()).collect();
        }
        let tables = self.busiest_tables(limit.div_ceil(2));
        let units: Vec<&Unit> = tables.iter().copied().flatten().collect();
        if units.len() <= limit {
            return units.iter().map(|unit| unit.cells.clone()).collect();
        }
        // Each table ends with a partial row. Each isolated unit takes one row, and cuts another one short.
        let spare = limit - tables.len();
        let isolated = isolated(&units, limit, spare);
        let full_rows = spare - 2 * isolated.iter().filter(|isolated| **isolated).count();
        merge(&units, &isolated, full_rows, balance)
    }

    /// The keys of a row.
    pub(super) fn span(&self, row: &Range<usize>) -> Span<'a> {
        let ((table, start), (_, end)) = (self.points[row.start], self.points[row.end]);
        Span { table, start, end }
    }

    /// Calls `visit` with the index of a source, the index of a row, the fraction of the source in that row, and their common cells.
    pub(super) fn distribute(&self, rows: &[Range<usize>], mut visit: impl FnMut(usize, usize, f64, Range<usize>)) {
        for (source, cells) in self.sources.iter().enumerate() {
            let mut row = rows.partition_point(|row| row.end <= cells.start);
            while row < rows.len() && rows[row].start < cells.end {
                let common = rows[row].start.max(cells.start)..rows[row].end.min(cells.end);
                visit(source, row, common.len() as f64 / cells.len() as f64, common);
                row += 1;
            }
        }
    }

    /// The units of each of the `count` busiest tables, in the order of table ids.
    fn busiest_tables(&self, count: usize) -> Vec<&[Unit]> {
        let tables = self.units.chunk_by(|a, b| a.table == b.table);
        let mut tables: Vec<(f64, &[Unit])> = tables.map(|units| (units.iter().map(|unit| unit.weight).sum::<f64>(), units)).collect();
        tables.sort_by(|a, b| b.0.total_cmp(&a.0));
        tables.truncate(count);
        tables.sort_by_key(|(_, units)| units[0].table);
        tables.into_iter().map(|(_, units)| units).collect()
    }
}

fn cells_of<'a>(points: &[Point<'a>], span: Span<'a>) -> Range<usize> {
    let index = |point: Point<'a>| points.partition_point(|other| *other < point);
    index((span.table, span.start))..index((span.table, span.end))
}

/// Spreads each amount evenly over its cells, with a difference array. A cell without any amount is exactly zero.
fn spread(count: usize, cells: &[Range<usize>], amounts: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut changes = vec![(0.0_f64, 0_i64); count];
    for (run, amount) in cells.iter().zip(amounts).filter(|(_, amount)| *amount > 0.0) {
        let each = amount / run.len() as f64;
        changes[run.start] = (changes[run.start].0 + each, changes[run.start].1 + 1);
        changes[run.end] = (changes[run.end].0 - each, changes[run.end].1 - 1);
    }
    let (mut level, mut depth) = (0.0_f64, 0_i64);
    let mut levels = Vec::with_capacity(count);
    for (change, opened) in changes {
        depth += opened;
        level = if depth == 0 { 0.0 } else { level + change };
        levels.push(level.max(0.0));
    }
    levels
}

/// Marks the units that get their own row: the hottest ones, and the gaps without traffic if there are few. It marks at most
/// 3/8 of `spare` units.
fn isolated(units: &[&Unit], limit: usize, spare: usize) -> Vec<bool> {
    let threshold = HOT_FACTOR * units.iter().map(|unit| unit.weight).sum::<f64>() / limit as f64;
    let mut chosen: Vec<usize> = (0..units.len()).filter(|i| units[*i].weight > threshold).collect();
    chosen.sort_by(|a, b| units[*b].weight.total_cmp(&units[*a].weight));
    chosen.truncate(spare / 4);
    let gaps: Vec<usize> = (0..units.len()).filter(|i| units[*i].buckets <= 0.0).collect();
    if gaps.len() <= spare / 8 {
        chosen.extend(gaps);
    }
    let mut isolated = vec![false; units.len()];
    for index in chosen {
        isolated[index] = true;
    }
    isolated
}

/// Merges neighbours until a row has its quota. At most `full_rows` rows reach the quota.
fn merge(units: &[&Unit], isolated: &[bool], full_rows: usize, balance: Balance) -> Vec<Range<usize>> {
    let background = || units.iter().zip(isolated).filter(|(_, isolated)| !**isolated).map(|(unit, _)| *unit);
    let buckets: f64 = background().map(|unit| unit.buckets).sum();
    let weight: f64 = if balance == Balance::BucketsAndTraffic { background().map(|unit| unit.weight).sum() } else { 0.0 };
    let share = |part: f64, total: f64| if total > 0.0 { part / total } else { 0.0 };
    let cost = |unit: &Unit| share(unit.buckets, buckets) + share(unit.weight, weight);
    // The margin keeps rounding errors from adding a unit to some rows of an even load.
    let quota = background().map(cost).sum::<f64>() / full_rows as f64 * (1.0 - 1e-9);
    let mut rows: Vec<Range<usize>> = Vec::new();
    // The table and the cost of the last row, while it accepts more units.
    let mut open: Option<(TableId, f64)> = None;
    for (unit, isolated) in units.iter().copied().zip(isolated.iter().copied()) {
        let before = open.filter(|(table, _)| *table == unit.table && !isolated).map(|(_, filled)| filled);
        match rows.last_mut() {
            Some(row) if before.is_some() => row.end = unit.cells.end,
            _ => rows.push(unit.cells.clone()),
        }
        let filled = before.unwrap_or(0.0) + cost(unit);
        let closed = isolated || (filled > 0.0 && filled >= quota);
        open = (!closed).then_some((unit.table, filled));
    }
    rows
}
