//! Cardinality estimation: an operator and the estimates of its inputs go in, and the estimate of its output comes out.
//!
//! Scans are estimated in `profile`, and joins in `join_order`.

use super::key_overlap::SampledKeys;
use super::selectivity::guess;
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan};
use std::sync::Arc;

/// The assumed length of a list that is unnested.
const LIST_LENGTH: f64 = 10.0;

/// The values from which a column is drawn. A filter on other columns does not reduce them.
#[derive(Clone, Debug, Default)]
pub(super) struct Domain {
    pub(super) distinct: Option<f64>,
    pub(super) keys: Option<Arc<SampledKeys>>,
}

/// The estimated output of an operator.
#[derive(Clone, Debug)]
pub(super) struct Estimate {
    /// At least 1.
    pub(super) rows: f64,
    /// The rows that there would be without filters. No combination of columns has more distinct values.
    pub(super) unfiltered_rows: f64,
    pub(super) columns: Vec<Domain>,
}

impl Estimate {
    pub(super) fn new(rows: f64, unfiltered_rows: f64, columns: Vec<Domain>) -> Self {
        let rows = rows.max(1.0);
        Self { rows, unfiltered_rows: unfiltered_rows.max(rows), columns }
    }

    /// The domain of a column of `schema`, which this estimate describes.
    pub(super) fn of_column(&self, schema: &DFSchema, column: &Column) -> Option<&Domain> {
        self.columns.get(schema.maybe_index_of_column(column)?)
    }

    /// As [`Self::of_column`], for a column under aliases and casts. Nothing is known of other expressions.
    pub(super) fn of_expr(&self, schema: &DFSchema, expr: &Expr) -> Domain {
        match expr {
            Expr::Column(column) => self.of_column(schema, column).cloned().unwrap_or_default(),
            Expr::Alias(alias) => self.of_expr(schema, &alias.expr),
            Expr::Cast(cast) => self.of_expr(schema, &cast.expr),
            _ => Domain::default(),
        }
    }
}

/// The domains of those `columns` that come unchanged from one of the inputs.
pub(super) fn inherited(columns: &[Column], inputs: &[(&DFSchema, &Estimate)]) -> Vec<Domain> {
    let domain = |column: &Column| inputs.iter().find_map(|(schema, input)| input.of_column(schema, column)).cloned().unwrap_or_default();
    columns.iter().map(domain).collect()
}

/// The estimate of an operator other than a scan or a join.
pub(super) fn estimate(plan: &LogicalPlan, inputs: &[Estimate]) -> Estimate {
    let children = plan.inputs();
    let ([child], [input]) = (children.as_slice(), inputs) else { return concatenated(plan, inputs) };
    let schema: &DFSchema = child.schema();
    let rows = match plan {
        LogicalPlan::Aggregate(aggregate) => return groups(aggregate, input),
        LogicalPlan::SubqueryAlias(_) => return input.clone(),
        LogicalPlan::Projection(projection) => {
            return Estimate::new(input.rows, input.unfiltered_rows, projection.expr.iter().map(|e| input.of_expr(schema, e)).collect());
        }
        LogicalPlan::Filter(filter) => input.rows * guess(&filter.predicate, &|column| input.of_column(schema, column)?.distinct),
        LogicalPlan::Unnest(_) => input.rows * LIST_LENGTH,
        _ => plan.fetch().ok().flatten().map_or(input.rows, |limit| input.rows.min(limit as f64)),
    };
    Estimate::new(rows, input.unfiltered_rows, inherited(&plan.schema().columns(), &[(schema, input)]))
}

/// The estimate of a union, or of an operator without inputs. The inputs of a union are taken to draw from the largest of their domains.
fn concatenated(plan: &LogicalPlan, inputs: &[Estimate]) -> Estimate {
    let rows: f64 = if let LogicalPlan::Values(values) = plan { values.values.len() as f64 } else { inputs.iter().map(|i| i.rows).sum() };
    let size = |domain: &Domain| domain.distinct.unwrap_or(f64::INFINITY);
    let largest = |at: usize| inputs.iter().filter_map(|input| input.columns.get(at)).max_by(|a, b| size(a).total_cmp(&size(b)));
    let columns = (0..plan.schema().fields().len()).map(|at| largest(at).cloned().unwrap_or_default()).collect();
    Estimate::new(rows, inputs.iter().map(|input| input.unfiltered_rows).sum(), columns)
}

fn groups(aggregate: &Aggregate, input: &Estimate) -> Estimate {
    let schema: &DFSchema = aggregate.input.schema();
    let values = |key: &Expr| input.of_expr(schema, key).distinct.unwrap_or(input.rows.sqrt());
    let combinations: f64 = aggregate.group_expr.iter().map(values).product();
    let columns = inherited(&aggregate.schema.columns(), &[(schema, input)]);
    Estimate::new(combinations.min(input.rows), combinations.min(input.unfiltered_rows), columns)
}
