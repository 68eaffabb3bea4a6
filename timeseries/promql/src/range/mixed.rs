//! Windows that contain native histograms, and perhaps floats. Each function takes one type, takes both, or gives no result for a mix.

use super::function::RangeFunction;
use super::histogram_rollups::{self, outline};
use super::histogram_samples::{self, HistogramSample};
use super::rollups;
use super::samples::{Frame, has_changed};
use crate::context::{Note, Notes};
use crate::error::Result;
use crate::time::seconds;
use crate::vector::{ABSENT, Value, is_present};
use series_model::{HistogramRollup, Rollup};

/// The data in one position of a window.
pub(super) struct MixedFrame<'a> {
    pub floats: Frame<'a>,
    pub float_rollups: &'a [Rollup],
    pub histograms: &'a [HistogramSample],
    pub histogram_rollups: &'a [HistogramRollup],
}

impl MixedFrame<'_> {
    /// `of_floats` is the result for the floats alone.
    pub fn evaluate(&self, function: RangeFunction, of_floats: f64, notes: &mut Notes) -> Result<Value> {
        use RangeFunction::*;
        let Some(own) = self.outline() else { return Ok(Value::Float(of_floats)) };
        let first_float = self.float_rollups.first().map(|rollup| rollup.first_time).or(self.floats.times.first().copied());
        let last_float = self.floats.times.last().copied().or(self.float_rollups.last().map(|rollup| rollup.last_time));
        let second_last = self.histograms.iter().nth_back(1).map_or(own.first_time, |sample| sample.time);
        Ok(Value::Float(match function {
            Latest | Last | LatestTime | TimeOfLast if last_float > Some(own.last_time) => of_floats,
            First | TimeOfFirst if first_float.is_some_and(|time| time < own.first_time) => of_floats,
            Irate | Idelta if self.floats.times.iter().nth_back(1) > Some(&own.last_time) => of_floats,
            LatestTime | TimeOfLast => seconds(own.last_time),
            TimeOfFirst => seconds(own.first_time),
            Present => 1.0,
            Count => own.count as f64 + if is_present(of_floats) { of_floats } else { 0.0 },
            Changes => self.count_breaks(has_changed),
            Resets => self.count_breaks(|before, now| now < before),
            Latest | Last | First => return self.of_histograms(function, notes),
            Irate | Idelta if own.count > 1 && last_float < Some(second_last) => return self.of_histograms(function, notes),
            Sum | Avg | Rate | Increase | Delta | Irate | Idelta if last_float.is_none() => return self.of_histograms(function, notes),
            Sum | Avg | Rate | Increase | Delta | Irate | Idelta => {
                notes.insert(Note::MixedTypes);
                ABSENT
            }
            _ => {
                notes.extend(last_float.map(|_| Note::IgnoredHistograms));
                of_floats
            }
        }))
    }

    /// The number of histograms in the window, and their first and last time.
    fn outline(&self) -> Option<Rollup> {
        let ends = self.histograms.first().zip(self.histograms.last());
        let raw =
            ends.map(|(first, last)| Rollup { count: self.histograms.len() as u64, last_time: last.time, ..Rollup::new(first.time, 0.0) });
        let clipped = self.histogram_rollups.iter().filter_map(|rollup| rollups::clip(&outline(rollup), self.floats.at.bounds, false));
        clipped.chain(raw).reduce(rollups::concatenate)
    }

    fn of_histograms(&self, function: RangeFunction, notes: &mut Notes) -> Result<Value> {
        let result = match self.histogram_rollups {
            [] => histogram_samples::evaluate(function, self.histograms, self.floats.at, notes)?,
            rollups => histogram_rollups::evaluate(function, rollups, self.histograms, self.floats.at, notes)?,
        };
        Ok(result.map_or(Value::Float(ABSENT), Value::from))
    }

    /// The changes or resets between neighbours. A switch of type counts as both.
    fn count_breaks(&self, is_break: fn(f64, f64) -> bool) -> f64 {
        let floats = self.floats.times.iter().zip(self.floats.values).map(|(time, value)| (*time, Some(*value), false));
        let mut samples: Vec<_> = floats.chain(self.histograms.iter().map(|sample| (sample.time, None, sample.is_break))).collect();
        samples.sort_by_key(|sample| sample.0);
        let breaks = samples.windows(2).filter(|pair| match (pair[0], pair[1]) {
            ((_, Some(before), _), (_, Some(now), _)) => is_break(before, now),
            ((_, None, _), (_, None, is_marked)) => is_marked,
            _ => true,
        });
        breaks.count() as f64
    }
}
