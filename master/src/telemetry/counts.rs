//! Row and byte counts. They are fractional, because a report is spread over several steps and key ranges.

use protocol::rpc::master::telemetry::{Activity, Metric};
use serde::{Deserialize, Serialize};
use std::iter::Sum;
use std::ops::AddAssign;

/// Rows read, rows written, bytes read and bytes written. None is negative.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Counts(pub(super) [f64; 4]);

impl Counts {
    pub(super) fn of(self, metric: Metric) -> f64 {
        let [reads, writes, read_bytes, written_bytes] = self.0;
        match metric {
            Metric::Rows => reads + writes,
            Metric::Reads => reads,
            Metric::Writes => writes,
            Metric::Bytes => read_bytes + written_bytes,
            Metric::ReadBytes => read_bytes,
            Metric::WrittenBytes => written_bytes,
        }
    }

    pub(super) fn times(self, factor: f64) -> Self {
        Self(self.0.map(|count| count * factor))
    }

    pub(super) fn saturating_sub(self, other: Self) -> Self {
        self.zip(other, |a, b| (a - b).max(0.0))
    }

    pub(super) fn at_most(self, other: Self) -> Self {
        self.zip(other, f64::min)
    }

    /// The largest share that one of the counts has in `total`. It ranks traffic for all metrics at once.
    pub(super) fn share_of(self, total: Self) -> f64 {
        self.zip(total, |count, total| if total > 0.0 { count / total } else { 0.0 }).0.into_iter().fold(0.0, f64::max)
    }

    fn zip(self, other: Self, combine: impl Fn(f64, f64) -> f64) -> Self {
        let (a, b) = (self.0, other.0);
        Self([combine(a[0], b[0]), combine(a[1], b[1]), combine(a[2], b[2]), combine(a[3], b[3])])
    }
}

impl From<Activity> for Counts {
    fn from(activity: Activity) -> Self {
        Self([activity.reads as f64, activity.writes as f64, activity.read_bytes as f64, activity.written_bytes as f64])
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        *self = self.zip(other, |a, b| a + b);
    }
}

impl Sum for Counts {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, counts| sum.zip(counts, |a, b| a + b))
    }
}
