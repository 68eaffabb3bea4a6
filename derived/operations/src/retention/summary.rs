//! The value of one row of a roll-up, and how further samples are merged into it.

use common::schema::Resolution;
use common::time::Micros;
use common::{Error, Result};
use series_model::key::{HISTOGRAM_OFFSET, rollup_key};
use series_model::{HistogramRollup, InclusiveTimeRange, Rollup, Series, is_stale};
use std::collections::BTreeMap;

/// Values by their row keys in a roll-up table.
pub(super) type Rows<T> = BTreeMap<Vec<u8>, T>;

/// The aggregates of consecutive samples of one kind.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Summary {
    Floats(Rollup),
    Histograms(Box<HistogramRollup>),
}

impl Summary {
    /// The rows of a series that was selected from a roll-up table.
    pub(super) fn stored(series: &Series) -> Result<Rows<Self>> {
        let key = |time| rollup_key(&series.name, &series.labels, time);
        let mut rows: Rows<Self> = series.timed_rollups().map(|(time, rollup)| (key(time), Self::Floats(*rollup))).collect();
        for (time, value) in &series.composites {
            rows.insert(key(*time), Self::Histograms(Box::new(HistogramRollup::from_composite(*time, value).map_err(damaged)?)));
        }
        Ok(rows)
    }

    /// The samples of a series in time order, each by itself, under the rows that they belong to.
    pub(super) fn of_samples(series: &Series, resolution: Resolution) -> Result<Rows<Vec<Self>>> {
        let (mut rows, start) = (BTreeMap::<i64, Vec<Self>>::new(), |time| resolution.floor(Micros(time)).0);
        for (&time, &value) in series.times.iter().zip(&series.values).filter(|(_, value)| !is_stale(**value)) {
            rows.entry(start(time)).or_default().push(Self::Floats(Rollup::new(time, value)));
        }
        for (time, histogram) in series.histograms().map_err(damaged)? {
            rows.entry(start(time) + HISTOGRAM_OFFSET).or_default().push(Self::Histograms(Box::new(HistogramRollup::new(time, histogram))));
        }
        Ok(rows.into_iter().map(|(time, samples)| (rollup_key(&series.name, &series.labels, time), samples)).collect())
    }

    /// The times of its first and its last sample.
    pub(super) fn times(&self) -> InclusiveTimeRange {
        match self {
            Self::Floats(rollup) => InclusiveTimeRange::new(rollup.first_time, rollup.last_time),
            Self::Histograms(rollup) => InclusiveTimeRange::new(rollup.first_time, rollup.last_time),
        }
    }

    /// Joins summaries of one row, which are in time order.
    pub(super) fn concatenate<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Option<Self> {
        let mut parts = parts.into_iter();
        let mut total = parts.next()?.clone();
        for part in parts {
            match (&mut total, part) {
                (Self::Floats(total), Self::Floats(part)) => total.append(part),
                (Self::Histograms(total), Self::Histograms(part)) => total.append(part),
                _ => return None,
            }
        }
        Some(total)
    }

    /// The samples before, among and after those of this summary.
    pub(super) fn split<'a>(&self, samples: &'a [Self]) -> [&'a [Self]; 3] {
        let (before, rest) = samples.split_at(samples.partition_point(|sample| sample.times().min < self.times().min));
        let (among, after) = rest.split_at(rest.partition_point(|sample| sample.times().min <= self.times().max));
        [before, among, after]
    }

    /// Whether samples include those of this summary, judging by its ends and its count.
    pub(super) fn is_part_of(&self, samples: &[Self]) -> bool {
        let count = match self {
            Self::Floats(rollup) => rollup.count,
            Self::Histograms(rollup) => rollup.count,
        };
        let [_, among, _] = self.split(samples);
        let ends = among.first().zip(among.last()).map(|(first, last)| first.times().union(last.times()));
        ends == Some(self.times()) && among.len() as u64 >= count
    }
}

pub(super) fn damaged(cause: series_model::Error) -> Error {
    Error::corrupt(format!("cannot roll up a native histogram: {cause}"))
}
