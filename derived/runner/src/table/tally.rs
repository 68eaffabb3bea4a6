//! Row tallies: the counts and checksums of the rows that a run removes and adds, summed by time interval.
//!
//! The intervals end where window records do, so each interval belongs to at most one record. Tallies of disjoint rows can be merged.

use common::time::Micros;
use common::version::RangeSet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The time and checksum of one row or merge part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowDigest {
    /// When; anything for a table without windows.
    pub time: Micros,
    /// Its [`super::stored_row::checksum`].
    pub checksum: u64,
}

/// A number of rows, with the wrapping sum of their checksums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// The number of rows.
    pub rows: u64,
    /// The sum of their checksums.
    pub checksum: u64,
}

impl Tally {
    fn plus(self, other: Self) -> Self {
        Self { rows: self.rows + other.rows, checksum: self.checksum.wrapping_add(other.checksum) }
    }
}

/// Tallies by the start of their interval, in µs.
type ByInterval = BTreeMap<i64, Tally>;

/// The tallies of the rows that a run replaces, and of the rows that replace them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tallies {
    before: ByInterval,
    after: ByInterval,
}

impl Tallies {
    /// Counts rows. `boundaries` are sorted, and the same in every call.
    pub fn add(&mut self, boundaries: &[Micros], before: &[RowDigest], after: &[RowDigest]) {
        for (tallies, rows) in [(&mut self.before, before), (&mut self.after, after)] {
            for row in rows {
                let earlier = &boundaries[..boundaries.partition_point(|boundary| *boundary <= row.time)];
                add_to(tallies, earlier.last().unwrap_or(&Micros::MIN).0, Tally { rows: 1, checksum: row.checksum });
            }
        }
    }

    /// Adds the tallies of other rows, which were counted with the same boundaries.
    pub fn merge(&mut self, other: Self) {
        other.before.into_iter().for_each(|(start, tally)| add_to(&mut self.before, start, tally));
        other.after.into_iter().for_each(|(start, tally)| add_to(&mut self.after, start, tally));
    }

    /// The replaced rows in `times`, whose ranges are unbounded or end at boundaries.
    #[must_use]
    pub fn before(&self, times: &RangeSet) -> Tally {
        sum(&self.before, times)
    }

    /// The rows that replace them.
    #[must_use]
    pub fn after(&self, times: &RangeSet) -> Tally {
        sum(&self.after, times)
    }
}

fn add_to(tallies: &mut ByInterval, start: i64, tally: Tally) {
    let sum = tallies.entry(start).or_default();
    *sum = sum.plus(tally);
}

fn sum(tallies: &ByInterval, times: &RangeSet) -> Tally {
    let within = times.ranges().iter().flat_map(|(start, end)| tallies.range(start.0..end.0));
    within.fold(Tally::default(), |sum, (_, tally)| sum.plus(*tally))
}
