//! Chooses how to predict each integer of a column, so that small residuals remain.

use super::bits;
use series_model::binary::zigzag;

/// The number of positions at which predictors are compared, at least.
const PROBES: usize = 32;

#[derive(Clone, Copy)]
pub(super) enum Predictor {
    /// Differences of this order: 0 for noise, 1 for counters and random walks, 2 for smooth curves.
    Differences(usize),
    /// A line with this slope, for jittered scrape times.
    Line(i64),
}

/// The predictor with the shortest residuals at a sample of the positions.
pub(super) fn choose(values: &[i64]) -> Predictor {
    if values.len() < 4 {
        return Predictor::Differences(0);
    }
    let (count, slope) = (values.len() - 2, slope(values));
    let delta = |at: usize| values[at + 1].wrapping_sub(values[at]);
    let line = |at: usize| values[at].wrapping_sub(slope.wrapping_mul(at as i64));
    let candidates = [
        (cost(count, delta), Predictor::Differences(1)),
        (cost(count, |at| values[at]), Predictor::Differences(0)),
        (if slope == 0 { u32::MAX } else { cost(count, line) }, Predictor::Line(slope)),
        (cost(count, |at| delta(at + 1).wrapping_sub(delta(at))) + 8, Predictor::Differences(2)),
    ];
    candidates.into_iter().min_by_key(|candidate| candidate.0).map_or(Predictor::Differences(0), |best| best.1)
}

fn cost(count: usize, residual: impl Fn(usize) -> i64) -> u32 {
    let center = center(count, &residual);
    let stride = (count / PROBES).clamp(1, 7);
    (0..count).step_by(stride).map(|at| bits::width(zigzag(residual(at).wrapping_sub(center)))).sum()
}

/// The rounded slope from the first value to the last.
pub(super) fn slope(values: &[i64]) -> i64 {
    let [first, .., last] = values else { return 0 };
    let steps = values.len() as i64 - 1;
    last.wrapping_sub(*first).wrapping_add(steps / 2).div_euclid(steps)
}

/// Estimates the median of one or more values by Tukey's ninther.
pub(super) fn center(count: usize, value: impl Fn(usize) -> i64) -> i64 {
    let median = |[a, b, c]: [i64; 3]| a.min(b).max(a.max(b).min(c));
    let probe = |number: usize| value((2 * number + 1) * count / 18);
    let group = |first: usize| median([probe(first), probe(first + 3), probe(first + 6)]);
    median([group(0), group(1), group(2)])
}
