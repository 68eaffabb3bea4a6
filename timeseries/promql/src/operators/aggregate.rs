//! Aggregations that fold one series at a time into a state for each group and step.

use crate::budget::Budget;
use crate::context::{Context, Note, Notes};
use crate::error::Result;
use crate::histograms::arithmetic::HistogramSum;
use crate::json::label_value;
use crate::labels::{Grouping, Labels};
use crate::statistics::{self, OVERFLOW_SCALE, rounding_error};
use crate::vector::{ABSENT, Groups, Points, Row, StepMap, Value, Vector, is_present, scalar};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fold {
    Sum,
    Avg,
    Min,
    Max,
    Count,
    Group,
    Stddev,
    Stdvar,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    count: u32,
    /// Whether the terms of the sum are multiplied by [`OVERFLOW_SCALE`].
    is_scaled: bool,
    /// The sum, mean, minimum or maximum so far.
    value: f64,
    /// The rounding errors of a sum, or the sum of squared deviations from a mean.
    residue: f64,
}

impl State {
    #[inline]
    fn add_compensated(&mut self, value: f64) {
        self.residue += rounding_error(self.value, value);
        self.value += value;
    }

    #[inline]
    fn add_without_overflow(&mut self, value: f64) {
        if !self.is_scaled && (self.value + value).is_infinite() {
            *self = Self { is_scaled: true, value: self.value * OVERFLOW_SCALE, residue: self.residue * OVERFLOW_SCALE, ..*self };
        }
        self.add_compensated(value * self.scale());
    }

    fn scale(&self) -> f64 {
        if self.is_scaled { OVERFLOW_SCALE } else { 1.0 }
    }

    /// Welford's algorithm.
    fn update_variance(&mut self, value: f64) {
        let deviation = value - self.value;
        self.value += deviation / f64::from(self.count);
        self.residue += deviation * (value - self.value);
    }

    fn result(&self, fold: Fold) -> f64 {
        let count = f64::from(self.count);
        match fold {
            _ if self.count == 0 => ABSENT,
            Fold::Sum => self.value + self.residue,
            Fold::Avg => (self.value / count + self.residue / count) / self.scale(),
            Fold::Min | Fold::Max => self.value,
            Fold::Count => count,
            Fold::Group => 1.0,
            Fold::Stdvar | Fold::Stddev if !self.value.is_finite() => f64::NAN,
            Fold::Stdvar => self.residue / count,
            Fold::Stddev => (self.residue / count).sqrt(),
        }
    }
}

/// Counts each float, and calls `combine` for all but the first of its state.
#[inline]
fn folding(combine: impl Fn(&mut State, f64)) -> impl Fn(&mut State, f64) {
    move |state, value| {
        if is_present(value) {
            state.count += 1;
            if state.count == 1 { state.value = value } else { combine(state, value) }
        }
    }
}

#[derive(Debug, Default)]
struct Group {
    /// It has a slot for the steps of histograms too.
    floats: StepMap<State>,
    /// The number of histograms at each step, and their sum unless their buckets are incompatible.
    histograms: BTreeMap<usize, (u32, Option<Box<HistogramSum>>)>,
}

impl Group {
    fn add_histograms(&mut self, points: &Points, context: &mut Context) -> Result<()> {
        for (step, value) in points.iter() {
            let Some(term) = value.histogram() else { continue };
            let (count, sum) = self.histograms.entry(step).or_default();
            let before = sum.as_deref().map_or(0, HistogramSum::bytes);
            let next = match sum.take() {
                Some(sum) => sum.plus(term, &mut context.notes),
                None => (*count == 0).then(|| HistogramSum::new(term.clone())),
            };
            context.budget.exchange(before, next.as_ref().map_or(0, HistogramSum::bytes))?;
            (*count, *sum) = (*count + 1, next.map(Box::new));
        }
        Ok(())
    }

    fn finish(mut self, fold: Fold, notes: &mut Notes) -> Points {
        let mut points = Points::default();
        for (step, state) in self.floats.into_slots() {
            let Some((count, sum)) = self.histograms.remove(&step) else {
                points.push_float(step, state.result(fold));
                continue;
            };
            if state.count > 0 {
                notes.insert(Note::MixedTypes);
            } else if let Some(result) = sum.and_then(|sum| sum.divided_by(if fold == Fold::Avg { f64::from(count) } else { 1.0 })) {
                points.append(step, Value::from(result));
            }
        }
        points
    }
}

#[derive(Debug)]
pub(crate) struct Aggregator {
    fold: Fold,
    grouping: Grouping,
    steps: usize,
    groups: Groups<Group>,
    key: Labels,
}

impl Aggregator {
    pub fn new(fold: Fold, grouping: Grouping, steps: usize) -> Self {
        Self { fold, grouping, steps, groups: Groups::default(), key: Labels::default() }
    }

    pub fn add(&mut self, labels: &Labels, points: &Points, context: &mut Context) -> Result<()> {
        self.grouping.project(labels, &mut self.key);
        let group = self.groups.entry(&self.key, &mut context.budget)?;
        let (states, steps, budget) = (&mut group.floats, self.steps, &mut context.budget);
        match self.fold {
            Fold::Sum => states.update(points, steps, budget, folding(State::add_compensated)),
            Fold::Avg => states.update(points, steps, budget, folding(State::add_without_overflow)),
            Fold::Min => states.update(points, steps, budget, folding(|state, x| state.value = statistics::min(state.value, x))),
            Fold::Max => states.update(points, steps, budget, folding(|state, x| state.value = statistics::max(state.value, x))),
            Fold::Stddev | Fold::Stdvar => states.update(points, steps, budget, folding(State::update_variance)),
            Fold::Count | Fold::Group => return states.update(points, steps, budget, |state, _| state.count += 1),
        }?;
        if points.has_histograms() {
            if matches!(self.fold, Fold::Sum | Fold::Avg) {
                return group.add_histograms(points, context);
            }
            context.notes.insert(Note::IgnoredHistograms);
        }
        Ok(())
    }

    pub fn finish(self, context: &mut Context) -> Vector {
        let groups = self.groups.entries.into_iter();
        groups.map(|(labels, group)| Row { labels, points: group.finish(self.fold, &mut context.notes) }).collect()
    }

    pub fn apply(mut self, vector: Vector, context: &mut Context) -> Result<Vector> {
        for row in vector {
            self.add(&row.labels, &row.points, context)?;
            context.budget.exchange(row.bytes(), 0)?;
        }
        Ok(self.finish(context))
    }
}

pub(crate) fn count_values(vector: Vector, label: &str, grouping: &Grouping, steps: usize, budget: &mut Budget) -> Result<Vector> {
    let (mut groups, mut key) = (Groups::<StepMap<u32>>::default(), Labels::default());
    let has_label = !grouping.excludes(label);
    for row in vector {
        grouping.project(&row.labels, &mut key);
        for (step, value) in row.points.iter() {
            if has_label {
                key.set(label, &label_value(&value));
            }
            groups.entry(&key, budget)?.slots_from(step, steps, budget)?[0] += 1;
        }
    }
    let points = |counts: StepMap<u32>| counts.into_slots().filter(|slot| slot.1 > 0).map(|(step, count)| (step, f64::from(count)));
    Ok(groups.entries.into_iter().map(|(labels, counts)| Row { labels, points: points(counts).collect() }).collect())
}

/// The function `scalar`: the only float at each step, or NaN.
pub(crate) fn only_value(vector: &[Row], steps: usize) -> Vector {
    let mut values = vec![ABSENT; steps];
    for (step, value) in vector.iter().flat_map(|row| row.points.floats()) {
        values[step] = if is_present(values[step]) { f64::NAN } else { value };
    }
    scalar(values.into_iter().map(|value| if is_present(value) { value } else { f64::NAN }))
}
