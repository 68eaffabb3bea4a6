//! Planning of function calls. The parser has checked the number and the types of their arguments.

use super::operation::{Operation, Transform};
use super::planner::{Planner, string};
use crate::context::Note;
use crate::error::{Error, Result, unsupported};
use crate::labels::Labels;
use crate::operators::histogram::{self, Estimator};
use crate::operators::pointwise;
use crate::operators::rank::Order;
use crate::operators::relabel::Relabel;
use crate::range::RangeFunction;
use crate::syntax::{Call, Expr};
use crate::time::Grid;
use series_model::{MatchOp, NAME_LABEL, anchored_regex, labels};
use std::collections::BTreeMap;

impl Planner<'_> {
    pub(super) fn call(&mut self, call: &Call, grid: Grid) -> Result<()> {
        let name = call.name;
        let (scalars, others): (Vec<_>, Vec<_>) = call.arguments.iter().map(Expr::unwrapped).partition(|argument| argument.is_scalar());
        let Some((&input, strings)) = others.split_first() else { return self.call_without_vector(name, &scalars, grid) };
        if let Some(function) = RangeFunction::named(name) {
            return self.range_call(name, function, input, &scalars, grid);
        }
        let first = self.instructions.len();
        match (name, input) {
            ("timestamp", Expr::Selector(_)) => return self.range_call(name, RangeFunction::LatestTime, input, &[], grid),
            ("absent_over_time", _) => self.range_call(name, RangeFunction::Present, input, &[], grid)?,
            _ => self.expression(input, grid)?,
        }
        let transform = self.transform(name, input, strings)?;
        match &transform {
            Transform::Relabel(_, relabel) if relabel.reads(NAME_LABEL) => self.expect_names(first),
            Transform::Sort(_) | Transform::SortByLabels { .. } => self.notes.extend((grid.len > 1).then_some(Note::UselessSort)),
            _ => {}
        }
        self.emit_with(Operation::Transform(transform), &scalars, grid)
    }

    fn call_without_vector(&mut self, name: &str, scalars: &[&Expr], grid: Grid) -> Result<()> {
        match scalars.first() {
            Some(input) => self.expression(input, grid)?,
            None => self.emit(self.query.constant(name).map_or(Operation::Time, Operation::Constant), 0, grid),
        }
        let Some(function) = pointwise::named(name) else { return Ok(()) };
        self.emit_with(Operation::Transform(Transform::Map(function)), scalars.get(1..).unwrap_or_default(), grid)
    }

    fn transform(&self, name: &str, input: &Expr, strings: &[&Expr]) -> Result<Transform> {
        let list = |exprs: &[&Expr]| exprs.iter().copied().map(string).collect::<Result<Vec<_>>>();
        Ok(match (name, strings) {
            ("absent" | "absent_over_time", _) => Transform::Absent(absent_labels(input)),
            ("scalar", _) => Transform::ToScalar,
            ("timestamp", _) => Transform::StepTime,
            ("histogram_quantile", _) => Transform::Estimate(Estimator::Quantile),
            ("histogram_fraction", _) => Transform::Estimate(Estimator::Fraction),
            ("sort", _) => Transform::Sort(Order::Ascending),
            ("sort_desc", _) => Transform::Sort(Order::Descending),
            ("sort_by_label", names) => Transform::SortByLabels { names: list(names)?, is_descending: false },
            ("sort_by_label_desc", names) => Transform::SortByLabels { names: list(names)?, is_descending: true },
            ("label_replace", [target, template, source, pattern]) => {
                let pattern = anchored_regex(&string(pattern)?).map_err(|error| Error::Execution(format!("label_replace: {error}")))?;
                let relabel = Relabel::Replace { source: string(source)?, pattern, template: string(template)? };
                Transform::Relabel(self.label_name(target)?, relabel)
            }
            ("label_join", [target, separator, sources @ ..]) => {
                Transform::Relabel(self.label_name(target)?, Relabel::Join { sources: list(sources)?, separator: string(separator)? })
            }
            _ => {
                let known = pointwise::named(name).map(Transform::Map).or(histogram::statistic(name).map(Transform::Statistic));
                known.ok_or_else(|| unsupported(format_args!("the experimental function {name}")))?
            }
        })
    }
}

/// The labels whose last matcher in the selector is their only `=`.
fn absent_labels(input: &Expr) -> Labels {
    let Expr::Selector(selector) = input else { return Labels::default() };
    let mut values = BTreeMap::new();
    for matcher in selector.matchers.iter().filter(|matcher| matcher.name() != NAME_LABEL) {
        let entry = values.entry(matcher.name()).and_modify(|value| *value = "");
        if matcher.op() == MatchOp::Equal {
            entry.or_insert(matcher.value());
        }
    }
    Labels { name: String::new(), json: labels::to_json(values) }
}
