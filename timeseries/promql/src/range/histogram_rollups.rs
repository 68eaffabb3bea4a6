//! Range functions over windows that contain roll-ups of native histograms. They are clipped like the roll-ups of floats.

use super::function::RangeFunction;
use super::histogram_samples::{HistogramSample, difference};
use super::rollups;
use super::samples::{Change, Position};
use crate::context::{Note, Notes};
use crate::error::Result;
use crate::histograms::arithmetic::{divide, gauge, multiply};
use crate::time::seconds;
use series_model::{Histogram, HistogramRollup, Rollup};
use std::borrow::Cow;

/// A float roll-up with the same sample times. Its values rise from 0 to 1, so a clipped outline gives the weights of an interpolation.
pub(super) fn outline(rollup: &HistogramRollup) -> Rollup {
    let HistogramRollup { count, first_time, last_time, .. } = *rollup;
    Rollup { count, last_time, sum: 1.0, last: 1.0, increase: 1.0, ..Rollup::new(first_time, 0.0) }
}

/// The functions whose result is a histogram, on the overlapping `rollups` and then `raw`.
pub(super) fn evaluate(
    function: RangeFunction,
    rollups: &[HistogramRollup],
    raw: &[HistogramSample],
    at: Position,
    notes: &mut Notes,
) -> Result<Option<Histogram>> {
    let mut total: Option<HistogramRollup> = None;
    let clipped = rollups.iter().filter_map(|rollup| clip(rollup, function, at)).map(Ok);
    for part in clipped.chain(raw.iter().map(|sample| sample.decode().map(|one| Cow::Owned(HistogramRollup::new(sample.time, one))))) {
        let part = part?;
        match &mut total {
            Some(total) => total.append(&part),
            None => total = Some(part.into_owned()),
        }
    }
    let Some(total) = total.filter(|total| total.count > 1 || !function.needs_two_samples()) else { return Ok(None) };
    let value = value_of(function, total, at, notes);
    notes.extend(value.is_none().then_some(Note::MixedBuckets));
    Ok(value)
}

/// `None` if the buckets are incompatible.
fn value_of(function: RangeFunction, total: HistogramRollup, at: Position, notes: &mut Notes) -> Option<Histogram> {
    use RangeFunction::*;
    let (first, count, times) = (total.first.count, total.count as f64, (total.first_time, total.last_time));
    let extrapolated = |amount: Histogram| {
        let factor = Change { amount: amount.count, first, times, count }.factor(function, at);
        gauge(multiply(amount, factor))
    };
    notes.extend((matches!(function, Rate | Increase | Irate) && total.last.is_gauge()).then_some(Note::NotCounter));
    Some(match function {
        First => total.first,
        Sum => total.sum?,
        Avg => divide(total.sum?, count),
        Rate | Increase => extrapolated(total.increase?),
        Delta => extrapolated(difference(&total.first, total.last, notes)?),
        Irate => gauge(divide(total.increase?, seconds(times.1 - times.0))),
        _ => total.last,
    })
}

/// The part of an overlapping roll-up that is inside the window.
fn clip<'a>(whole: &'a HistogramRollup, function: RangeFunction, at: Position) -> Option<Cow<'a, HistogramRollup>> {
    let part = rollups::clip(&outline(whole), at.bounds, function.needs_two_samples())?;
    if part.count == whole.count {
        return Some(Cow::Borrowed(whole));
    }
    let (first, last) = (interpolate(whole, part.first), interpolate(whole, part.last));
    if part.last_time == whole.first_time || part.first_time == whole.last_time {
        return Some(Cow::Owned(HistogramRollup::new(part.first_time, first)));
    }
    let sum = whole.sum.clone().and_then(|mut sum| {
        if rollups::lacks_only_first(&outline(whole), at.bounds) {
            sum.subtract(&whole.first).ok().map(|()| sum)
        } else {
            Some(multiply(sum, part.sum))
        }
    });
    let increase = whole.increase.clone().map(|increase| multiply(increase, part.increase));
    let Rollup { count, first_time, last_time, .. } = part;
    Some(Cow::Owned(HistogramRollup { count, first_time, last_time, first, last, sum, increase }))
}

/// The first histogram for the weight 0, and the last one for 1 or if their buckets are incompatible.
fn interpolate(rollup: &HistogramRollup, weight: f64) -> Histogram {
    let mut between = rollup.first.clone();
    let is_before_last = weight == 0.0 || (weight < 1.0 && between.combine(&rollup.last, |from, to| from + (to - from) * weight).is_ok());
    if is_before_last { between } else { rollup.last.clone() }
}
