//! The sliding window: two cursors move over the samples of a series, so that finding all windows takes one pass.

use super::function::RangeFunction;
use super::rollups;
use super::samples::Frame;
use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::time::{self, Grid, Window};
use crate::vector::{ABSENT, Arguments, Vector, drop_names, points};
use series_model::Rollup;

/// A range function with its window.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RangeCall {
    /// Its name in messages.
    pub name: &'static str,
    pub function: RangeFunction,
    pub window: Window,
    pub keeps_name: bool,
}

/// Evaluates one call on any number of series.
#[derive(Debug)]
pub(crate) struct SlidingWindow {
    pub call: RangeCall,
    pub grid: Grid,
    /// Whether any value so far was estimated from roll-ups.
    pub has_estimates: bool,
    arguments: Arguments,
    resets: Vec<(i64, f64)>,
}

impl SlidingWindow {
    pub fn new(call: RangeCall, grid: Grid, arguments: Arguments) -> Result<Self> {
        if call.function == RangeFunction::Smoothing
            && let Some(factor) = arguments.0.iter().flatten().find(|factor| **factor <= 0.0 || **factor >= 1.0)
        {
            return Err(Error::Execution(format!("invalid factor {factor} in {}: it must be above 0 and below 1", call.name)));
        }
        Ok(Self { call, grid, has_estimates: false, arguments, resets: Vec::new() })
    }

    /// Writes a value for each step to `out`. All `hours` precede the samples.
    pub fn slide(&mut self, hours: &[Rollup], times: &[i64], values: &[f64], out: &mut [f64], budget: &Budget) -> Result<()> {
        let RangeCall { function, window, .. } = self.call;
        self.find_resets(times, values);
        let is_fixed = window.at.is_some() && self.arguments.0.is_empty();
        let (mut from, mut to) = (0, 0);
        for (step, slot) in out.iter_mut().enumerate().take(if is_fixed { 1 } else { usize::MAX }) {
            budget.check()?;
            let now = self.grid.time(step);
            let bounds = window.bounds(now);
            from += times[from..].iter().take_while(|time| **time < bounds.0).count();
            to = to.max(from);
            to += times[to..].iter().take_while(|time| **time <= bounds.1).count();
            let frame =
                (from < to).then(|| Frame { times: &times[from..to], values: &values[from..to], resets: &self.resets, bounds, now });
            let hours = overlapping(hours, bounds);
            *slot = if hours.is_empty() || function.deciding_samples().is_some_and(|needed| to - from >= needed) {
                frame.map_or(ABSENT, |frame| frame.evaluate(function, self.arguments.at(step)))
            } else {
                let outcome = rollups::evaluate(function, hours, frame.as_ref(), bounds).ok_or_else(|| self.needs_samples(&hours[0]))?;
                self.has_estimates |= !outcome.is_exact;
                outcome.value
            };
        }
        if is_fixed {
            out.fill(out[0]);
        }
        Ok(())
    }

    /// Evaluates the call on the result of a subquery, whose steps are `inner`.
    pub fn slide_over_subquery(&mut self, mut vector: Vector, inner: Grid, budget: &mut Budget) -> Result<Vector> {
        budget.charge(inner.len * size_of::<(i64, f64)>())?;
        for row in &mut vector {
            let (times, values): (Vec<_>, Vec<_>) = points(&row.values).map(|(step, value)| (inner.time(step), value)).unzip();
            row.values = budget.filled(ABSENT, self.grid.len)?;
            self.slide(&[], &times, &values, &mut row.values, budget)?;
        }
        if self.call.keeps_name { Ok(vector) } else { drop_names(vector, budget) }
    }

    fn find_resets(&mut self, times: &[i64], values: &[f64]) {
        use RangeFunction::{Increase, Rate, Resets};
        self.resets.clear();
        if matches!(self.call.function, Rate | Increase | Resets) {
            let drops = values.windows(2).enumerate().filter(|(_, pair)| pair[1] < pair[0]);
            self.resets.extend(drops.map(|(index, pair)| (times[index + 1], pair[0])));
        }
    }

    fn needs_samples(&self, hour: &Rollup) -> Error {
        Error::Execution(format!(
            "{} needs raw samples, but only hourly roll-ups remain at {}: query a later time, or apply it to a subquery such as \
             avg_over_time(metric[1h])[1d:1h]",
            self.call.name,
            time::display(hour.first_time)
        ))
    }
}

#[inline]
fn overlapping(hours: &[Rollup], (start, end): (i64, i64)) -> &[Rollup] {
    let hours = &hours[hours.partition_point(|hour| hour.last_time < start)..];
    &hours[..hours.partition_point(|hour| hour.first_time <= end)]
}
