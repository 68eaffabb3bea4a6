//! Aggregations that fold one series at a time into a state for each group and step.

use crate::budget::Budget;
use crate::error::Result;
use crate::json::decimal;
use crate::labels::{Grouping, Labels};
use crate::statistics;
use crate::vector::{ABSENT, Groups, Row, Vector, is_present, points};

#[derive(Clone, Copy, Debug)]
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
    count: f64,
    /// The sum, mean, minimum or maximum so far.
    value: f64,
    /// The sum of squared deviations from the mean.
    squares: f64,
}

impl State {
    fn update_mean(&mut self, value: f64) {
        // Dividing first avoids overflow. An infinite mean must not be subtracted from itself.
        self.value += if self.value.is_infinite() { value } else { value / self.count - self.value / self.count };
    }

    /// Welford's algorithm.
    fn update_variance(&mut self, value: f64) {
        let deviation = value - self.value;
        self.value += deviation / self.count;
        self.squares += deviation * (value - self.value);
    }

    fn result(&self, fold: Fold) -> f64 {
        match fold {
            _ if self.count == 0.0 => ABSENT,
            Fold::Sum | Fold::Avg | Fold::Min | Fold::Max => self.value,
            Fold::Count => self.count,
            Fold::Group => 1.0,
            Fold::Stdvar => self.squares / self.count,
            Fold::Stddev => (self.squares / self.count).sqrt(),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Aggregator {
    fold: Fold,
    grouping: Grouping,
    groups: Groups<Vec<State>>,
    key: Labels,
}

impl Aggregator {
    pub fn new(fold: Fold, grouping: Grouping) -> Self {
        Self { fold, grouping, groups: Groups::new(), key: Labels::default() }
    }

    pub fn add(&mut self, labels: &Labels, values: &[f64], budget: &mut Budget) -> Result<()> {
        self.grouping.project(labels, &mut self.key);
        let states = self.groups.entry(&self.key, budget, |budget| budget.filled(State::default(), values.len()))?;
        match self.fold {
            Fold::Sum => update(states, values, |state, value| state.value += value),
            Fold::Avg => update(states, values, State::update_mean),
            Fold::Min => update(states, values, |state, value| state.value = statistics::min(state.value, value)),
            Fold::Max => update(states, values, |state, value| state.value = statistics::max(state.value, value)),
            Fold::Count | Fold::Group => update(states, values, |_, _| ()),
            Fold::Stddev | Fold::Stdvar => update(states, values, State::update_variance),
        }
        Ok(())
    }

    pub fn finish(self) -> Vector {
        let results = |states: Vec<State>| states.iter().map(|state| state.result(self.fold)).collect();
        self.groups.entries.into_iter().map(|(labels, states)| Row { labels, values: results(states) }).collect()
    }

    pub fn apply(mut self, vector: Vector, budget: &mut Budget) -> Result<Vector> {
        vector.into_iter().try_for_each(|row| self.add(&row.labels, &row.values, budget))?;
        Ok(self.finish())
    }
}

/// Calls `combine` for every value but the first of its state.
fn update(states: &mut [State], values: &[f64], combine: impl Fn(&mut State, f64)) {
    for (state, &value) in states.iter_mut().zip(values).filter(|(_, value)| is_present(**value)) {
        state.count += 1.0;
        if state.count == 1.0 { state.value = value } else { combine(state, value) }
    }
}

pub(crate) fn count_values(vector: Vector, label: &str, grouping: &Grouping, budget: &mut Budget) -> Result<Vector> {
    let (mut counts, mut key) = (Groups::new(), Labels::default());
    let has_label = !grouping.excludes(label);
    for row in vector {
        grouping.project(&row.labels, &mut key);
        for (step, value) in points(&row.values) {
            if has_label {
                key.set(label, &decimal(value));
            }
            let count = &mut counts.row(&key, row.values.len(), budget)?[step];
            *count = if is_present(*count) { *count + 1.0 } else { 1.0 };
        }
    }
    Ok(counts.into_vector())
}

/// The function `scalar`: the value of the only series at each step, or NaN.
pub(crate) fn only_value(vector: &[Row], steps: usize) -> Vec<f64> {
    let mut states = vec![State { value: f64::NAN, ..State::default() }; steps];
    vector.iter().for_each(|row| update(&mut states, &row.values, |state, _| state.value = f64::NAN));
    states.iter().map(|state| state.value).collect()
}
