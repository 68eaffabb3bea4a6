//! Heat map queries: gives all columns of a window the same rows.

use super::archive::Window;
use super::grid::{Balance, Grid, HOT_FACTOR, Source};
use super::heat::sum_keys;
use super::span::{Edge, Span, prefix_end};
use bytes::Bytes;
use common::ids::TableId;
use common::{Error, Result};
use protocol::rpc::master::telemetry::{HeatMap, HeatQuery, HeatRow, HexKey, Metric};
use std::collections::BTreeMap;

/// A query for more rows gets this many.
const MAX_ROWS: usize = 1_024;
/// A hot prefix stands out if it has this many times the traffic of the table's median hot prefix.
const OUTLIER_FACTOR: f64 = 4.0;
/// Prefixes that hold more than this share of a table's traffic are not shown as single rows, which would hide all detail.
const MAX_PINNED_SHARE: f64 = 0.995;

/// A hot key or prefix, with its traffic in the window.
struct Prefix<'a> {
    table: TableId,
    key: &'a [u8],
    end: Option<Box<[u8]>>,
    weight: f64,
}

impl Prefix<'_> {
    fn span(&self) -> Span<'_> {
        Span::new(self.table, self.key, self.end.as_deref())
    }
}

/// Answers `query`. `name_of` gives the name of a table, or `None` if it was dropped.
///
/// # Errors
/// `InvalidArgument` for no rows, an empty key range, or a key range without a table.
pub(super) fn query<'n>(window: &Window, query: &HeatQuery, name_of: impl Fn(TableId) -> Option<&'n str>) -> Result<HeatMap> {
    let zoom = zoom(query)?;
    let limit = (query.rows as usize).min(MAX_ROWS);
    let (mut sources, mut slot_of) = (Vec::new(), Vec::new());
    for (slot, columns) in window.slots.iter().enumerate() {
        let ranges = columns.iter().flat_map(|column| column.heat.ranges.iter());
        for range in ranges.filter(|range| query.table.is_none_or(|table| table == range.table)) {
            sources.push(range.source(range.counts.of(query.metric)));
            slot_of.push(slot);
        }
    }
    let mut traffic: BTreeMap<TableId, f64> = zoom.iter().map(|zoom| (zoom.table, 0.0)).collect();
    for source in sources.iter().filter(|source| source.weight > 0.0 && zoom.is_none_or(|zoom| zoom.overlaps(source.span))) {
        *traffic.entry(source.span.table).or_default() += source.weight;
    }
    traffic.retain(|table, _| name_of(*table).is_some());
    let frames: Vec<Span<'_>> = traffic.keys().map(|table| zoom.unwrap_or(Span::whole(*table))).collect();
    let prefixes = outliers(window, query.metric, zoom, &traffic, limit);
    let pinned: Vec<Span<'_>> = prefixes.iter().map(|prefix| prefix.span()).collect();
    let seconds: Vec<f64> = window.slots.iter().map(|columns| columns.iter().map(|column| column.seconds()).sum::<f64>()).collect();
    let mut rows = rates(&Grid::new(&sources, &frames, &pinned), limit, &sources, &slot_of, &seconds);
    rows.sort_by_key(|row| name_of(row.table));
    let recorded = window.slots.iter().map(|columns| !columns.is_empty()).collect();
    Ok(HeatMap { from: window.from, step_seconds: window.step_seconds, recorded, rows })
}

/// Checks the query, and returns the keys to show if it names a table.
fn zoom(query: &HeatQuery) -> Result<Option<Span<'_>>> {
    if query.rows == 0 {
        return Err(Error::invalid("a heat map cannot have 0 rows: set `rows` to 1 or more"));
    }
    let Some(table) = query.table else {
        if query.start.is_some() || query.end.is_some() {
            return Err(Error::invalid("`start` and `end` of a heat map are keys of one table: also set `table`"));
        }
        return Ok(None);
    };
    let start: &[u8] = query.start.as_ref().map(|key| &key.0[..]).unwrap_or_default();
    let span = Span::new(table, start, query.end.as_ref().map(|key| &key.0[..]));
    if span.is_empty() {
        return Err(Error::invalid("the key range of the heat map is empty: set `start` to a key before `end`"));
    }
    Ok(Some(span))
}

/// The disjoint hot prefixes that are shown as one row each, so that a hot user with many keys is one bright line.
fn outliers<'a>(
    window: &'a Window,
    metric: Metric,
    zoom: Option<Span<'_>>,
    traffic: &BTreeMap<TableId, f64>,
    limit: usize,
) -> Vec<Prefix<'a>> {
    let mut by_table: BTreeMap<TableId, Vec<Prefix<'a>>> = BTreeMap::new();
    for ((table, key), counts) in sum_keys(window.columns().map(|column| (&column.heat, 1.0))) {
        let prefix = Prefix { table, key, end: prefix_end(key), weight: counts.of(metric) };
        let shown = zoom.is_none_or(|zoom| zoom.contains(prefix.span()) && !prefix.span().contains(zoom));
        let outer = by_table.entry(table).or_default();
        // Keys come in order, so a key follows the prefix that contains it.
        if shown && prefix.weight > 0.0 && outer.last().is_none_or(|last| !key.starts_with(last.key)) {
            outer.push(prefix);
        }
    }
    let hot = HOT_FACTOR * traffic.values().sum::<f64>() / limit as f64;
    let mut chosen = Vec::new();
    for (table, mut prefixes) in by_table {
        let Some(total) = traffic.get(&table) else { continue };
        prefixes.sort_by(|a, b| b.weight.total_cmp(&a.weight));
        let median = if prefixes.len() > 2 { prefixes[prefixes.len() / 2].weight } else { 0.0 };
        prefixes.retain(|prefix| prefix.weight > hot.max(OUTLIER_FACTOR * median));
        if prefixes.iter().map(|prefix| prefix.weight).sum::<f64>() <= MAX_PINNED_SHARE * total {
            chosen.extend(prefixes);
        }
    }
    chosen
}

/// The rows with their rates. `slot_of` has the slot of each source, and `seconds` the recorded time of each slot.
fn rates(grid: &Grid<'_>, limit: usize, sources: &[Source<'_>], slot_of: &[usize], seconds: &[f64]) -> Vec<HeatRow> {
    let key = |edge: Edge<'_>| edge.to_key().map(|key| HexKey(Bytes::from(key)));
    let cells = grid.rows(limit, Balance::Buckets);
    let mut rows: Vec<HeatRow> = cells
        .iter()
        .map(|row| grid.span(row))
        .map(|span| HeatRow {
            table: span.table,
            start: key(span.start).unwrap_or_default(),
            end: key(span.end),
            values: vec![0.0; seconds.len()],
        })
        .collect();
    grid.distribute(&cells, |source, row, fraction, _| {
        let slot = slot_of[source];
        rows[row].values[slot] += (sources[source].weight * fraction / seconds[slot]) as f32;
    });
    rows
}
