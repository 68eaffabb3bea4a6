//! Statistics over slices of floats, with PromQL's treatment of NaN and infinity.

use std::cmp::Ordering;

/// Scales the terms of a sum that overflows. It is a power of two, so it changes no digits.
pub(crate) const OVERFLOW_SCALE: f64 = 1.0 / (1_u64 << 32) as f64;

/// The part of `a + b` that rounding loses, by Knuth's TwoSum. It is 0 if the sum is not finite.
#[inline]
pub(crate) fn rounding_error(a: f64, b: f64) -> f64 {
    let total = a + b;
    let added = total - a;
    let lost = (a - (total - added)) + (b - added);
    if lost.is_finite() { lost } else { 0.0 }
}

/// A compensated (Kahan-Babuška) sum.
pub(crate) fn sum(values: impl Iterator<Item = f64>) -> f64 {
    let (total, lost) = values.fold((0.0, 0.0), |(total, lost), value| (total + value, lost + rounding_error(total, value)));
    total + lost
}

pub(crate) fn is_constant(values: &[f64]) -> bool {
    values.iter().all(|value| *value == values[0])
}

/// `values` must not be empty.
pub(crate) fn mean(values: &[f64]) -> f64 {
    if is_constant(values) {
        return values[0];
    }
    let (total, count) = (sum(values.iter().copied()), values.len() as f64);
    // The sum may overflow where the mean does not.
    if total.is_finite() { total / count } else { sum(values.iter().map(|value| value / count)) }
}

pub(crate) fn variance(values: &[f64]) -> f64 {
    let mean = mean(values);
    sum(values.iter().map(|value| (value - mean) * (value - mean))) / values.len() as f64
}

/// The minimum, which is NaN only if both are.
pub(crate) fn min(best: f64, value: f64) -> f64 {
    if value < best || best.is_nan() { value } else { best }
}

/// The maximum, which is NaN only if both are.
pub(crate) fn max(best: f64, value: f64) -> f64 {
    if value > best || best.is_nan() { value } else { best }
}

/// A total order that puts NaN last in both directions.
pub(crate) fn rank(a: f64, b: f64, is_descending: bool) -> Ordering {
    let order = if is_descending { b.partial_cmp(&a) } else { a.partial_cmp(&b) };
    order.unwrap_or_else(|| a.is_nan().cmp(&b.is_nan()))
}

/// The result of any quantile function if `q` is not between 0 and 1.
pub(crate) fn out_of_range_quantile(q: f64) -> Option<f64> {
    (!(0.0..=1.0).contains(&q)).then_some(q * f64::INFINITY)
}

/// Interpolates between the two nearest ranks, with NaN as the lowest value. Reorders `values`, which must not be empty.
pub(crate) fn quantile(q: f64, values: &mut [f64]) -> f64 {
    out_of_range_quantile(q).unwrap_or_else(|| {
        let order = |a: &f64, b: &f64| rank(*b, *a, true);
        let position = q * (values.len() - 1) as f64;
        let (_, &mut lower, above) = values.select_nth_unstable_by(position as usize, order);
        let upper = above.iter().copied().min_by(order).unwrap_or(lower);
        lower * (1.0 - position.fract()) + upper * position.fract()
    })
}
