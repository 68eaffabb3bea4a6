//! At which event times, and between which seqs, the rows of a memtable were written: who follows changes asks that far more often than
//! for the rows.

use common::ids::Seq;
use common::time::{MINUTE_MICROS, Micros};
use std::collections::BTreeMap;

/// Samples are tracked for this many minutes. A minute takes far more memory than a sample, and no budget counts it.
const MAX_SAMPLE_MINUTES: usize = 1 << 14;

/// The lowest and the highest of some values.
type Span<T> = (T, T);

/// The event times and seqs of the rows that were written to a memtable.
#[derive(Debug, Default)]
pub(crate) struct WrittenTimes {
    /// By minutes since 1970.
    minutes: BTreeMap<i64, (Span<Micros>, Span<Seq>)>,
    /// Seqs of what has no time, or none that was looked at.
    untold: Option<Span<Seq>>,
}

fn joined<T: Ord + Copy>(a: Span<T>, b: Span<T>) -> Span<T> {
    (a.0.min(b.0), a.1.max(b.1))
}

impl WrittenTimes {
    /// A row with this event time in its key was written or deleted.
    pub(crate) fn add(&mut self, seq: Seq, time: Option<Micros>) {
        let Some(time) = time else { return self.add_untold((seq, seq)) };
        let minute = self.minutes.entry(time.0.div_euclid(MINUTE_MICROS)).or_insert(((time, time), (seq, seq)));
        *minute = (joined(minute.0, (time, time)), joined(minute.1, (seq, seq)));
    }

    /// Samples of these times were written.
    pub(crate) fn add_samples(&mut self, seq: Seq, times: &[i64]) {
        // A batch mostly lies within a minute, and then touches only the minutes of its ends.
        let (first, last) = times.iter().fold((i64::MAX, i64::MIN), |span, time| joined(span, (*time, *time)));
        let ends = [first, last];
        let distinct = if last.abs_diff(first) < MINUTE_MICROS as u64 { &ends } else { times };
        // The series of a batch mostly repeat the same minutes. A prime number of slots suits any scrape interval.
        let mut recorded = [i64::MIN; 1021];
        for run in distinct.chunk_by(|a, b| a.div_euclid(MINUTE_MICROS) == b.div_euclid(MINUTE_MICROS)) {
            let number = run[0].div_euclid(MINUTE_MICROS);
            let slot = number.unsigned_abs() as usize % recorded.len();
            if std::mem::replace(&mut recorded[slot], number) == number {
                continue;
            }
            if self.minutes.len() >= MAX_SAMPLE_MINUTES && !self.minutes.contains_key(&number) {
                return self.add_untold((seq, seq));
            }
            let start = number.saturating_mul(MINUTE_MICROS);
            let span = (Micros(start.max(first)), Micros(start.saturating_add(MINUTE_MICROS - 1).min(last)));
            let minute = self.minutes.entry(number).or_insert((span, (seq, seq)));
            *minute = (joined(minute.0, span), joined(minute.1, (seq, seq)));
        }
    }

    /// What has these seqs may have changed rows of any time.
    pub(crate) fn add_untold(&mut self, seqs: Span<Seq>) {
        self.untold = Some(self.untold.map_or(seqs, |known| joined(known, seqs)));
    }

    /// The first and the last time of each minute that may have been written in `(from, to]`; `None`: any may have been.
    pub(crate) fn between(&self, from: Seq, to: Seq) -> Option<Vec<Span<Micros>>> {
        let meets = |(first, last): Span<Seq>| from < last && first <= to;
        let minutes = || self.minutes.values().filter(|(_, seqs)| meets(*seqs)).map(|(times, _)| *times).collect();
        (!self.untold.is_some_and(meets)).then(minutes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sparse_samples_take_bounded_memory() {
        let mut times = WrittenTimes::default();
        times.add_samples(Seq(1), &[7, 5]);
        assert_eq!(times.between(Seq(0), Seq(1)), Some(vec![(Micros(5), Micros(7))]));
        times.add_samples(Seq(2), &Vec::from_iter((0..20_000).map(|minute| minute * MINUTE_MICROS)));
        assert_eq!((times.minutes.len(), times.between(Seq(1), Seq(2))), (MAX_SAMPLE_MINUTES, None));
    }
}
