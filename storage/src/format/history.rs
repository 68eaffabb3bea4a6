//! Tablet history: samples that map times to seqs, for reads and restores as of a time.
//!
//! Tablets that were merged had their own seqs before the merge, so each key range has its own samples.

use common::ids::Seq;
use common::key::KeyRange;
use common::time::Micros;
use common::version::VersionMap;
use serde::{Deserialize, Serialize};

const SECOND: i64 = 1_000_000;
/// The resolution in µs, and the number of samples that are kept at it, newest first. Each resolution divides the next one.
const TIERS: [(i64, usize); 6] =
    [(1, 4096), (SECOND, 3600), (10 * SECOND, 1080), (60 * SECOND, 1440), (600 * SECOND, 1008), (3600 * SECOND, usize::MAX)];

/// The state at `seq` is the state from `time` until the next sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Sample {
    time: Micros,
    seq: Seq,
}

/// The samples of one key range.
///
/// Invariants: there is a sample, and times and seqs rise. Within the range, every seq from the first sample's on is readable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredSpan", into = "StoredSpan")]
struct Span {
    range: KeyRange,
    samples: Vec<Sample>,
}

/// Each sample is stored as its difference from the previous one, modulo 2^64.
#[derive(Serialize, Deserialize)]
struct StoredSpan(KeyRange, Vec<(i64, u64)>);

impl From<Span> for StoredSpan {
    fn from(span: Span) -> Self {
        let mut last = Sample { time: Micros(0), seq: Seq::ZERO };
        let difference = |sample: Sample| {
            let before = std::mem::replace(&mut last, sample);
            (sample.time.0.wrapping_sub(before.time.0), sample.seq.0.wrapping_sub(before.seq.0))
        };
        Self(span.range, span.samples.into_iter().map(difference).collect())
    }
}

impl From<StoredSpan> for Span {
    fn from(StoredSpan(range, differences): StoredSpan) -> Self {
        let mut last = Sample { time: Micros(0), seq: Seq::ZERO };
        let sum = |(time, seq): (i64, u64)| {
            last = Sample { time: Micros(last.time.0.wrapping_add(time)), seq: Seq(last.seq.0.wrapping_add(seq)) };
            last
        };
        Self { range, samples: differences.into_iter().map(sum).collect() }
    }
}

impl Span {
    fn record(&mut self, time: Micros, seq: Seq) {
        match self.samples.last_mut() {
            Some(last) if seq <= last.seq => {}
            // Time never goes back.
            Some(last) if time <= last.time => last.seq = seq,
            _ => self.samples.push(Sample { time, seq }),
        }
    }

    /// The index of the sample that holds at `time`.
    fn position(&self, time: Micros) -> Option<usize> {
        self.samples.partition_point(|sample| sample.time <= time).checked_sub(1)
    }

    /// The time up to which the sample that holds at `time` has all writes, if a dropped sample may lie between the two.
    fn complete_until(&self, time: Micros) -> Option<Micros> {
        let at = self.position(time)?;
        let (own, next) = (self.samples[at], self.samples.get(at + 1)?);
        let mut later = self.samples.len() - at - 1;
        let (resolution, _) = TIERS.into_iter().find(|(_, count)| later.checked_sub(*count).inspect(|rest| later = *rest).is_none())?;
        let exact = Micros(next.time.0.saturating_sub(1).div_euclid(resolution) * resolution);
        (exact < time && own.seq.next() < next.seq).then_some(exact)
    }

    /// Keeps the last sample of each interval of its tier, so that multiples of the resolution stay exact. The first sample stays.
    fn thin(&mut self) {
        let (mut tier, mut in_tier) = (0, 0);
        let mut kept: Vec<Sample> = Vec::with_capacity(self.samples.len());
        for (index, sample) in self.samples.iter().enumerate().rev() {
            let (resolution, count) = TIERS[tier];
            let interval = |sample: &Sample| sample.time.0.saturating_sub(1).div_euclid(resolution);
            if index > 0 && kept.last().is_some_and(|later| interval(later) == interval(sample)) {
                continue;
            }
            kept.push(*sample);
            in_tier += 1;
            if in_tier == count {
                (tier, in_tier) = (tier + 1, 0);
            }
        }
        kept.reverse();
        self.samples = kept;
    }
}

/// The history of a tablet. Its spans are in key order, and make up the tablet's range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    spans: Vec<Span>,
}

impl History {
    /// A history that begins with the state at `seq`.
    pub(crate) fn new(range: KeyRange, time: Micros, seq: Seq) -> Self {
        Self { spans: vec![Span { range, samples: vec![Sample { time, seq }] }] }
    }

    /// Notes that `seq` is visible from `time` on. A seq that is not new is ignored.
    pub(crate) fn record(&mut self, time: Micros, seq: Seq) {
        self.spans.iter_mut().for_each(|span| span.record(time, seq));
    }

    /// The earliest time that it has for all keys.
    pub(crate) fn start(&self) -> Micros {
        self.spans.iter().filter_map(|span| span.samples.first()).map(|first| first.time).max().unwrap_or(Micros::MAX)
    }

    /// The lowest seq that it needs.
    pub(crate) fn floor(&self) -> Seq {
        self.spans.iter().filter_map(|span| span.samples.first()).map(|first| first.seq).min().unwrap_or(Seq::MAX)
    }

    /// The seqs at `time`. `None` before [`Self::start`].
    pub(crate) fn version_at(&self, time: Micros) -> Option<VersionMap> {
        let entry = |span: &Span| Some((span.range.clone(), span.samples[span.position(time)?].seq));
        self.spans.iter().map(entry).collect::<Option<_>>().map(VersionMap::from_ranges)
    }

    /// The earlier time up to which the version at `time` has all writes. `None` if it is exact.
    pub(crate) fn complete_until(&self, time: Micros) -> Option<Micros> {
        self.spans.iter().filter_map(|span| span.complete_until(time)).min()
    }

    /// Whether `seq` is readable in all key ranges for which `is_read` holds.
    pub(crate) fn retains(&self, seq: Seq, is_read: impl Fn(&KeyRange) -> bool) -> bool {
        self.spans.iter().filter(|span| is_read(&span.range)).all(|span| span.samples.first().is_some_and(|first| first.seq <= seq))
    }

    /// Forgets the states that had ended by `before`, and thins the older samples.
    pub(crate) fn expire(&mut self, before: Micros) {
        for span in &mut self.spans {
            let first = span.position(before).unwrap_or(0);
            span.samples.drain(..first);
            span.thin();
        }
        self.join_equal();
    }

    /// Forgets the states below `horizon`, except the newest one.
    pub(crate) fn forget_below(&mut self, horizon: Seq) {
        for span in &mut self.spans {
            let first = span.samples.partition_point(|sample| sample.seq < horizon).min(span.samples.len().saturating_sub(1));
            span.samples.drain(..first);
        }
        self.join_equal();
    }

    /// Forgets the states in which the spans differ, and with them the bounds of merged tablets, which are prefixes of row keys.
    pub(crate) fn forget_bounds(&mut self) {
        self.spans.dedup_by(|right, left| {
            let mut shared = Vec::new();
            for (own, other) in left.samples.iter().rev().zip(right.samples.iter().rev()) {
                // All spans end at the tablet's newest seq, but may have reached it at different times.
                if own.seq == other.seq || shared.is_empty() {
                    shared.push(Sample { time: own.time.max(other.time), seq: own.seq.max(other.seq) });
                }
                if own != other {
                    break;
                }
            }
            shared.reverse();
            (left.samples, left.range.end) = (shared, right.range.end.take());
            true
        });
    }

    /// The history of the keys in `version`, up to that version. From `time` on, their state is the one at `seq`.
    pub(crate) fn up_to(&self, version: &VersionMap, time: Micros, seq: Seq) -> Self {
        let mut spans = Vec::new();
        for span in &self.spans {
            for (range, cap) in version.within(&span.range).entries() {
                let samples = span.samples.iter().copied().take_while(|sample| sample.seq <= *cap).collect();
                spans.push(Span { range: range.clone(), samples });
            }
        }
        let mut history = Self { spans };
        history.record(time, seq);
        history
    }

    /// The history of a merge with the right neighbour, whose seqs continue from `flushed`.
    pub(crate) fn join(mut self, right: Self, flushed: Seq) -> Self {
        self.spans.extend(right.spans);
        self.record(Micros::MIN, flushed);
        self.join_equal();
        self
    }

    fn join_equal(&mut self) {
        self.spans.dedup_by(|right, left| {
            let is_equal = left.samples == right.samples;
            if is_equal {
                left.range.end = right.range.end.take();
            }
            is_equal
        });
    }

    /// Whether its invariants hold for a tablet with this range.
    pub(super) fn is_valid(&self, range: &KeyRange) -> bool {
        let rises = |span: &Span| span.samples.windows(2).all(|pair| pair[0].time < pair[1].time && pair[0].seq < pair[1].seq);
        self.spans.iter().all(rises) && self.version_at(Micros::MAX).is_some_and(|version| version.covers(range))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thinning_bounds_the_samples_and_keeps_round_times_exact() {
        // One commit every 0.3 s for a day.
        let (step, commits) = (300_000, 288_000);
        let mut history = History::new(KeyRange::ALL, Micros(0), Seq::ZERO);
        for commit in 1..=commits {
            history.record(Micros(commit * step), Seq(commit as u64));
            if commit % 20_000 == 0 {
                history.expire(Micros::MIN);
            }
        }
        history.expire(Micros::MIN);
        assert!(history.spans[0].samples.len() < 10_500 && history.is_valid(&KeyRange::ALL));
        let seq_at = |time: i64| history.version_at(Micros(time)).unwrap().single().unwrap().0 as i64;
        let end = commits * step;
        for (resolution, back) in [(step, 4_000), (SECOND, 3_600), (10 * SECOND, 1_080), (60 * SECOND, 1_440)] {
            for time in (0..=back).map(|n| end - n * resolution) {
                assert_eq!((seq_at(time), history.complete_until(Micros(time))), (time / step, None), "at {time}");
            }
        }
        assert!((0..end).step_by(7_654_321).all(|time| seq_at(time) <= time / step), "no later write is ever shown");
        for time in (0..end).step_by(7_654_321) {
            let reported = history.complete_until(Micros(time)).map_or(time, |until| until.0);
            assert!(seq_at(time) >= reported / step && time - reported < 60 * SECOND, "at {time}");
        }
    }

    #[test]
    fn expiry_keeps_the_state_at_the_cutoff() {
        let mut history = History::new(KeyRange::ALL, Micros(10), Seq(1));
        history.record(Micros(20), Seq(2));
        history.record(Micros(15), Seq(3));
        history.record(Micros(30), Seq(4));
        history.expire(Micros(25));
        assert_eq!((history.start(), history.floor(), history.version_at(Micros(19))), (Micros(20), Seq(3), None));
        history.forget_below(Seq(9));
        assert_eq!((history.start(), history.floor()), (Micros(30), Seq(4)));
    }
}
