//! The MVCC versions of one series, and their merge.

use series_model::{Composite, InclusiveTimeRange, Rollup, STALE_NAN};
use std::cmp::Reverse;
use std::ops::Range;

/// Samples and tombstones of one series, in columns of equal length.
///
/// They are *sorted* if times ascend, and seqs descend within a time. To merge sources, let each append, then call [`Self::sort`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Versions {
    /// The sample times.
    pub times: Vec<i64>,
    /// The values. A tombstone has 0, and a composite value has the stale marker.
    pub values: Vec<f64>,
    /// The seq of each write.
    pub seqs: Vec<u64>,
    /// Whether each version is a tombstone.
    pub deleted: Vec<bool>,
    /// The composite values. This column may end after the last of them, so a series of floats does not pay for it.
    pub composites: Vec<Option<Composite>>,
    /// In a roll-up table, the roll-ups. This column may end early too, and other versions have a placeholder.
    pub rollups: Vec<Rollup>,
}

/// Runs the same statement on all columns. Those that may end early are skipped if they are empty, and are padded otherwise.
macro_rules! each_column {
    ($versions:expr, |$column:ident| $body:expr) => {{
        if !$versions.composites.is_empty() {
            $versions.composites.resize($versions.times.len(), None);
            each_column!($versions, $column, $body, composites);
        }
        if !$versions.rollups.is_empty() {
            $versions.rollups.resize($versions.times.len(), Rollup::default());
            each_column!($versions, $column, $body, rollups);
        }
        each_column!($versions, $column, $body, times values seqs deleted)
    }};
    ($versions:expr, $column:ident, $body:expr, $($field:ident)*) => {{
        $(let $column = &mut $versions.$field; $body;)*
    }};
}

impl Versions {
    /// The number of versions.
    #[inline]
    pub fn len(&self) -> usize {
        self.times.len()
    }

    /// Whether there are no versions.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.times.is_empty()
    }

    /// Removes all versions and keeps the memory.
    pub fn clear(&mut self) {
        self.truncate(0);
    }

    /// Keeps the first `count` versions.
    pub fn truncate(&mut self, count: usize) {
        each_column!(self, |column| column.truncate(count));
    }

    /// Appends a sample, or a tombstone for `None`.
    #[inline]
    pub fn push(&mut self, time: i64, value: Option<f64>, seq: u64) {
        self.times.push(time);
        self.values.push(value.unwrap_or(0.0));
        self.seqs.push(seq);
        self.deleted.push(value.is_none());
    }

    /// Appends a sample with a composite value.
    pub fn push_composite(&mut self, time: i64, composite: Composite, seq: u64) {
        self.composites.resize(self.len(), None);
        self.composites.push(Some(composite));
        self.push(time, Some(STALE_NAN), seq);
    }

    /// Appends the roll-up of the interval that starts at `time`.
    pub fn push_rollup(&mut self, time: i64, rollup: Rollup, seq: u64) {
        self.rollups.resize(self.len(), Rollup::default());
        self.rollups.push(rollup);
        self.push(time, Some(0.0), seq);
    }

    /// The roll-ups of a part. Like their column, the slice may end early.
    #[inline]
    pub fn rollups_in(&self, part: Range<usize>) -> &[Rollup] {
        self.rollups.get(part.start..part.end.min(self.rollups.len())).unwrap_or_default()
    }

    /// The composite value of a version, if it has one.
    #[inline]
    pub fn composite(&self, at: usize) -> Option<&Composite> {
        self.composites.get(at)?.as_ref()
    }

    /// The composite values of a part. Like their column, the slice may end early.
    #[inline]
    pub fn composites_in(&self, part: Range<usize>) -> &[Option<Composite>] {
        self.composites.get(part.start..part.end.min(self.composites.len())).unwrap_or_default()
    }

    /// The end of the longest prefix of `part` whose composite values fit into `bytes`. The first version always fits.
    pub fn end_within(&self, part: Range<usize>, bytes: usize) -> usize {
        let mut used = 0;
        let overflows = |composite: &Option<Composite>| {
            used += composite.as_ref().map_or(0, Composite::memory_bytes);
            used > bytes
        };
        self.composites_in(part.clone()).iter().position(overflows).map_or(part.end, |count| part.start + count.max(1))
    }

    /// The number of float versions that would take about as much memory and work as these versions.
    #[inline]
    pub fn weight(&self) -> usize {
        let composites: usize = self.composites.iter().flatten().map(Composite::memory_bytes).sum();
        self.len() + (composites + size_of_val(self.rollups.as_slice())) / size_of::<(i64, f64)>()
    }

    /// Appends a part of `other`.
    pub fn extend_from(&mut self, other: &Self, part: Range<usize>) {
        if !other.composites.is_empty() {
            self.composites.resize(self.len(), None);
            self.composites.extend_from_slice(other.composites_in(part.clone()));
        }
        if !other.rollups.is_empty() {
            self.rollups.resize(self.len(), Rollup::default());
            self.rollups.extend_from_slice(other.rollups_in(part.clone()));
        }
        self.times.extend_from_slice(&other.times[part.clone()]);
        self.values.extend_from_slice(&other.values[part.clone()]);
        self.seqs.extend_from_slice(&other.seqs[part.clone()]);
        self.deleted.extend_from_slice(&other.deleted[part]);
    }

    /// The first and the last time of sorted versions.
    pub fn time_range(&self) -> InclusiveTimeRange {
        self.times.first().zip(self.times.last()).map_or(InclusiveTimeRange::EMPTY, |(min, max)| InclusiveTimeRange::new(*min, *max))
    }

    /// Sorts the versions by merging their sorted runs. Of versions with equal time and seq, the last one stays.
    pub fn sort(&mut self) {
        self.sort_from(0);
    }

    pub(crate) fn sort_from(&mut self, start: usize) {
        if self.is_sorted(start..self.len()) {
            return;
        }
        let mut order: Vec<_> = (start..self.len()).map(|at| (self.times[at], Reverse(self.seqs[at]), Reverse(at))).collect();
        order.sort();
        order.dedup_by_key(|(time, seq, _)| (*time, *seq));
        each_column!(self, |column| {
            let mut unsorted = column.split_off(start);
            column.extend(order.iter().map(|(_, _, Reverse(at))| std::mem::take(&mut unsorted[at - start])));
        });
    }

    pub(crate) fn is_sorted(&self, part: Range<usize>) -> bool {
        let (times, seqs) = (&self.times[part.clone()], &self.seqs[part]);
        times.is_sorted_by(|a, b| a < b) || times.iter().zip(seqs.iter().map(Reverse)).is_sorted_by(|a, b| a < b)
    }

    pub(crate) fn reverse_from(&mut self, start: usize) {
        each_column!(self, |column| column[start..].reverse());
    }

    /// Keeps the sorted versions that are within `times`.
    pub fn clip(&mut self, times: InclusiveTimeRange) {
        self.clip_from(0, times);
    }

    pub(crate) fn clip_from(&mut self, start: usize, times: InclusiveTimeRange) {
        let kept = times.positions(&self.times[start..]);
        self.truncate(start + kept.end);
        each_column!(self, |column| column.drain(start..start + kept.start));
    }

    /// Keeps the versions for which `keep(time, seq)` holds.
    pub fn retain(&mut self, mut keep: impl FnMut(i64, u64) -> bool) {
        self.retain_versions(|time, seq, _| keep(time, seq));
    }

    fn retain_versions(&mut self, mut keep: impl FnMut(i64, u64, bool) -> bool) {
        let mut kept = 0;
        for at in 0..self.len() {
            if keep(self.times[at], self.seqs[at], self.deleted[at]) {
                if kept != at {
                    each_column!(self, |column| column.swap(kept, at));
                }
                kept += 1;
            }
        }
        self.truncate(kept);
    }

    /// Applies a range delete, which removes the versions with a lower seq.
    pub fn delete_range(&mut self, times: InclusiveTimeRange, delete_seq: u64) {
        if !times.is_empty() {
            self.retain(|time, seq| seq >= delete_seq || !times.contains(time));
        }
    }

    /// Reduces sorted versions to the samples that a read at seq `at` sees.
    pub fn keep_visible(&mut self, at: u64) {
        let are_live = self.seqs.iter().all(|seq| *seq <= at) && !self.deleted.contains(&true);
        if are_live && self.times.is_sorted_by(|a, b| a < b) {
            return self.truncate(self.len());
        }
        let mut previous = None;
        self.retain_versions(|time, seq, deleted| seq <= at && previous.replace(time) != Some(time) && !deleted);
    }
}
