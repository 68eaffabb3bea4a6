//! Queries for the cluster's totals over time, and for the hottest keys of a window.

use super::archive::{Column, Window};
use super::heat::sum_keys;
use bytes::Bytes;
use common::ids::TableId;
use protocol::rpc::master::telemetry::{HexKey, HistoryPoint, HotKeyQuery, HotKeyView, Latency, Percentiles};
use std::collections::BTreeMap;
use std::time::Duration;

/// One point for each slot that has data.
pub(super) fn points(window: &Window) -> Vec<HistoryPoint> {
    let mut points = Vec::new();
    for (index, slot) in window.slots.iter().enumerate().filter(|(_, slot)| !slot.is_empty()) {
        let columns: Vec<&Column> = slot.iter().map(|column| &**column).collect();
        let column = Column::merge_totals(&columns);
        let (totals, seconds) = (&column.totals, column.seconds());
        let [reads, writes, read_bytes, written_bytes] = totals.counts.times(1.0 / seconds).0;
        let [read_latency, write_latency, query_latency] = totals.latencies.each_ref().map(percentiles);
        points.push(HistoryPoint {
            at: window.from.after(Duration::from_secs(index as u64 * window.step_seconds)),
            reads,
            writes,
            read_bytes,
            written_bytes,
            errors: totals.errors / seconds,
            throttled: totals.throttled / seconds,
            read_latency,
            write_latency,
            query_latency,
            storage_bytes: column.storage_bytes,
        });
    }
    points
}

/// `None` for an empty histogram.
pub(super) fn percentiles(latency: &Latency) -> Option<Percentiles> {
    Some(Percentiles { p50: latency.quantile_ms(0.5)?, p99: latency.quantile_ms(0.99)? })
}

/// The hottest keys of the tables that exist. A prefix precedes a key that has the same traffic.
pub(super) fn hot_keys(window: &Window, query: &HotKeyQuery, exists: impl Fn(TableId) -> bool) -> Vec<HotKeyView> {
    let seconds: f64 = window.columns().map(Column::seconds).sum();
    let mut traffic: BTreeMap<TableId, f64> = BTreeMap::new();
    for range in window.columns().flat_map(|column| column.heat.ranges.iter()) {
        *traffic.entry(range.table).or_default() += range.counts.of(query.metric);
    }
    let mut keys: Vec<_> = sum_keys(window.columns().map(|column| (&column.heat, 1.0))).into_iter().collect();
    keys.retain(|((table, _), counts)| query.table.is_none_or(|only| only == *table) && counts.of(query.metric) > 0.0 && exists(*table));
    keys.sort_by(|a, b| b.1.of(query.metric).total_cmp(&a.1.of(query.metric)));
    keys.truncate(query.limit as usize);
    let mut views = Vec::with_capacity(keys.len());
    for ((table, key), counts) in keys {
        let [reads, writes, read_bytes, written_bytes] = counts.times(1.0 / seconds).0;
        let own = counts.of(query.metric);
        let share = own / traffic.get(&table).map_or(own, |total| total.max(own));
        views.push(HotKeyView { table, key: HexKey(Bytes::copy_from_slice(key)), reads, writes, read_bytes, written_bytes, share });
    }
    views
}
