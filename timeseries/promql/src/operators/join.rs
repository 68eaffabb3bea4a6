//! Vector matching: a hash join on the labels, once for all steps.

use super::binary::Binary;
use crate::budget::Budget;
use crate::context::Context;
use crate::error::{Error, Result};
use crate::labels::{Grouping, Labels};
use crate::vector::{ABSENT, Groups, Points, Row, StepMap, Value, Vector, is_present, merge_duplicates, presence};
use foldhash::HashMap;
use series_model::NAME_LABEL;

/// A binary operator between two vectors.
#[derive(Debug)]
pub(crate) struct Join {
    pub operator: Binary,
    pub on: Grouping,
    /// The labels of `group_left` or `group_right`; `None` for a one-to-one match.
    pub copied: Option<Vec<String>>,
}

/// The sample of the "one" side that a match group has at one step.
#[derive(Clone, Copy)]
struct Partner {
    row: u32,
    is_used: bool,
    /// [`ABSENT`] for a histogram.
    float: f64,
}

/// The hash table of the "one" side.
#[derive(Default)]
struct Index {
    groups: Groups<StepMap<Option<Partner>>>,
    /// By row and step.
    histograms: HashMap<(u32, usize), Value>,
    labels: Vec<Labels>,
}

/// The consecutive matches of a row with one partner, which decides the copied labels.
#[derive(Default)]
struct Segment {
    partner: u32,
    output: Points,
    /// The steps of all matches, where those that a filter drops must have unique labels too.
    matched: Points,
}

impl Join {
    pub fn apply(&self, many: Vector, one: Vector, steps: usize, context: &mut Context) -> Result<Vector> {
        let mut index = self.index(one, &presence(&many, steps), &mut context.budget)?;
        let (mut result, mut matches, mut key) = (Vec::new(), Vec::new(), Labels::default());
        for row in many {
            self.on.project(&row.labels, &mut key);
            for Segment { partner, output, matched } in self.probe(&row, &key, &mut index, context)? {
                let labels = self.result_labels(&row.labels, &key, &index.labels[partner as usize]);
                for (rows, mut points) in [(&mut result, output), (&mut matches, matched)].into_iter().filter(|part| !part.1.is_empty()) {
                    points.shrink();
                    let row = Row { labels: labels.clone(), points };
                    context.budget.charge(row.bytes())?;
                    rows.push(row);
                }
            }
            context.budget.exchange(row.bytes(), 0)?;
        }
        merge_duplicates(matches, &mut context.budget)?;
        merge_duplicates(result, &mut context.budget)
    }

    /// Duplicates are an error only at steps where the other side has a sample.
    fn index(&self, one: Vector, is_needed: &[bool], budget: &mut Budget) -> Result<Index> {
        let (mut index, mut key) = (Index::default(), Labels::default());
        for (row, Row { labels, points }) in (0..).zip(one) {
            self.on.project(&labels, &mut key);
            let partners = index.groups.entry(&key, budget)?;
            for (step, value) in points.iter().filter(|(step, _)| is_needed[*step]) {
                let partner = Partner { row, is_used: false, float: value.float().unwrap_or(ABSENT) };
                if let Some(other) = partners.slots_from(step, is_needed.len(), budget)?[0].replace(partner) {
                    return Err(Error::Execution(format!(
                        "many-to-many matching not allowed: the {} side has both {} and {labels} in the match group {key}; aggregate \
                         that side, or match on more labels",
                        if self.operator.is_swapped { "left" } else { "right" },
                        index.labels[other.row as usize],
                    )));
                }
                if !is_present(partner.float) {
                    index.histograms.insert((row, step), value);
                }
            }
            budget.exchange(if points.has_histograms() { 0 } else { points.bytes() }, 0)?;
            index.labels.push(labels);
        }
        Ok(index)
    }

    fn probe(&self, row: &Row, key: &Labels, index: &mut Index, context: &mut Context) -> Result<Vec<Segment>> {
        let Some(partners) = index.groups.get_mut(key) else { return Ok(Vec::new()) };
        let records_matches = self.operator.is_filter && self.copied.as_ref().is_some_and(|copied| !copied.is_empty());
        let mut segments: Vec<Segment> = Vec::new();
        for (step, value) in row.points.iter() {
            let Some(Some(partner)) = partners.get_mut(step) else { continue };
            let other =
                if is_present(partner.float) { Value::Float(partner.float) } else { index.histograms[&(partner.row, step)].clone() };
            let Some(result) = self.operator.compute(&value, &other, &mut context.notes) else { continue };
            let output = self.operator.output(result, if self.operator.is_swapped { &other } else { &value });
            if (output.is_some() || self.operator.is_filter) && std::mem::replace(&mut partner.is_used, true) && self.copied.is_none() {
                let labels = &index.labels[partner.row as usize];
                return Err(Error::Execution(format!("multiple matches for labels {labels}: many-to-one matching needs group_left")));
            }
            if segments.last().is_none_or(|segment| segment.partner != partner.row) {
                segments.push(Segment { partner: partner.row, ..Segment::default() });
            }
            let last = segments.len() - 1;
            if records_matches {
                segments[last].matched.push_float(step, 1.0);
            }
            if let Some(output) = output {
                segments[last].output.push(step, output, &mut context.budget)?;
            }
        }
        Ok(segments)
    }

    fn result_labels(&self, many: &Labels, key: &Labels, one: &Labels) -> Labels {
        let name = if self.copied.is_some() || self.on.selects(NAME_LABEL) { many.name.clone() } else { String::new() };
        let mut labels = Labels { name, json: if self.copied.is_some() { &many.json } else { &key.json }.clone() };
        if !self.operator.keeps_name() {
            labels.drop_name();
        }
        self.copied.iter().flatten().for_each(|name| labels.set(name, &one.get(name)));
        labels
    }
}
