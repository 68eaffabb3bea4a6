//! Intermediate results. A vector has one row for each series, with a value for each step. A scalar is one row without labels.

use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::labels::{Grouping, Labels};
use foldhash::HashMap;

/// The value at a step where a series has no sample. It is the stale marker, a signalling NaN that arithmetic never produces.
pub(crate) const ABSENT: f64 = series_model::STALE_NAN;

#[inline]
pub(crate) fn is_present(value: f64) -> bool {
    !series_model::is_stale(value)
}

/// The steps that have a value, with that value.
pub(crate) fn points(values: &[f64]) -> impl Iterator<Item = (usize, f64)> {
    values.iter().copied().enumerate().filter(|(_, value)| is_present(*value))
}

#[derive(Debug)]
pub(crate) struct Row {
    pub labels: Labels,
    pub values: Vec<f64>,
}

impl Row {
    pub fn bytes(&self) -> usize {
        self.labels.bytes() + size_of::<Vec<f64>>() + size_of_val(self.values.as_slice())
    }
}

/// Between operations, no row is empty, and no two rows have equal labels.
pub(crate) type Vector = Vec<Row>;

pub(crate) fn scalar(values: Vec<f64>) -> Vector {
    vec![Row { labels: Labels::default(), values }]
}

/// The scalar arguments of a function.
#[derive(Debug, Default)]
pub(crate) struct Arguments(pub Vec<Vec<f64>>);

impl Arguments {
    /// Missing arguments are 1, which is the default of `round`.
    #[inline]
    pub fn at(&self, step: usize) -> [f64; 2] {
        let get = |index: usize| self.0.get(index).map_or(1.0, |values| values[step]);
        [get(0), get(1)]
    }
}

/// A map from labels to `T` in insertion order, which accounts for its keys.
#[derive(Debug)]
pub(crate) struct Groups<T> {
    positions: HashMap<Labels, usize>,
    pub entries: Vec<(Labels, T)>,
}

impl<T> Groups<T> {
    pub fn new() -> Self {
        Self { positions: HashMap::default(), entries: Vec::new() }
    }

    pub fn get_mut(&mut self, labels: &Labels) -> Option<&mut T> {
        self.positions.get(labels).map(|position| &mut self.entries[*position].1)
    }

    pub fn entry(&mut self, labels: &Labels, budget: &mut Budget, create: impl FnOnce(&mut Budget) -> Result<T>) -> Result<&mut T> {
        budget.check()?;
        let position = self.positions.get(labels).copied().unwrap_or(self.entries.len());
        if position == self.entries.len() {
            budget.charge(2 * labels.bytes() + size_of::<T>())?;
            self.entries.push((labels.clone(), create(budget)?));
            self.positions.insert(labels.clone(), position);
        }
        Ok(&mut self.entries[position].1)
    }
}

impl Groups<Vec<f64>> {
    /// The values of a row, which are absent at first.
    pub fn row(&mut self, labels: &Labels, steps: usize, budget: &mut Budget) -> Result<&mut Vec<f64>> {
        self.entry(labels, budget, |budget| budget.filled(ABSENT, steps))
    }

    pub fn into_vector(self) -> Vector {
        self.entries.into_iter().map(|(labels, values)| Row { labels, values }).collect()
    }
}

pub(crate) fn partition(vector: Vector, grouping: &Grouping, budget: &mut Budget) -> Result<Vec<(Labels, Vector)>> {
    let (mut groups, mut key) = (Groups::new(), Labels::default());
    for row in vector {
        grouping.project(&row.labels, &mut key);
        groups.entry(&key, budget, |_| Ok(Vec::with_capacity(1)))?.push(row);
    }
    Ok(groups.entries)
}

/// Whether any row has a value, for each step.
pub(crate) fn presence(vector: &[Row], steps: usize) -> Vec<bool> {
    let mut found = vec![false; steps];
    vector.iter().flat_map(|row| points(&row.values)).for_each(|(step, _)| found[step] = true);
    found
}

/// Joins rows with equal labels. Fails if two of them have a value at the same step.
pub(crate) fn merge_duplicates(vector: Vector, budget: &mut Budget) -> Result<Vector> {
    let mut rows = Groups::new();
    for Row { labels, mut values } in vector {
        let merged = rows.entry(&labels, budget, |_| Ok(std::mem::take(&mut values)))?;
        for (step, value) in points(&values) {
            if is_present(std::mem::replace(&mut merged[step], value)) {
                return Err(Error::Execution(format!("vector cannot contain metrics with the same labelset: {labels} occurs twice")));
            }
        }
    }
    Ok(rows.into_vector())
}

pub(crate) fn drop_names(mut vector: Vector, budget: &mut Budget) -> Result<Vector> {
    let has_one_name = vector.iter().all(|row| row.labels.name == vector[0].labels.name);
    vector.iter_mut().for_each(|row| row.labels.name = String::new());
    if has_one_name { Ok(vector) } else { merge_duplicates(vector, budget) }
}
