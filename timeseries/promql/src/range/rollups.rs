//! Range functions over windows that contain roll-ups of floats.
//!
//! The roll-ups and the summary of any raw samples after them are concatenated. That is exact unless a bound of the window lies
//! between samples that the roll-up does not keep. Such a roll-up is treated as evenly spaced samples, and the result is an estimate.

use super::function::RangeFunction;
use super::samples::{Change, Frame, Position};
use crate::time::seconds;
use crate::vector::ABSENT;
use series_model::Rollup;

pub(super) struct Outcome {
    pub value: f64,
    pub is_exact: bool,
}

/// Evaluates `function` on the `rollups` that overlap the window, followed by `raw`. `None` if it needs the individual samples.
#[inline]
pub(super) fn evaluate(function: RangeFunction, rollups: &[Rollup], raw: &Frame<'_>) -> Option<Outcome> {
    let is_exact = is_exact(function, rollups.first()?, rollups.last()?, raw.at.bounds)?;
    let mut total: Option<Rollup> = None;
    // In place, because a fold copies the total for each part.
    let mut add = |part: Option<Rollup>| match (&mut total, &part) {
        (Some(total), Some(part)) => total.append(part),
        (Some(_), None) => {}
        (total, _) => *total = part,
    };
    rollups.iter().for_each(|rollup| add(clip(rollup, raw.at.bounds, function.needs_two_samples())));
    if !raw.times.is_empty() {
        add(Rollup::of(raw.times, raw.values));
    }
    Some(match total {
        Some(total) if total.count > 1 || !function.needs_two_samples() => {
            // The raw result can be finite although a sample in between is not.
            let is_lost = matches!(function, RangeFunction::Rate | RangeFunction::Increase) && !total.increase.is_finite();
            Outcome { value: value_of(function, &total, raw.at)?, is_exact: is_exact && !is_lost }
        }
        _ => Outcome { value: ABSENT, is_exact },
    })
}

/// The exact result for a window that has no raw samples, and cuts no roll-up. `None` leaves the window to [`evaluate`].
#[inline]
pub(super) fn of_whole(function: RangeFunction, rollups: &[Rollup], at: Position) -> Option<f64> {
    use RangeFunction::*;
    let (oldest, later) = rollups.split_first()?;
    if oldest.first_time < at.bounds.0 || later.last().unwrap_or(oldest).last_time > at.bounds.1 {
        return None;
    }
    let sum = || later.iter().fold(oldest.sum, |sum, rollup| sum + rollup.sum);
    let count = || later.iter().fold(oldest.count, |count, rollup| count + rollup.count) as f64;
    match function {
        Sum => Some(sum()),
        Count => Some(count()),
        Avg => Some(sum() / count()),
        Min | Max | Rate | Increase | Delta => {
            let mut total = *oldest;
            later.iter().for_each(|rollup| total.append(rollup));
            if total.count > 1 && total.increase.is_finite() { value_of(function, &total, at) } else { None }
        }
        _ => None,
    }
}

/// Whether the result equals that on the samples, given the roll-ups at the ends of the window. `None` if there is no result.
#[inline]
pub(super) fn is_exact(function: RangeFunction, oldest: &Rollup, newest: &Rollup, bounds: (i64, i64)) -> Option<bool> {
    use RangeFunction::*;
    let (start, end) = bounds;
    let inside = |time: i64| (start..=end).contains(&time);
    let is_known =
        |rollup: &Rollup| clips_exactly(rollup, bounds) || (lacks_only_first(rollup, bounds) && can_remove_first(function, rollup));
    Some(match function {
        // A stale marker may have followed the sample, and roll-ups do not keep the markers.
        Latest | LatestTime => newest.first_time == end || newest.last_time == end,
        Last | TimeOfLast => newest.last_time <= end || clips_exactly(newest, bounds),
        First | TimeOfFirst => oldest.first_time >= start || clips_exactly(oldest, bounds),
        Present => inside(newest.first_time) || inside(newest.last_time) || clips_exactly(newest, bounds),
        Sum | Count | Avg | Min | Max | Rate | Increase | Delta => is_known(oldest) && is_known(newest),
        Irate => false,
        _ => return None,
    })
}

/// Whether the first sample lies on the excluded start of a left-open window, which contains all others.
pub(super) fn lacks_only_first(rollup: &Rollup, (start, end): (i64, i64)) -> bool {
    rollup.first_time + 1 == start && rollup.last_time <= end
}

/// Whether the result for all samples but the first follows from the roll-up.
fn can_remove_first(function: RangeFunction, rollup: &Rollup) -> bool {
    let stays = |extreme: f64| rollup.first != extreme || rollup.last == extreme;
    match function {
        RangeFunction::Count => true,
        RangeFunction::Sum | RangeFunction::Avg => rollup.sum.is_finite(),
        RangeFunction::Min => stays(rollup.min),
        RangeFunction::Max => stays(rollup.max),
        _ => false,
    }
}

#[inline]
fn value_of(function: RangeFunction, total: &Rollup, at: Position) -> Option<f64> {
    use RangeFunction::*;
    let (count, times) = (total.count as f64, (total.first_time, total.last_time));
    let extrapolated = |amount: f64| amount * Change { amount, first: total.first, times, count }.factor(function, at);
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

/// Whether the window contains all samples of the roll-up, or none but the first and the last.
fn clips_exactly(rollup: &Rollup, (start, end): (i64, i64)) -> bool {
    (start <= rollup.first_time && rollup.last_time <= end) || rollup.count <= 2 || rollup.first_time == end || rollup.last_time == start
}

/// The part of an overlapping roll-up that is inside the window. Unknown values are interpolated, or else repeat its first value.
#[inline]
pub(super) fn clip(rollup: &Rollup, (start, end): (i64, i64), interpolates: bool) -> Option<Rollup> {
    if rollup.count < 2 || (start <= rollup.first_time && rollup.last_time <= end) {
        return Some(*rollup);
    }
    let (gaps, span) = (rollup.count as u128 - 1, (rollup.last_time - rollup.first_time) as u128);
    let from = ((start.max(rollup.first_time) - rollup.first_time) as u128 * gaps).div_ceil(span);
    let to = (end.min(rollup.last_time) - rollup.first_time) as u128 * gaps / span;
    let count = to.checked_sub(from)? + 1;
    let time = |index: u128| rollup.first_time + (index * span / gaps) as i64;
    let value = |index: u128| match index {
        _ if index == gaps => rollup.last,
        _ if index == 0 || !interpolates => rollup.first,
        _ => rollup.first + (rollup.last - rollup.first) * (index as f64 / gaps as f64),
    };
    let part = Rollup { count: count as u64, first: value(from), last: value(to), first_time: time(from), last_time: time(to), ..*rollup };
    Some(if to == 0 || from == gaps {
        Rollup { sum: part.first, min: part.first, max: part.first, increase: 0.0, ..part }
    } else {
        let sum = if lacks_only_first(rollup, (start, end)) {
            rollup.sum - rollup.first
        } else {
            rollup.sum / rollup.count as f64 * count as f64
        };
        Rollup { sum, increase: rollup.increase / gaps as f64 * (to - from) as f64, ..part }
    })
}

pub(super) fn concatenate(mut earlier: Rollup, later: Rollup) -> Rollup {
    earlier.append(&later);
    earlier
}
