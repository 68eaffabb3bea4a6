//! Range functions over raw floats.

use super::function::RangeFunction;
use crate::statistics::{self, is_constant, quantile, sum};
use crate::time::seconds;
use crate::vector::{ABSENT, is_present};
use series_model::counter_step;

/// One position of a window.
#[derive(Clone, Copy)]
pub(super) struct Position {
    /// Both are inclusive.
    pub bounds: (i64, i64),
    /// The evaluation time.
    pub now: i64,
}

/// The raw floats in one position of a window.
pub(super) struct Frame<'a> {
    pub times: &'a [i64],
    pub values: &'a [f64],
    /// The counter resets of the whole series: the time after each reset, and the value before it.
    pub resets: &'a [(i64, f64)],
    pub at: Position,
}

impl Frame<'_> {
    /// There must be at least one sample.
    #[inline]
    pub fn evaluate(&self, function: RangeFunction, [a, b]: [f64; 2]) -> f64 {
        use RangeFunction::*;
        let (times, values, last) = (self.times, self.values, self.values.len() - 1);
        match function {
            _ if last == 0 && function.needs_two_samples() => ABSENT,
            Latest | Last => values[last],
            LatestTime if !is_present(values[last]) => ABSENT,
            LatestTime | TimeOfLast => seconds(times[last]),
            First => values[0],
            TimeOfFirst => seconds(times[0]),
            Present => 1.0,
            Count => values.len() as f64,
            Rate | Increase | Delta => {
                let amount = if function == Delta { values[last] - values[0] } else { self.increase() };
                amount
                    * Change { amount, first: values[0], times: (times[0], times[last]), count: values.len() as f64 }
                        .factor(function, self.at)
            }
            Irate => counter_step(values[last - 1], values[last]) / seconds(times[last] - times[last - 1]),
            Idelta => values[last] - values[last - 1],
            Sum => sum(values.iter().copied()),
            Avg => statistics::mean(values),
            Min => self.extreme(statistics::min),
            Max => self.extreme(statistics::max),
            TimeOfMin => self.time_of(self.extreme(statistics::min)),
            TimeOfMax => self.time_of(self.extreme(statistics::max)),
            Stdvar => statistics::variance(values),
            Stddev => statistics::variance(values).sqrt(),
            Quantile => quantile(a, &mut values.to_vec()),
            Mad if values.iter().any(|value| value.is_nan()) => f64::NAN,
            Mad => median_absolute_deviation(values.to_vec()),
            Changes => values.windows(2).filter(|pair| has_changed(pair[0], pair[1])).count() as f64,
            Resets => self.resets_inside().count() as f64,
            Deriv => self.least_squares(times[0]).0,
            PredictLinear => {
                let (slope, intercept) = self.least_squares(self.at.now);
                slope * a + intercept
            }
            Smoothing => smooth(values, a, b),
        }
    }

    fn extreme(&self, pick: impl Fn(f64, f64) -> f64) -> f64 {
        self.values.iter().copied().fold(f64::NAN, pick)
    }

    fn time_of(&self, value: f64) -> f64 {
        seconds(self.times[self.values.iter().rposition(|other| *other == value).unwrap_or(self.times.len() - 1)])
    }

    fn resets_inside(&self) -> impl Iterator<Item = f64> {
        let earlier = self.resets.partition_point(|(time, _)| *time <= self.times[0]);
        self.resets[earlier..].iter().take_while(|(time, _)| *time <= self.at.bounds.1).map(|(_, before)| *before)
    }

    /// The increase of a counter from the first sample to the last.
    fn increase(&self) -> f64 {
        self.resets_inside().fold(self.values[self.values.len() - 1] - self.values[0], |total, before| total + before)
    }

    /// The slope per second of the regression line, and its value at `origin`.
    fn least_squares(&self, origin: i64) -> (f64, f64) {
        if is_constant(self.values) && self.values[0].is_finite() {
            return (0.0, self.values[0]);
        }
        let (xs, count) = (self.times.iter().map(|time| seconds(time - origin)), self.times.len() as f64);
        let (x_total, y_total) = (sum(xs.clone()), sum(self.values.iter().copied()));
        let covariance = sum(xs.clone().zip(self.values).map(|(x, y)| x * y)) - x_total * y_total / count;
        let slope = covariance / (sum(xs.map(|x| x * x)) - x_total * x_total / count);
        (slope, y_total / count - slope * x_total / count)
    }
}

/// The change between the first and the last of at least two samples.
pub(super) struct Change {
    pub amount: f64,
    pub first: f64,
    pub times: (i64, i64),
    pub count: f64,
}

impl Change {
    /// The factor that extends the change to each bound that is about one sample interval away, and otherwise by half an interval.
    #[inline]
    pub fn factor(&self, function: RangeFunction, at: Position) -> f64 {
        let (start, end) = (at.bounds.0 - 1, at.bounds.1);
        let covered = seconds(self.times.1 - self.times.0);
        let interval = covered / (self.count - 1.0);
        let extension = |gap: f64| if gap < interval * 1.1 { gap } else { interval / 2.0 };
        // A counter cannot have been negative.
        let is_rising_counter = function != RangeFunction::Delta && self.amount > 0.0 && self.first >= 0.0;
        let since_zero = if is_rising_counter { covered * (self.first / self.amount) } else { f64::INFINITY };
        let lead = extension(seconds(self.times.0 - start)).min(since_zero);
        let scale = (covered + lead + extension(seconds(end - self.times.1))) / covered;
        if function == RangeFunction::Rate { scale / seconds(end - start) } else { scale }
    }
}

pub(super) fn has_changed(before: f64, now: f64) -> bool {
    before != now && !(before.is_nan() && now.is_nan())
}

fn median_absolute_deviation(mut values: Vec<f64>) -> f64 {
    let median = quantile(0.5, &mut values);
    values.iter_mut().for_each(|value| *value = (*value - median).abs());
    quantile(0.5, &mut values)
}

/// Holt's linear method.
fn smooth(values: &[f64], level_factor: f64, trend_factor: f64) -> f64 {
    let (mut level, mut trend) = (values[0], values[1] - values[0]);
    for value in &values[1..] {
        let next = level_factor * value + (1.0 - level_factor) * (level + trend);
        trend = trend_factor * (next - level) + (1.0 - trend_factor) * trend;
        level = next;
    }
    level
}
