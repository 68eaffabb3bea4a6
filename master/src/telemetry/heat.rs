//! The traffic of all tables during some time, by key range and by hot key, in a bounded number of bytes.

use super::counts::Counts;
use super::grid::{Balance, Grid, Source};
use super::span::{Span, prefix_end};
use common::ids::TableId;
use protocol::rpc::master::telemetry::{KeyBucket, MAX_BOUND_BYTES, TabletHeat};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The limit of [`Heat::bytes`].
pub(super) const MAX_HEAT_BYTES: usize = 56 << 10;
/// The most ranges of one [`Heat`]. Long keys lower it.
pub(super) const MAX_RANGES: usize = 384;
/// The most hot keys of one [`Heat`]. They take less than a quarter of [`MAX_HEAT_BYTES`].
pub(super) const MAX_HOT_KEYS: usize = 64;
/// The most hot keys of one reported tablet that get a range of their own.
const MAX_ISOLATED_KEYS: usize = 16;
/// An allowance for the allocator's rounding of one key.
const KEY_OVERHEAD_BYTES: usize = 8;

/// The traffic of a key range that is not empty.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct HeatRange {
    pub(super) table: TableId,
    start: Box<[u8]>,
    end: Option<Box<[u8]>>,
    pub(super) counts: Counts,
    /// The number of reported buckets that were merged into this range.
    buckets: f64,
}

impl HeatRange {
    fn new(span: Span<'_>, counts: Counts, buckets: f64) -> Self {
        Self { table: span.table, start: span.start.to_key().unwrap_or_default(), end: span.end.to_key(), counts, buckets }
    }

    /// Long bounds are cut. If no range remains between them, the bucket counts for the prefix.
    fn of_bucket(table: TableId, bucket: &KeyBucket) -> Self {
        let start = cut(&bucket.start.0);
        let end = match bucket.end.as_ref().map(|end| cut(&end.0)) {
            Some(end) if end <= start => prefix_end(start),
            end => end.map(Box::from),
        };
        Self { table, start: Box::from(start), end, counts: bucket.activity.into(), buckets: 1.0 }
    }

    pub(super) fn span(&self) -> Span<'_> {
        Span::new(self.table, &self.start, self.end.as_deref())
    }

    /// This range as the input of a [`Grid`].
    pub(super) fn source(&self, weight: f64) -> Source<'_> {
        Source { span: self.span(), weight, buckets: self.buckets }
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.start.len() + self.end.as_ref().map_or(0, |end| end.len()) + 2 * KEY_OVERHEAD_BYTES
    }
}

/// The traffic of the keys that start with `key`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct HeatKey {
    pub(super) table: TableId,
    pub(super) key: Box<[u8]>,
    pub(super) counts: Counts,
}

impl HeatKey {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.key.len() + KEY_OVERHEAD_BYTES
    }
}

/// Disjoint ranges in key order, and the hottest keys. The traffic of the keys is also counted in the ranges.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Heat {
    pub(super) ranges: Box<[HeatRange]>,
    pub(super) keys: Box<[HeatKey]>,
}

impl Heat {
    /// The traffic of one report.
    pub(super) fn of_report(tablets: &[TabletHeat]) -> Self {
        let (mut ranges, mut keys) = (Vec::new(), Vec::new());
        for tablet in tablets {
            let own = keys_of(tablet);
            ranges.extend(ranges_of(tablet, &own));
            keys.extend(own);
        }
        Self::merge(&[(&Self { ranges: ranges.into(), keys: keys.into() }, 1.0)])
    }

    /// Adds up `parts`, each multiplied by its factor. The result is within the limits of this module.
    pub(super) fn merge(parts: &[(&Self, f64)]) -> Self {
        let ranges: Vec<(&HeatRange, f64)> =
            parts.iter().flat_map(|&(heat, factor)| heat.ranges.iter().map(move |range| (range, factor))).collect();
        let total: Counts = ranges.iter().map(|(range, factor)| range.counts.times(*factor)).sum();
        let keys = hottest_keys(parts, total);
        let room = MAX_HEAT_BYTES - size_of::<Self>() - keys.iter().map(HeatKey::bytes).sum::<usize>();
        Self { ranges: merge_ranges(&ranges, total, room).into(), keys: keys.into() }
    }

    /// The memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.ranges.iter().map(HeatRange::bytes).sum::<usize>() + self.keys.iter().map(HeatKey::bytes).sum::<usize>()
    }
}

/// The total of each hot key in `parts`, each multiplied by its factor.
pub(super) fn sum_keys<'a>(parts: impl Iterator<Item = (&'a Heat, f64)>) -> BTreeMap<(TableId, &'a [u8]), Counts> {
    let mut sums: BTreeMap<(TableId, &'a [u8]), Counts> = BTreeMap::new();
    for (heat, factor) in parts {
        for key in heat.keys.iter() {
            *sums.entry((key.table, &key.key[..])).or_default() += key.counts.times(factor);
        }
    }
    sums
}

fn cut(key: &[u8]) -> &[u8] {
    &key[..key.len().min(MAX_BOUND_BYTES)]
}

/// A tablet's hot keys in key order, so that a prefix precedes its keys.
fn keys_of(tablet: &TabletHeat) -> Vec<HeatKey> {
    let keys = tablet.hot_keys.iter().map(|hot| HeatKey { table: tablet.table, key: cut(&hot.key.0).into(), counts: hot.activity.into() });
    let mut keys: Vec<HeatKey> = keys.collect();
    keys.sort_by(|a, b| a.key.cmp(&b.key));
    keys
}

/// A tablet's buckets. A key with at least half the traffic of the mean bucket is cut out of its bucket.
fn ranges_of(tablet: &TabletHeat, keys: &[HeatKey]) -> Vec<HeatRange> {
    let mut ranges: Vec<HeatRange> = tablet.buckets.iter().map(|bucket| HeatRange::of_bucket(tablet.table, bucket)).collect();
    close_gaps(&mut ranges, keys);
    let total: Counts = ranges.iter().map(|range| range.counts).sum();
    let threshold = 0.5 / ranges.len().max(1) as f64;
    for key in keys.iter().filter(|key| key.counts.share_of(total) >= threshold).take(MAX_ISOLATED_KEYS) {
        ranges = isolate(&ranges, key);
    }
    ranges
}

/// Widens a tablet's buckets until they touch. The gaps come from sampling, and would show as dark lines. The bucket of a hot key
/// stays narrow.
fn close_gaps(ranges: &mut [HeatRange], keys: &[HeatKey]) {
    let is_hot = |range: &HeatRange| keys.binary_search_by(|hot| hot.key.cmp(&range.start)).is_ok();
    for next in 1..ranges.len() {
        let Some(end) = ranges[next - 1].end.clone().filter(|end| *end < ranges[next].start) else { continue };
        if !is_hot(&ranges[next - 1]) {
            ranges[next - 1].end = Some(ranges[next].start.clone());
        } else if !is_hot(&ranges[next]) {
            ranges[next].start = end;
        }
    }
}

/// Cuts `ranges` at the bounds of a hot key, and moves the key's traffic between those bounds. The total does not change.
fn isolate(ranges: &[HeatRange], key: &HeatKey) -> Vec<HeatRange> {
    let end = prefix_end(&key.key);
    let hot = Span::new(key.table, &key.key, end.as_deref());
    let within: Counts = ranges.iter().filter(|range| hot.contains(range.span())).map(|range| range.counts).sum();
    let mut missing = key.counts.saturating_sub(within);
    let mut pieces = Vec::with_capacity(ranges.len() + 2);
    for range in ranges {
        let span = range.span();
        if missing == Counts::default() || !hot.overlaps(span) || hot.contains(span) {
            pieces.push(range.clone());
            continue;
        }
        let inside = missing.at_most(range.counts);
        missing = missing.saturating_sub(inside);
        pieces.push(HeatRange::new(Span { start: span.start.max(hot.start), end: span.end.min(hot.end), ..span }, inside, 1.0));
        let sides = [Span { end: hot.start, ..span }, Span { start: hot.end, ..span }];
        let sides: Vec<Span<'_>> = sides.into_iter().filter(|side| !side.is_empty()).collect();
        let share = 1.0 / sides.len() as f64;
        let rest = range.counts.saturating_sub(inside).times(share);
        pieces.extend(sides.into_iter().map(|side| HeatRange::new(side, rest, range.buckets * share)));
    }
    pieces
}

/// A key's score falls with its rank in its table, so that one busy table does not displace the keys of all others.
fn hottest_keys(parts: &[(&Heat, f64)], total: Counts) -> Vec<HeatKey> {
    let sums = sum_keys(parts.iter().copied());
    let mut keys: Vec<_> = sums.into_iter().map(|((table, key), counts)| (counts.share_of(total), table, key, counts)).collect();
    keys.sort_by(|a, b| b.0.total_cmp(&a.0));
    let mut ranks: BTreeMap<TableId, f64> = BTreeMap::new();
    for (score, table, ..) in &mut keys {
        let rank = ranks.entry(*table).or_default();
        *rank += 1.0;
        *score /= *rank;
    }
    keys.sort_by(|a, b| b.0.total_cmp(&a.0));
    keys.into_iter().take(MAX_HOT_KEYS).map(|(_, table, key, counts)| HeatKey { table, key: Box::from(key), counts }).collect()
}

/// Merges neighbours until the ranges fit into `room` bytes.
fn merge_ranges(ranges: &[(&HeatRange, f64)], total: Counts, room: usize) -> Vec<HeatRange> {
    let sources: Vec<Source<'_>> = ranges
        .iter()
        .map(|&(range, factor)| Source { buckets: range.buckets * factor, ..range.source(range.counts.share_of(total) * factor) })
        .collect();
    let tables: BTreeSet<TableId> = ranges.iter().map(|(range, _)| range.table).collect();
    let frames: Vec<Span<'_>> = tables.into_iter().map(Span::whole).collect();
    let grid = Grid::new(&sources, &frames, &[]);
    let mut limit = MAX_RANGES;
    loop {
        let merged = fill(&grid, &grid.rows(limit, Balance::BucketsAndTraffic), ranges);
        let bytes: usize = merged.iter().map(HeatRange::bytes).sum();
        if bytes <= room {
            return merged;
        }
        // The limit falls in each round, because `room < bytes`.
        limit = merged.len() * room / bytes;
    }
}

/// One range for each row that has a source. It does not include the empty cells at the ends of the row.
fn fill(grid: &Grid<'_>, rows: &[Range<usize>], ranges: &[(&HeatRange, f64)]) -> Vec<HeatRange> {
    let mut sums: Vec<Option<(Range<usize>, Counts, f64)>> = vec![None; rows.len()];
    grid.distribute(rows, |source, row, fraction, cells| {
        let (range, factor) = ranges[source];
        let (covered, counts, buckets) = sums[row].get_or_insert_with(|| (cells.clone(), Counts::default(), 0.0));
        *covered = covered.start.min(cells.start)..covered.end.max(cells.end);
        *counts += range.counts.times(factor * fraction);
        *buckets += range.buckets * factor * fraction;
    });
    sums.into_iter().flatten().map(|(cells, counts, buckets)| HeatRange::new(grid.span(&cells), counts, buckets)).collect()
}
