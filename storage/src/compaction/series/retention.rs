//! Sample retention: which versions a merge keeps, and with which seqs.
//!
//! A version stays if some readable seq sees it. Its seq is then raised as far as nothing can tell the difference, because equal seqs
//! take no space. A seq never passes a readable seq, a range delete, or a seq of an overlapping SSTable outside the merge.
//! Memtables do not matter: their seqs are above those of all SSTables.

use crate::compaction::{SnapshotList, keys_meet};
use crate::format::SstableRef;
use crate::range_delete::RangeDelete;
use crate::read::FragmentedTombstones;
use crate::series::key_bounds;
use common::ids::Seq;
use series_model::{InclusiveTimeRange, KeyBounds, key};
use series_store::Versions;
use std::collections::BTreeSet;

/// The rule of one merge.
#[derive(Debug)]
pub(crate) struct SampleRetention {
    points: SnapshotList,
    /// The SSTables outside the merge that may have other versions of its samples.
    outside: Vec<SstableRef>,
    /// The seqs that others are raised to, ascending. Seqs above the last one stay as they are.
    boundaries: Vec<u64>,
    /// All flushed range deletes, as disjoint ranges in key order with their ascending seqs.
    fragments: Vec<(KeyBounds, Vec<Seq>)>,
    /// The range deletes that hide a version which was kept.
    needed: BTreeSet<Seq>,
    kept: Versions,
}

impl SampleRetention {
    /// For a merge of `inputs`. `others` are the tablet's other SSTables, and `deletes` are the range deletes of both.
    pub(crate) fn new(points: SnapshotList, inputs: &[&SstableRef], others: &[&SstableRef], deletes: Vec<RangeDelete>) -> Self {
        let overlaps = |other: &&SstableRef| {
            (other.keys.is_some() || other.delete_keys.is_some()) && inputs.iter().any(|input| keys_meet(other, input))
        };
        let outside: Vec<SstableRef> = others.iter().copied().filter(overlaps).cloned().collect();
        let highest = inputs.iter().map(|input| input.seqs.1).max().unwrap_or_default().min(points.floor());
        let touches = |delete: &&RangeDelete| inputs.iter().any(|input| input.within(&delete.range).is_some());
        let newer = outside.iter().map(|file| file.seqs.0).chain(deletes.iter().filter(touches).map(|delete| delete.seq));
        let boundaries = newer.map(|seq| seq.0.saturating_sub(1)).chain(points.all().map(|point| point.0));
        let boundaries: BTreeSet<u64> = boundaries.map(|seq| seq.min(highest.0)).collect();
        let fragments =
            FragmentedTombstones::new(deletes).fragments().iter().map(|(range, seqs)| (key_bounds(range), seqs.clone())).collect();
        Self { points, outside, boundaries: Vec::from_iter(boundaries), fragments, needed: BTreeSet::new(), kept: Versions::default() }
    }

    pub(super) fn needed_deletes(&self) -> impl Iterator<Item = Seq> {
        self.needed.iter().copied()
    }

    /// Reduces sorted versions of a series to those that stay.
    pub(super) fn apply(&mut self, name: &str, labels: &str, versions: &mut Versions) {
        let deleted = self.deleted_times(name, labels);
        if !deleted.is_empty() || versions.deleted.contains(&true) || !versions.times.is_sorted_by(|a, b| a < b) {
            self.drop_obsolete(name, labels, versions, &deleted);
        }
        self.raise(&mut versions.seqs);
    }

    /// The fragments that cover some of a series: the times, ascending, and the fragment's position.
    fn deleted_times(&self, name: &str, labels: &str) -> Vec<(InclusiveTimeRange, usize)> {
        let ends_before = |keys: &KeyBounds| keys.end.as_ref().is_some_and(|end| key::first_time_from(name, labels, end) == Some(i64::MIN));
        let first = self.fragments.partition_point(|(keys, _)| ends_before(keys));
        let reached = self.fragments[first..].iter().take_while(|(keys, _)| key::first_time_from(name, labels, &keys.start).is_some());
        reached.map(|(keys, _)| keys.times(name, labels)).zip(first..).filter(|(times, _)| !times.is_empty()).collect()
    }

    fn drop_obsolete(&mut self, name: &str, labels: &str, versions: &mut Versions, deleted: &[(InclusiveTimeRange, usize)]) {
        self.kept.clear();
        let (mut start, mut visible) = (0, Vec::new());
        for run in versions.times.chunk_by(|a, b| a == b) {
            let time = run[0];
            let fragment = deleted.get(deleted.partition_point(|(times, _)| times.max < time)).filter(|(times, _)| times.min <= time);
            let covers = fragment.map_or(&[][..], |(_, at)| &self.fragments[*at].1);
            let mut replaced_at = Seq::MAX;
            for (at, seq) in (start..).zip(&versions.seqs[start..start + run.len()]) {
                let seq = Seq(*seq);
                let hiding = &covers[covers.partition_point(|cover| *cover <= seq)..];
                if self.points.separate(seq, hiding.first().map_or(replaced_at, |cover| replaced_at.min(*cover))) {
                    self.needed.extend(hiding);
                    visible.push(at);
                }
                replaced_at = seq;
            }
            let is_spent = |at: &mut usize| versions.deleted[*at] && self.hides_nothing(name, labels, time, Seq(versions.seqs[*at]));
            while visible.pop_if(is_spent).is_some() {}
            for at in visible.drain(..) {
                self.kept.extend_from(versions, at..at + 1);
            }
            start += run.len();
        }
        std::mem::swap(versions, &mut self.kept);
    }

    /// Whether a tombstone with no older version in the merge can be dropped.
    fn hides_nothing(&self, name: &str, labels: &str, time: i64, seq: Seq) -> bool {
        let may_be_hidden = |file: &SstableRef| {
            file.seqs.0 <= seq
                && file.event_times.is_none_or(|(first, last)| first.0 <= time && time <= last.0)
                && file.may_have(&key::row_key(name, labels, time))
        };
        seq <= self.points.floor() && !self.outside.iter().any(may_be_hidden)
    }

    fn raise(&self, seqs: &mut [u64]) {
        // The seqs from `known.0` up to `known.1` are raised to `known.1`. No outside SSTable begins between them.
        let (mut known, highest) = ((1, 0), self.boundaries.last().copied().unwrap_or(0));
        for seq in seqs.iter_mut().filter(|seq| **seq < highest) {
            if !(known.0..=known.1).contains(seq) {
                let is_interleaved = self.outside.iter().any(|file| (file.seqs.0..=file.seqs.1).contains(&Seq(*seq)));
                known = (*seq, if is_interleaved { *seq } else { self.boundaries[self.boundaries.partition_point(|bound| bound < seq)] });
            }
            *seq = known.1;
        }
    }
}
