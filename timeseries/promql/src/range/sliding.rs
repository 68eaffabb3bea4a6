//! The sliding window: two cursors move over the data of a series, so that finding all windows takes one pass.

use super::function::RangeFunction;
use super::histogram_rollups::outline;
use super::histogram_samples::{self, HistogramSample};
use super::mixed::MixedFrame;
use super::rollups;
use super::samples::{Frame, Position};
use crate::context::{Context, Note, Notes, check_quantiles};
use crate::error::{Error, Result};
use crate::time::{self, Grid, Window};
use crate::vector::{ABSENT, Arguments, Points, Value, Vector, drop_names};
use series_model::{HistogramRollup, Rollup};
use std::ops::Range;

/// A range function with its window.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RangeCall {
    /// Its name in messages.
    pub name: &'static str,
    pub function: RangeFunction,
    pub window: Window,
    pub keeps_name: bool,
}

/// The data of one series. Each list is in time order, and all roll-ups precede all samples.
#[derive(Default)]
pub(crate) struct Timeline {
    pub times: Vec<i64>,
    pub values: Vec<f64>,
    pub rollups: Vec<Rollup>,
    pub histograms: Vec<HistogramSample>,
    pub histogram_rollups: Vec<HistogramRollup>,
}

impl Timeline {
    /// Its first and last time.
    fn span(&self) -> Option<(i64, i64)> {
        fn ends<T>(list: &[T], times: impl Fn(&T) -> (i64, i64)) -> Option<(i64, i64)> {
            Some((times(list.first()?).0, times(list.last()?).1))
        }
        let spans = [
            ends(&self.times, |time| (*time, *time)),
            ends(&self.rollups, |rollup| (rollup.first_time, rollup.last_time)),
            ends(&self.histograms, |sample| (sample.time, sample.time)),
            ends(&self.histogram_rollups, |rollup| (rollup.first_time, rollup.last_time)),
        ];
        spans.into_iter().flatten().reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
    }

    fn resets(&self, function: RangeFunction) -> Vec<(i64, f64)> {
        if !matches!(function, RangeFunction::Rate | RangeFunction::Increase | RangeFunction::Resets) {
            return Vec::new();
        }
        let drops = self.values.windows(2).enumerate().filter(|(_, pair)| pair[1] < pair[0]);
        drops.map(|(index, pair)| (self.times[index + 1], pair[0])).collect()
    }
}

/// The items of a list that overlap the window.
#[derive(Default)]
struct Cursors(Range<usize>);

impl Cursors {
    #[inline]
    fn advance<'a, T>(&mut self, list: &'a [T], at: Position, times: impl Fn(&T) -> (i64, i64)) -> &'a [T] {
        let Range { start, end } = &mut self.0;
        *start += list[*start..].iter().take_while(|item| times(item).1 < at.bounds.0).count();
        *end = (*end).max(*start);
        *end += list[*end..].iter().take_while(|item| times(item).0 <= at.bounds.1).count();
        &list[*start..*end]
    }
}

/// Evaluates one call on any number of series.
#[derive(Debug)]
pub(crate) struct SlidingWindow {
    pub call: RangeCall,
    pub grid: Grid,
    /// Whether any value so far was estimated from roll-ups.
    has_estimates: bool,
    arguments: Arguments,
}

impl SlidingWindow {
    pub fn new(call: RangeCall, grid: Grid, arguments: Arguments, notes: &mut Notes) -> Result<Self> {
        if call.function == RangeFunction::Smoothing
            && let Some(factor) = arguments.0.iter().flatten().find(|factor| **factor <= 0.0 || **factor >= 1.0)
        {
            return Err(Error::Execution(format!("invalid factor {factor} in {}: it must be above 0 and below 1", call.name)));
        }
        if call.function == RangeFunction::Quantile {
            check_quantiles(&arguments.0[0], notes);
        }
        Ok(Self { call, grid, has_estimates: false, arguments })
    }

    /// Overwrites `out` with the results for one series.
    pub fn slide(&mut self, mut series: Timeline, out: &mut Points, context: &mut Context) -> Result<()> {
        out.clear();
        let Some((first, last)) = series.span() else { return Ok(()) };
        histogram_samples::mark(&mut series.histograms, self.call.function, &context.budget)?;
        if self.call.window.at.is_some() && self.arguments.0.is_empty() {
            self.evaluate(&series, 0..1, out, context)?;
            let fixed = out.iter().next();
            if let Some((_, value)) = fixed {
                (1..self.grid.len).try_for_each(|step| out.push(step, value.clone(), &mut context.budget))?;
            }
        } else {
            self.evaluate(&series, self.call.window.steps_over(self.grid, first, last), out, context)?;
        }
        context.notes.extend(self.has_estimates.then_some(Note::Estimate(self.call.name)));
        Ok(())
    }

    fn evaluate(&mut self, series: &Timeline, steps: Range<usize>, out: &mut Points, context: &mut Context) -> Result<()> {
        let RangeCall { function, window, .. } = self.call;
        let (resets, deciding) = (series.resets(function), function.deciding_samples().unwrap_or(usize::MAX));
        let has_only_floats = series.histograms.is_empty() && series.histogram_rollups.is_empty();
        let [mut in_floats, mut in_rollups, mut in_histograms, mut in_histogram_rollups] = <[Cursors; 4]>::default();
        let steps = if has_only_floats { self.evaluate_rollups(series, steps, out, context)? } else { steps };
        for step in steps {
            context.budget.check()?;
            let now = self.grid.time(step);
            let at = Position { bounds: window.bounds(now), now };
            let times = in_floats.advance(&series.times, at, |time| (*time, *time));
            let floats = Frame { times, values: &series.values[in_floats.0.clone()], resets: &resets, at };
            let histograms = in_histograms.advance(&series.histograms, at, |sample| (sample.time, sample.time));
            let needs_rollups = times.len() + histograms.len() < deciding;
            let float_rollups = if needs_rollups { in_rollups.advance(&series.rollups, at, |r| (r.first_time, r.last_time)) } else { &[] };
            let of_floats = self.of_floats(&floats, float_rollups, step)?;
            if has_only_floats {
                out.push_float(step, of_floats);
                continue;
            }
            let overlapping = in_histogram_rollups.advance(&series.histogram_rollups, at, |r| (r.first_time, r.last_time));
            let frame = MixedFrame { floats, float_rollups, histograms, histogram_rollups: if needs_rollups { overlapping } else { &[] } };
            self.check_histogram_rollups(frame.histogram_rollups, at)?;
            out.push(step, frame.evaluate(function, of_floats, &mut context.notes)?, &mut context.budget)?;
        }
        Ok(())
    }

    /// Evaluates the steps whose windows end before the first raw sample, and returns the others.
    fn evaluate_rollups(&mut self, series: &Timeline, steps: Range<usize>, out: &mut Points, context: &Context) -> Result<Range<usize>> {
        let (RangeCall { function, window, .. }, grid) = (self.call, self.grid);
        let (first_sample, mut cursors) = (series.times.first().copied().unwrap_or(i64::MAX), Cursors::default());
        for step in steps.clone() {
            context.budget.check()?;
            let now = grid.time(step);
            let at = Position { bounds: window.bounds(now), now };
            if at.bounds.1 >= first_sample {
                return Ok(step..steps.end);
            }
            let overlapping = cursors.advance(&series.rollups, at, |r| (r.first_time, r.last_time));
            let value = match rollups::of_whole(function, overlapping, at) {
                Some(value) => value,
                None => self.of_floats(&Frame { times: &[], values: &[], resets: &[], at }, overlapping, step)?,
            };
            out.push_float(step, value);
        }
        Ok(steps.end..steps.end)
    }

    #[inline]
    fn of_floats(&mut self, raw: &Frame<'_>, rollups: &[Rollup], step: usize) -> Result<f64> {
        let Some(oldest) = rollups.first() else {
            return Ok(if raw.times.is_empty() { ABSENT } else { raw.evaluate(self.call.function, self.arguments.at(step)) });
        };
        let outcome = rollups::evaluate(self.call.function, rollups, raw).ok_or_else(|| self.needs_samples(oldest.first_time))?;
        self.has_estimates |= !outcome.is_exact;
        Ok(outcome.value)
    }

    /// Records an estimate, or fails if the function needs the samples.
    fn check_histogram_rollups(&mut self, overlapping: &[HistogramRollup], at: Position) -> Result<()> {
        if let Some((oldest, newest)) = overlapping.first().zip(overlapping.last()).filter(|_| self.call.function.takes_histograms()) {
            let is_exact = rollups::is_exact(self.call.function, &outline(oldest), &outline(newest), at.bounds);
            self.has_estimates |= !is_exact.ok_or_else(|| self.needs_samples(oldest.first_time))?;
        }
        Ok(())
    }

    /// Evaluates the call on the result of a subquery, whose steps are `inner`.
    pub fn slide_over_subquery(&mut self, mut vector: Vector, inner: Grid, context: &mut Context) -> Result<Vector> {
        context.budget.charge(inner.len * size_of::<(i64, f64)>())?;
        let mut buffer = Points::default();
        for row in &mut vector {
            let mut series = Timeline::default();
            for (step, value) in row.points.iter() {
                match value {
                    Value::Histogram(histogram) => series.histograms.push(HistogramSample::computed(inner.time(step), histogram)),
                    Value::Float(value) => {
                        series.times.push(inner.time(step));
                        series.values.push(value);
                    }
                }
            }
            self.slide(series, &mut buffer, context)?;
            row.replace(buffer.clone(), &mut context.budget)?;
        }
        if self.call.keeps_name { Ok(vector) } else { drop_names(vector, context) }
    }

    fn needs_samples(&self, time: i64) -> Error {
        Error::Execution(format!(
            "{} needs raw samples, but only roll-ups remain at {}: query a later time, or apply it to a subquery such as \
             avg_over_time(metric[1h])[1d:1h]",
            self.call.name,
            time::display(time)
        ))
    }
}
