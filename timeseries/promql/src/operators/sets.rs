//! The set operators `and`, `or` and `unless`, and the function `absent`.

use crate::budget::Budget;
use crate::error::Result;
use crate::labels::{Grouping, Labels};
use crate::vector::{Groups, Row, StepMap, Vector, map_values, merge_duplicates, presence};

#[derive(Clone, Copy, Debug)]
pub(crate) enum SetOperator {
    And,
    Or,
    Unless,
}

impl SetOperator {
    pub fn apply(self, mut left: Vector, right: Vector, on: &Grouping, steps: usize, budget: &mut Budget) -> Result<Vector> {
        match self {
            Self::And => semi_join(left, &right, on, steps, true, budget),
            Self::Unless => semi_join(left, &right, on, steps, false, budget),
            Self::Or => {
                left.extend(semi_join(right, &left, on, steps, false, budget)?);
                merge_duplicates(left, budget)
            }
        }
    }
}

/// Keeps the values that have a match in `other`, or those that have none.
fn semi_join(mut vector: Vector, other: &[Row], on: &Grouping, steps: usize, keeps_matches: bool, budget: &mut Budget) -> Result<Vector> {
    let (mut groups, mut key) = (Groups::<StepMap<bool>>::default(), Labels::default());
    for row in other {
        on.project(&row.labels, &mut key);
        groups.entry(&key, budget)?.update(&row.points, steps, budget, |found, _| *found = true)?;
    }
    for row in &mut vector {
        on.project(&row.labels, &mut key);
        match groups.get_mut(&key) {
            Some(found) => map_values(std::slice::from_mut(row), budget, |step, value| {
                (found.get_mut(step).is_some_and(|found| *found) == keeps_matches).then_some(value)
            })?,
            None if keeps_matches => row.points.clear(),
            None => {}
        }
    }
    Ok(vector)
}

pub(crate) fn absent(vector: &[Row], labels: Labels, steps: usize) -> Vector {
    let gaps = presence(vector, steps).into_iter().enumerate().filter(|(_, found)| !found);
    vec![Row { labels, points: gaps.map(|(step, _)| (step, 1.0)).collect() }]
}
