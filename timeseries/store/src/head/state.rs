//! The contents of the head, and its write path.

use super::buffers::{Buffers, SeriesKey};
use super::id_table::{GROUP, IdTable, NO_ID};
use super::label_sets::LabelSets;
use super::record::Value;
use crate::sorted;
use parking_lot::Mutex;
use series_model::{HOUR, InclusiveTimeRange, Interner, SampleBatch, hour_start};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The size and bounds of a head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeadStats {
    /// The number of series.
    pub series: usize,
    /// The number of versions written, including tombstones and duplicates.
    pub samples: u64,
    /// The bytes of memory in use. It never decreases.
    pub bytes: usize,
    /// The earliest and the latest time.
    pub times: InclusiveTimeRange,
    /// The lowest seq, or `u64::MAX` for an empty head.
    pub min_seq: u64,
    /// The highest seq.
    pub max_seq: u64,
}

impl Default for HeadStats {
    fn default() -> Self {
        Self { series: 0, samples: 0, bytes: 0, times: InclusiveTimeRange::EMPTY, min_seq: u64::MAX, max_seq: 0 }
    }
}

/// The series of one metric name.
#[derive(Default)]
pub(super) struct Metric {
    /// (series, label set), in order of creation.
    pub(super) series: Vec<(u32, u32)>,
    /// A prefix of `series` in key order. Reads extend it on demand.
    sorted: Mutex<Arc<Vec<u32>>>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) names: Interner,
    /// The ids of `names` in key order. Reads update it on demand.
    sorted_names: Mutex<Arc<Vec<u32>>>,
    pub(super) metrics: Vec<Metric>,
    pub(super) sets: LabelSets,
    pub(super) buffers: Buffers,
    table: IdTable,
    pub(super) stats: HeadStats,
    /// The highest seq of each hour.
    pub(super) hours: BTreeMap<i64, u64>,
    /// Whether a write had a lower seq than an earlier write.
    pub(super) seqs_unordered: bool,
}

impl State {
    pub(super) fn insert(&mut self, batch: &SampleBatch, seq: u64) {
        let names: Vec<u32> = batch.names().iter().map(|name| self.intern_name(name)).collect();
        let sets = self.sets.intern_all(batch.label_sets());
        let key = |at: usize| SeriesKey { name: names[batch.name_indexes()[at] as usize], set: sets[batch.label_indexes()[at] as usize] };
        let mut next = 0;
        for (at, composite) in batch.composites().iter().map(|(at, composite)| (*at as usize, composite)) {
            self.insert_floats(batch, next..at, key, seq);
            let id = self.buffers.add_composite(composite);
            self.append(self.table.hash(key(at)), key(at), batch.times()[at], id, seq);
            next = at + 1;
        }
        self.insert_floats(batch, next..batch.len(), key, seq);
        self.record_write(batch.times(), seq);
    }

    fn insert_floats(&mut self, batch: &SampleBatch, part: Range<usize>, key: impl Fn(usize) -> SeriesKey + Copy, seq: u64) {
        let (times, values) = (batch.times(), batch.values());
        let (mut at, mut previous) = (part.start, NO_ID);
        while at < part.end {
            // Senders tend to repeat their order, in which the series were numbered.
            if let Some(series) = [previous.wrapping_add(1), previous].into_iter().find(|series| self.buffers.has_key(*series, key(at))) {
                self.buffers.append(series, times[at], Some(values[at]), seq);
                (at, previous) = (at + 1, series);
                continue;
            }
            let group = at..part.end.min(at + GROUP);
            let (hashes, guesses) = self.table.guess(group.clone().map(key));
            self.buffers.preload(&guesses);
            for hash in &hashes[..group.len()] {
                previous = self.append(*hash, key(at), times[at], Some(values[at]), seq);
                at += 1;
            }
        }
    }

    pub(super) fn put(&mut self, name: &str, labels: &str, time: i64, value: Option<f64>, seq: u64) {
        let key = SeriesKey { name: self.intern_name(name), set: self.sets.intern(labels) };
        self.append(self.table.hash(key), key, time, value, seq);
        self.record_write(&[time], seq);
    }

    fn intern_name(&mut self, name: &str) -> u32 {
        let name = self.names.intern(name);
        if name as usize == self.metrics.len() {
            self.metrics.push(Metric::default());
        }
        name
    }

    /// Appends a version and returns its series, which is created if necessary.
    fn append(&mut self, hash: u32, key: SeriesKey, time: i64, value: impl Value, seq: u64) -> u32 {
        if let Some(series) = self.table.find(hash, |series| self.buffers.has_key(series, key)) {
            self.buffers.append(series, time, value, seq);
            return series;
        }
        if key.set == NO_ID {
            return NO_ID;
        }
        let series = self.buffers.create(key, time, value, seq);
        self.table.insert(hash, series);
        self.metrics[key.name as usize].series.push((series, key.set));
        series
    }

    fn record_write(&mut self, times: &[i64], seq: u64) {
        let (mut hour, mut bounds) = (InclusiveTimeRange::EMPTY, self.stats.times);
        for &time in times {
            bounds = bounds.union(InclusiveTimeRange::new(time, time));
            if !hour.contains(time) {
                hour = InclusiveTimeRange::new(hour_start(time), time.saturating_add(HOUR - 1 - time.rem_euclid(HOUR)));
                self.hours.entry(hour.min).and_modify(|highest| *highest = seq.max(*highest)).or_insert(seq);
            }
        }
        self.seqs_unordered |= seq < self.stats.max_seq;
        self.stats = HeadStats {
            series: self.buffers.len() as usize,
            samples: self.stats.samples + times.len() as u64,
            bytes: self.memory_bytes(),
            times: bounds,
            min_seq: self.stats.min_seq.min(seq),
            max_seq: self.stats.max_seq.max(seq),
        };
    }

    fn memory_bytes(&self) -> usize {
        // Estimates that include spare capacity.
        const METRIC_BYTES: usize = 128;
        const LIST_BYTES_PER_SERIES: usize = 16;
        const HOUR_BYTES: usize = 32;
        let lists = self.metrics.len() * METRIC_BYTES + self.buffers.len() as usize * LIST_BYTES_PER_SERIES + self.hours.len() * HOUR_BYTES;
        lists + self.names.memory_bytes() + self.sets.memory_bytes() + self.buffers.memory_bytes() + self.table.memory_bytes()
    }

    pub(super) fn find(&self, name: u32, set: u32) -> Option<u32> {
        let key = SeriesKey { name, set };
        self.table.find(self.table.hash(key), |series| self.buffers.has_key(series, key))
    }

    pub(super) fn find_by_text(&self, name: &str, labels: &str) -> Option<u32> {
        self.find(self.names.find(name.as_bytes())?, self.sets.find(labels)?)
    }

    pub(super) fn labels(&self, series: u32) -> &str {
        self.sets.get(self.buffers.key(series).set)
    }

    /// Sorts (series, label set) pairs of one metric, and returns the series.
    pub(super) fn sort(&self, series: impl Iterator<Item = (u32, u32)>) -> Vec<u32> {
        sorted::by_text(series.map(|(series, set)| (series, self.sets.get(set))))
    }

    /// All metric names in key order.
    pub(super) fn sorted_names(&self) -> Arc<Vec<u32>> {
        let mut sorted = self.sorted_names.lock();
        if sorted.len() < self.metrics.len() {
            *sorted = Arc::new(sorted::by_text((0..).zip(self.names.strings().iter())));
        }
        Arc::clone(&sorted)
    }

    /// All series of a metric in key order.
    pub(super) fn sorted_series(&self, name: u32) -> Arc<Vec<u32>> {
        let metric = &self.metrics[name as usize];
        let mut sorted = metric.sorted.lock();
        let added = &metric.series[sorted.len()..];
        if added.len() > sorted.len() / 8 {
            *sorted = Arc::new(self.sort(metric.series.iter().copied()));
        } else if !added.is_empty() {
            let (mut merged, mut rest) = (Vec::with_capacity(metric.series.len()), &sorted[..]);
            for series in self.sort(added.iter().copied()) {
                let (lower, higher) = rest.split_at(rest.partition_point(|other| self.labels(*other) < self.labels(series)));
                merged.extend_from_slice(lower);
                merged.push(series);
                rest = higher;
            }
            merged.extend_from_slice(rest);
            *sorted = Arc::new(merged);
        }
        Arc::clone(&sorted)
    }
}
