//! Vectors, which have one row for each series. A scalar is one row without labels.

use super::points::{Points, Value};
use super::sweep::Sweep;
use crate::budget::Budget;
use crate::context::Context;
use crate::error::{Error, Result};
use crate::labels::{Grouping, Labels};
use foldhash::HashMap;

#[derive(Debug)]
pub(crate) struct Row {
    pub labels: Labels,
    pub points: Points,
}

impl Row {
    pub fn bytes(&self) -> usize {
        self.labels.bytes() + size_of::<Points>() + self.points.bytes()
    }

    /// Replaces the points, and accounts for the difference.
    pub fn replace(&mut self, points: Points, budget: &mut Budget) -> Result<()> {
        let old = std::mem::replace(&mut self.points, points);
        budget.exchange(old.bytes(), self.points.bytes())
    }
}

/// Between operations, no row is empty, and no two rows have equal labels.
pub(crate) type Vector = Vec<Row>;

pub(crate) fn scalar(values: impl Iterator<Item = f64>) -> Vector {
    vec![Row { labels: Labels::default(), points: values.enumerate().collect() }]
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
#[derive(Debug, Default)]
pub(crate) struct Groups<T> {
    positions: HashMap<Labels, usize>,
    pub entries: Vec<(Labels, T)>,
}

impl<T: Default> Groups<T> {
    pub fn get_mut(&mut self, labels: &Labels) -> Option<&mut T> {
        self.positions.get(labels).map(|position| &mut self.entries[*position].1)
    }

    pub fn entry(&mut self, labels: &Labels, budget: &mut Budget) -> Result<&mut T> {
        budget.check()?;
        let position = self.positions.get(labels).copied().unwrap_or(self.entries.len());
        if position == self.entries.len() {
            budget.charge(2 * labels.bytes() + size_of::<T>())?;
            self.entries.push((labels.clone(), T::default()));
            self.positions.insert(labels.clone(), position);
        }
        Ok(&mut self.entries[position].1)
    }
}

impl<T> Groups<Vec<T>> {
    pub fn push(&mut self, labels: &Labels, member: T, budget: &mut Budget) -> Result<()> {
        let members = self.entry(labels, budget)?;
        // Most groups keep one member.
        members.reserve_exact(usize::from(members.is_empty()));
        members.push(member);
        Ok(())
    }
}

pub(crate) fn partition(vector: Vector, grouping: &Grouping, budget: &mut Budget) -> Result<Vec<(Labels, Vector)>> {
    let (mut groups, mut key) = (Groups::<Vector>::default(), Labels::default());
    for row in vector {
        grouping.project(&row.labels, &mut key);
        groups.push(&key, row, budget)?;
    }
    Ok(groups.entries)
}

/// Whether any row has a value, for each step.
pub(crate) fn presence(vector: &[Row], steps: usize) -> Vec<bool> {
    let mut found = vec![false; steps];
    vector.iter().flat_map(|row| row.points.runs()).for_each(|(first, values)| found[first..first + values.len()].fill(true));
    found
}

/// Replaces or removes each value, given its step.
pub(crate) fn map_values(rows: &mut [Row], budget: &mut Budget, mut function: impl FnMut(usize, Value) -> Option<Value>) -> Result<()> {
    let mut buffer = Points::default();
    for row in rows {
        buffer.clear();
        for (step, value) in row.points.iter() {
            if let Some(value) = function(step, value) {
                buffer.push(step, value, budget)?;
            }
        }
        row.replace(buffer.clone(), budget)?;
    }
    Ok(())
}

/// Joins rows with equal labels. Fails if two of them have a value at the same step.
pub(crate) fn merge_duplicates(vector: Vector, budget: &mut Budget) -> Result<Vector> {
    let mut groups = Groups::<Vec<Points>>::default();
    for Row { labels, points } in vector {
        budget.exchange(labels.bytes(), 0)?;
        groups.push(&labels, points, budget)?;
    }
    groups.entries.into_iter().map(|(labels, parts)| interleave(labels, parts)).collect()
}

fn interleave(labels: Labels, mut parts: Vec<Points>) -> Result<Row> {
    if parts.len() == 1 {
        return Ok(Row { labels, points: parts.swap_remove(0) });
    }
    let (mut sweep, mut points) = (Sweep::new(parts.iter()), Points::default());
    while let Some((step, column)) = sweep.advance() {
        let [(_, value)] = &column[..] else {
            return Err(Error::Execution(format!("vector cannot contain metrics with the same labelset: {labels} occurs twice")));
        };
        points.append(step, value.clone());
    }
    Ok(Row { labels, points })
}

pub(crate) fn drop_names(mut vector: Vector, context: &mut Context) -> Result<Vector> {
    let mut may_collide = vector.iter().any(|row| row.labels.name != vector[0].labels.name);
    for Row { labels, .. } in &mut vector {
        let length = labels.json.len();
        labels.drop_name();
        may_collide |= labels.json.len() != length;
    }
    if may_collide { merge_duplicates(vector, &mut context.budget) } else { Ok(vector) }
}
