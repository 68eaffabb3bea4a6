//! Range functions over windows that contain hourly roll-ups.
//!
//! The summaries of the hours and of any raw samples after them are concatenated. That is exact unless a bound of the window lies
//! between samples that the roll-up does not keep. Such an hour is treated as evenly spaced samples, and the result is an estimate.

use super::function::RangeFunction;
use super::samples::{Change, Frame};
use crate::time::seconds;
use crate::vector::ABSENT;
use series_model::Rollup;

pub(super) struct Outcome {
    pub value: f64,
    pub is_exact: bool,
}

/// Evaluates `function` on the `hours` that overlap `bounds`, followed by `raw`. `None` if it needs the individual samples.
pub(super) fn evaluate(function: RangeFunction, hours: &[Rollup], raw: Option<&Frame<'_>>, bounds: (i64, i64)) -> Option<Outcome> {
    use RangeFunction::*;
    let (start, end) = bounds;
    let inside = |time: i64| (start..=end).contains(&time);
    let parts = hours.iter().filter_map(|hour| clip(hour, bounds, function.needs_two_samples()));
    let total = parts.chain(raw.and_then(|raw| Rollup::of(raw.times, raw.values))).reduce(concatenate);
    let (oldest, newest) = (hours.first()?, hours.last()?);
    let is_exact = match function {
        // A stale marker may have followed the sample, and roll-ups do not keep the markers.
        Latest | LatestTime => newest.first_time == end || newest.last_time == end,
        Last | TimeOfLast => newest.last_time <= end || clips_exactly(newest, bounds),
        First | TimeOfFirst => oldest.first_time >= start || clips_exactly(oldest, bounds),
        Present => inside(newest.first_time) || inside(newest.last_time) || clips_exactly(newest, bounds),
        // The raw result can be finite although a sample in between is not.
        Rate | Increase if total.is_some_and(|total| !total.increase.is_finite()) => false,
        Sum | Count | Avg | Min | Max | Rate | Increase | Delta => clips_exactly(oldest, bounds) && clips_exactly(newest, bounds),
        Irate => false,
        _ => return None,
    };
    let value = match total {
        Some(total) if total.count > 1 || !function.needs_two_samples() => value_of(function, &total, bounds)?,
        _ => ABSENT,
    };
    Some(Outcome { value, is_exact })
}

fn value_of(function: RangeFunction, total: &Rollup, bounds: (i64, i64)) -> Option<f64> {
    use RangeFunction::*;
    let (count, times) = (total.count as f64, (total.first_time, total.last_time));
    let extrapolated = |amount| Change { amount, first: total.first, times, count }.extrapolate(function, bounds);
    Some(match function {
        Latest | Last => total.last,
        LatestTime | TimeOfLast => seconds(total.last_time),
        First => total.first,
        TimeOfFirst => seconds(total.first_time),
        Present => 1.0,
        Count => count,
        Sum => total.sum,
        Avg => total.sum / count,
        Min => total.min,
        Max => total.max,
        Rate | Increase => extrapolated(total.increase),
        Delta => extrapolated(total.last - total.first),
        Irate => total.increase / seconds(total.last_time - total.first_time),
        _ => return None,
    })
}

/// Whether the window contains all samples of the hour, or none but the first and the last.
fn clips_exactly(hour: &Rollup, (start, end): (i64, i64)) -> bool {
    (start <= hour.first_time && hour.last_time <= end) || hour.count <= 2 || hour.first_time == end || hour.last_time == start
}

/// The part of an overlapping hour that is inside the window. Unknown values are interpolated, or else repeat the hour's first value.
fn clip(hour: &Rollup, (start, end): (i64, i64), interpolates: bool) -> Option<Rollup> {
    if hour.count < 2 || (start <= hour.first_time && hour.last_time <= end) {
        return Some(*hour);
    }
    let (gaps, span) = (hour.count as u128 - 1, (hour.last_time - hour.first_time) as u128);
    let from = ((start.max(hour.first_time) - hour.first_time) as u128 * gaps).div_ceil(span);
    let to = (end.min(hour.last_time) - hour.first_time) as u128 * gaps / span;
    let count = to.checked_sub(from)? + 1;
    let time = |index: u128| hour.first_time + (index * span / gaps) as i64;
    let value = |index: u128| match index {
        _ if index == gaps => hour.last,
        _ if index == 0 || !interpolates => hour.first,
        _ => hour.first + (hour.last - hour.first) * (index as f64 / gaps as f64),
    };
    let part = Rollup { count: count as u64, first: value(from), last: value(to), first_time: time(from), last_time: time(to), ..*hour };
    Some(if to == 0 || from == gaps {
        Rollup { sum: part.first, min: part.first, max: part.first, increase: 0.0, ..part }
    } else {
        Rollup { sum: hour.sum / hour.count as f64 * count as f64, increase: hour.increase / gaps as f64 * (to - from) as f64, ..part }
    })
}

fn concatenate(mut earlier: Rollup, later: Rollup) -> Rollup {
    earlier.append(&later);
    earlier
}
