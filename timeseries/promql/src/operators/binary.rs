//! Arithmetic and comparison operators. Two vectors are matched by a hash join on their labels, once for all steps.

use super::pointwise;
use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::labels::{Grouping, Labels};
use crate::vector::{ABSENT, Arguments, Groups, Row, Vector, drop_names, is_present, points, presence};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Kernel {
    Arithmetic(fn(f64, f64) -> f64),
    /// A comparison that keeps or drops the sample.
    Filter(fn(&f64, &f64) -> bool),
    /// A comparison with `bool`.
    Test(fn(&f64, &f64) -> bool),
}

/// An operator whose first operand is the vector, or the "many" side of a match.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Binary {
    pub kernel: Kernel,
    /// Whether the first operand is on the right in the query.
    pub is_swapped: bool,
    pub keeps_name: bool,
}

impl Binary {
    /// A filter that passes returns `kept`.
    #[inline]
    fn compute(&self, first: f64, second: f64, kept: f64) -> f64 {
        let (left, right) = if self.is_swapped { (second, first) } else { (first, second) };
        match self.kernel {
            Kernel::Arithmetic(function) => function(left, right),
            Kernel::Test(holds) => f64::from(holds(&left, &right)),
            Kernel::Filter(holds) if holds(&left, &right) => kept,
            Kernel::Filter(_) => ABSENT,
        }
    }

    pub fn with_scalar(&self, vector: Vector, scalar: &Arguments, budget: &mut Budget) -> Result<Vector> {
        let vector = pointwise::map(vector, scalar, |value, [scalar, _]| self.compute(value, scalar, value));
        if self.keeps_name { Ok(vector) } else { drop_names(vector, budget) }
    }
}

/// A binary operator between two vectors.
#[derive(Debug)]
pub(crate) struct Join {
    pub operator: Binary,
    pub on: Grouping,
    /// The labels of `group_left` or `group_right`; `None` for a one-to-one match.
    pub copied: Option<Vec<String>>,
}

/// The row of the "one" side that a match group has at one step.
#[derive(Clone, Copy)]
struct Partner {
    row: u32,
    is_used: bool,
}

impl Join {
    pub fn apply(&self, many: Vector, one: &[Row], steps: usize, budget: &mut Budget) -> Result<Vector> {
        let mut groups = self.index(one, &presence(&many, steps), budget)?;
        let (mut result, mut key) = (Groups::new(), Labels::default());
        for row in many {
            self.on.project(&row.labels, &mut key);
            let Some(partners) = groups.get_mut(&key) else { continue };
            // The partner can change between steps, and the copied labels with it.
            for run in self.probe(&row, partners, one)?.chunk_by(|a, b| a.0 == b.0) {
                let labels = self.result_labels(&row.labels, &key, &one[run[0].0].labels);
                let values = result.row(&labels, steps, budget)?;
                if run.iter().any(|&(_, step, value)| is_present(std::mem::replace(&mut values[step], value))) {
                    return Err(Error::Execution(format!("multiple matches for labels {labels}: the result's labels must be unique")));
                }
            }
        }
        Ok(result.into_vector())
    }

    /// Duplicates are an error only at steps where the other side has a sample.
    fn index(&self, one: &[Row], is_needed: &[bool], budget: &mut Budget) -> Result<Groups<Vec<Option<Partner>>>> {
        let (mut groups, mut key) = (Groups::new(), Labels::default());
        for (position, row) in (0..).zip(one) {
            self.on.project(&row.labels, &mut key);
            let partners = groups.entry(&key, budget, |budget| budget.filled(None, is_needed.len()))?;
            for (step, _) in points(&row.values).filter(|(step, _)| is_needed[*step]) {
                if let Some(other) = partners[step].replace(Partner { row: position, is_used: false }) {
                    return Err(Error::Execution(format!(
                        "many-to-many matching not allowed: the {} side has both {} and {} in the match group {key}; aggregate that \
                         side, or match on more labels",
                        if self.operator.is_swapped { "left" } else { "right" },
                        one[other.row as usize].labels,
                        row.labels
                    )));
                }
            }
        }
        Ok(groups)
    }

    /// The partner's row, the step and the result of each match of `row`.
    fn probe(&self, row: &Row, partners: &mut [Option<Partner>], one: &[Row]) -> Result<Vec<(usize, usize, f64)>> {
        let mut matches = Vec::with_capacity(partners.len());
        for (step, value) in points(&row.values) {
            let Some(partner) = &mut partners[step] else { continue };
            let other = one[partner.row as usize].values[step];
            let result = self.operator.compute(value, other, if self.operator.is_swapped { other } else { value });
            if !is_present(result) {
                continue;
            }
            if std::mem::replace(&mut partner.is_used, true) && self.copied.is_none() {
                let labels = &one[partner.row as usize].labels;
                return Err(Error::Execution(format!("multiple matches for labels {labels}: many-to-one matching needs group_left")));
            }
            matches.push((partner.row as usize, step, result));
        }
        Ok(matches)
    }

    fn result_labels(&self, many: &Labels, key: &Labels, one: &Labels) -> Labels {
        let keeps_name = self.operator.keeps_name && (self.copied.is_some() || self.on.selects_name());
        let name = if keeps_name { many.name.clone() } else { String::new() };
        let mut labels = Labels { name, json: if self.copied.is_some() { &many.json } else { &key.json }.clone() };
        self.copied.iter().flatten().for_each(|name| labels.set(name, &one.get(name)));
        if matches!(self.operator.kernel, Kernel::Test(_)) {
            labels.name.clear();
        }
        labels
    }
}
