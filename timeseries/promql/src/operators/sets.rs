//! The set operators `and`, `or` and `unless`, and the function `absent`.

use crate::budget::Budget;
use crate::error::Result;
use crate::labels::{Grouping, Labels};
use crate::vector::{ABSENT, Groups, Row, Vector, merge_duplicates, points, presence};

#[derive(Clone, Copy, Debug)]
pub(crate) enum SetOperator {
    And,
    Or,
    Unless,
}

impl SetOperator {
    pub fn apply(self, mut left: Vector, right: Vector, on: &Grouping, budget: &mut Budget) -> Result<Vector> {
        match self {
            Self::And => semi_join(left, &right, on, true, budget),
            Self::Unless => semi_join(left, &right, on, false, budget),
            Self::Or => {
                left.extend(semi_join(right, &left, on, false, budget)?);
                merge_duplicates(left, budget)
            }
        }
    }
}

/// Keeps the values that have a match in `other`, or those that have none.
fn semi_join(mut vector: Vector, other: &[Row], on: &Grouping, keeps_matches: bool, budget: &mut Budget) -> Result<Vector> {
    let (mut groups, mut key) = (Groups::new(), Labels::default());
    for row in other {
        on.project(&row.labels, &mut key);
        let found = groups.entry(&key, budget, |budget| budget.filled(false, row.values.len()))?;
        points(&row.values).for_each(|(step, _)| found[step] = true);
    }
    vector.retain_mut(|row| {
        on.project(&row.labels, &mut key);
        let Some(found) = groups.get_mut(&key) else { return !keeps_matches };
        row.values.iter_mut().zip(found).filter(|(_, found)| **found != keeps_matches).for_each(|(value, _)| *value = ABSENT);
        true
    });
    Ok(vector)
}

pub(crate) fn absent(vector: &[Row], labels: Labels, steps: usize) -> Vector {
    vec![Row { labels, values: presence(vector, steps).into_iter().map(|found| if found { ABSENT } else { 1.0 }).collect() }]
}
