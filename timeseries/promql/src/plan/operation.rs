//! The operations of a plan.

use super::query::Query;
use crate::context::{Context, Notes};
use crate::error::Result;
use crate::labels::{Grouping, Labels};
use crate::operators::aggregate::{self, Aggregator};
use crate::operators::binary::Binary;
use crate::operators::histogram::{Estimator, Statistic};
use crate::operators::join::Join;
use crate::operators::pointwise::Pointwise;
use crate::operators::rank::{self, Order};
use crate::operators::relabel::Relabel;
use crate::operators::sets::{self, SetOperator};
use crate::range::{RangeCall, SlidingWindow};
use crate::time::{Grid, seconds};
use crate::vector::{Arguments, Value, Vector, drop_names, map_values};
use series_model::{InclusiveTimeRange, Matcher, NAME_LABEL};

/// A checked query with its evaluation times.
#[derive(Debug)]
pub struct Plan {
    pub(crate) query: Query,
    pub(crate) notes: Notes,
    /// In postfix order.
    pub(crate) instructions: Vec<Instruction>,
    pub(crate) shape: Shape,
    /// The times of the result.
    pub(crate) grid: Grid,
}

/// The series and times that one selector reads.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The metric name is a matcher on `__name__`.
    pub matchers: Vec<Matcher>,
    /// Includes the range or the lookback.
    pub times: InclusiveTimeRange,
}

/// The type of the result.
#[derive(Debug)]
pub(crate) enum Shape {
    Scalar,
    Vector,
    /// The result of a range query.
    Matrix,
    /// The matrix of a subquery that is the whole query.
    Subquery,
    /// The matrix of a range selector, whose times are those of the samples.
    Samples,
    Text(String),
}

/// Pops `scalars` arguments, then the vectors that the operation takes, and pushes its result.
#[derive(Debug)]
pub(crate) struct Instruction {
    pub operation: Operation,
    pub scalars: usize,
    pub grid: Grid,
}

impl Instruction {
    /// An estimate of the values that it visits for each input series.
    pub fn cost(&self) -> usize {
        const LABEL_COST: usize = 32;
        match &self.operation {
            Operation::Transform(Transform::Subquery(call, inner)) => inner.len * call.window.overlap(self.grid) + self.grid.len,
            Operation::Transform(Transform::CountValues(..)) => self.grid.len * LABEL_COST,
            _ => self.grid.len + LABEL_COST,
        }
    }
}

#[derive(Debug)]
pub(crate) enum Operation {
    Constant(f64),
    Time,
    /// A range function on a selector, and optionally the aggregation around it.
    Scan(Selection, RangeCall, Option<Box<Aggregator>>),
    /// A range selector that is the whole query.
    Samples(Selection),
    Transform(Transform),
    Join(Join),
    Set(SetOperator, Grouping),
}

impl Operation {
    /// Whether it drops or sets metric names; `None` if it passes them on.
    pub(super) fn drops_names(&self) -> Option<bool> {
        use Transform::*;
        match self {
            Self::Transform(Relabel(target, _)) if target == NAME_LABEL => Some(false),
            Self::Transform(Map(_) | Statistic(_) | Estimate(_) | StepTime) => Some(true),
            Self::Scan(_, call, _) | Self::Transform(Subquery(call, _)) if !call.keeps_name => Some(true),
            Self::Join(Join { operator, .. }) | Self::Transform(WithScalar(operator)) if !operator.keeps_name() => Some(true),
            _ => None,
        }
    }
}

/// An operation on one vector.
#[derive(Debug)]
pub(crate) enum Transform {
    Map(Pointwise),
    WithScalar(Binary),
    /// A range function on an input that has these steps.
    Subquery(RangeCall, Grid),
    Aggregate(Box<Aggregator>),
    CountValues(String, Grouping),
    FirstK(Order, Grouping),
    Quantile(Grouping),
    Statistic(Statistic),
    Estimate(Estimator),
    /// `timestamp` of anything but a selector.
    StepTime,
    Relabel(String, Relabel),
    Sort(Order),
    SortByLabels {
        names: Vec<String>,
        is_descending: bool,
    },
    Absent(Labels),
    ToScalar,
}

impl Transform {
    pub fn apply(self, mut input: Vector, arguments: Arguments, grid: Grid, context: &mut Context) -> Result<Vector> {
        match self {
            Self::Map(function) => map(input, context, |step, value| Some(function(value.float()?, arguments.at(step)))),
            Self::Statistic(function) => map(input, context, |_, value| value.histogram().map(function)),
            Self::StepTime => map(input, context, |step, _| Some(seconds(grid.time(step)))),
            Self::WithScalar(operator) => operator.with_scalar(input, &arguments, context),
            Self::Subquery(call, inner) => {
                SlidingWindow::new(call, grid, arguments, &mut context.notes)?.slide_over_subquery(input, inner, context)
            }
            Self::Aggregate(aggregator) => aggregator.apply(input, context),
            Self::CountValues(label, grouping) => aggregate::count_values(input, &label, &grouping, grid.len, &mut context.budget),
            Self::FirstK(order, grouping) => rank::first_k(input, &arguments.0[0], order, &grouping, context),
            Self::Quantile(grouping) => rank::quantile(input, &arguments.0[0], &grouping, context),
            Self::Estimate(estimator) => estimator.apply(input, &arguments, context),
            Self::Relabel(target, relabel) => relabel.apply(input, &target, &mut context.budget),
            Self::Sort(order) => {
                rank::remove_histograms(&mut input);
                Ok(rank::sort(input, order))
            }
            Self::SortByLabels { names, is_descending } => rank::sort_by_labels(input, &names, is_descending, &context.budget),
            Self::Absent(labels) => Ok(sets::absent(&input, labels, grid.len)),
            Self::ToScalar => Ok(aggregate::only_value(&input, grid.len)),
        }
    }
}

/// Turns each value into a float or nothing, and drops the metric names.
fn map(mut input: Vector, context: &mut Context, function: impl Fn(usize, Value) -> Option<f64>) -> Result<Vector> {
    map_values(&mut input, &mut context.budget, |step, value| function(step, value).map(Value::Float))?;
    drop_names(input, context)
}
