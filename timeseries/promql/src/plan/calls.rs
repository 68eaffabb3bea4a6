//! Planning of function calls. The parser has checked the number and the types of their arguments.

use super::operation::{Operation, Transform};
use super::planner::{Planner, label_name, string, unwrapped, wrong_type};
use crate::error::{Error, Result, unsupported};
use crate::labels::Labels;
use crate::operators::pointwise;
use crate::operators::rank::Order;
use crate::operators::relabel::Relabel;
use crate::parse::matchers;
use crate::range::RangeFunction;
use crate::time::Grid;
use promql_parser::parser::value::ValueType;
use promql_parser::parser::{Call, Expr, MatrixSelector};
use series_model::{MatchOp, NAME_LABEL, anchored_regex, labels};
use std::collections::BTreeMap;

impl Planner {
    pub(super) fn call(&mut self, call: &Call, grid: Grid) -> Result<()> {
        let name = call.func.name;
        let (scalars, others): (Vec<_>, Vec<_>) =
            call.args.args.iter().map(|arg| unwrapped(arg)).partition(|arg| arg.value_type() == ValueType::Scalar);
        let Some((&input, strings)) = others.split_first() else { return self.call_without_vector(name, &scalars, grid) };
        if let Some(function) = RangeFunction::named(name) {
            return self.range_call(name, function, input, &scalars, grid);
        }
        match (name, input) {
            ("timestamp", Expr::VectorSelector(_)) => self.range_call(name, RangeFunction::LatestTime, input, &[], grid)?,
            ("timestamp", _) => {
                self.expression(input, grid)?;
                self.emit(Operation::Time, 0, grid);
                self.emit(Operation::Transform(Transform::Map(|_, [time, _]| time)), 1, grid);
            }
            ("absent_over_time", _) => {
                self.range_call(name, RangeFunction::Present, input, &[], grid)?;
                self.emit(Operation::Transform(Transform::Absent(absent_labels(input)?)), 0, grid);
            }
            _ => self.transform(transform(name, input, strings)?, input, &scalars, grid)?,
        }
        Ok(())
    }

    fn call_without_vector(&mut self, name: &str, scalars: &[&Expr], grid: Grid) -> Result<()> {
        match (name, scalars, pointwise::named(name)) {
            ("time", ..) => self.emit(Operation::Time, 0, grid),
            ("pi", ..) => self.emit(Operation::Constant(std::f64::consts::PI), 0, grid),
            ("vector", [value], _) => self.expression(value, grid)?,
            (_, [], Some(calendar_field)) => {
                self.emit(Operation::Time, 0, grid);
                self.emit(Operation::Transform(Transform::Map(calendar_field)), 0, grid);
            }
            // The parser accepts some scalars in logarithms.
            (_, [scalar], Some(_)) => return Err(wrong_type(scalar, "an instant vector")),
            _ => return Err(unsupported_function(name)),
        }
        Ok(())
    }
}

fn transform(name: &str, input: &Expr, strings: &[&Expr]) -> Result<Transform> {
    let list = |exprs: &[&Expr]| exprs.iter().copied().map(string).collect::<Result<Vec<_>>>();
    Ok(match (name, strings) {
        ("absent", _) => Transform::Absent(absent_labels(input)?),
        ("scalar", _) => Transform::ToScalar,
        ("histogram_quantile", _) => Transform::HistogramQuantile,
        ("sort", _) => Transform::Sort(Order::Ascending),
        ("sort_desc", _) => Transform::Sort(Order::Descending),
        ("sort_by_label", names) => Transform::SortByLabels { names: list(names)?, is_descending: false },
        ("sort_by_label_desc", names) => Transform::SortByLabels { names: list(names)?, is_descending: true },
        ("label_replace", [target, template, source, pattern]) => {
            let pattern = anchored_regex(&string(pattern)?).map_err(|error| Error::Execution(format!("label_replace: {error}")))?;
            Transform::Relabel(label_name(target)?, Relabel::Replace { source: string(source)?, pattern, template: string(template)? })
        }
        ("label_join", [target, separator, sources @ ..]) => {
            Transform::Relabel(label_name(target)?, Relabel::Join { sources: list(sources)?, separator: string(separator)? })
        }
        _ => Transform::Map(pointwise::named(name).ok_or_else(|| unsupported_function(name))?),
    })
}

fn unsupported_function(name: &str) -> Error {
    unsupported(format_args!("the function {name}"))
}

/// The labels whose last matcher in the selector is their only `=`.
fn absent_labels(input: &Expr) -> Result<Labels> {
    let (Expr::VectorSelector(selector) | Expr::MatrixSelector(MatrixSelector { vs: selector, .. })) = input else {
        return Ok(Labels::default());
    };
    let (matchers, mut values) = (matchers(selector)?, BTreeMap::new());
    for matcher in matchers.iter().filter(|matcher| matcher.name() != NAME_LABEL) {
        let entry = values.entry(matcher.name()).and_modify(|value| *value = "");
        if matcher.op() == MatchOp::Equal {
            entry.or_insert(matcher.value());
        }
    }
    Ok(Labels { name: String::new(), json: labels::to_json(values) })
}
