//! Selectivity estimation: filters go in, and the share of rows that pass them comes out.
//!
//! Filters on a table are evaluated on its sample, which covers any expression and correlated columns. Other filters get a guess by
//! their form, as in System R.

use cluster_client::TableSample;
use datafusion::arrow::array::{AsArray, BooleanArray};
use datafusion::arrow::compute::and;
use datafusion::catalog::Session;
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use std::collections::HashMap;

/// The guess for an equality with a column whose distinct values are unknown.
const EQUALITY: f64 = 0.1;
/// The guess for a filter of any other form.
const OTHER: f64 = 0.25;
/// Fewer sampled rows than this say too little about a conjunction.
const MIN_MATCHES: usize = 3;
/// Parts of a filter below this depth are not examined.
const MAX_DEPTH: usize = 32;

/// The effect of a conjunction of filters on a table.
#[derive(Debug)]
pub(super) struct Selectivity {
    /// The share of rows that pass.
    pub(super) rows: f64,
    /// For each column with filters on it alone, the share of rows that pass those.
    pub(super) by_column: HashMap<String, f64>,
    /// Which sampled rows pass the filters that could be evaluated on them. `None` without such a filter.
    pub(super) passing: Option<BooleanArray>,
    /// The share of rows that pass the other filters.
    pub(super) guessed: f64,
}

impl Selectivity {
    pub(super) fn of(filters: &[&Expr], sample: Option<&TableSample>, session: &dyn Session) -> Self {
        let distinct = |column: &Column| sample.and_then(|sample| sample.column(&column.name)).map(|summary| summary.distinct);
        let sampled_rows = sample.map_or(1.0, |sample| sample.rows.num_rows() as f64);
        let (mut guessed, mut independent, mut by_column) = (1.0_f64, 1.0_f64, HashMap::<String, f64>::new());
        let mut passing: Option<BooleanArray> = None;
        for filter in filters {
            let mut share = guess(filter, &distinct);
            if let Some(mask) = sample.and_then(|sample| evaluate(filter, sample, session)) {
                share = if mask.true_count() == 0 { share.min(0.5 / sampled_rows) } else { mask.true_count() as f64 / sampled_rows };
                independent *= share;
                passing = Some(passing.and_then(|before| and(&before, &mask).ok()).unwrap_or(mask));
            } else {
                guessed *= share;
            }
            if let [column] = filter.column_refs().into_iter().collect::<Vec<_>>()[..] {
                *by_column.entry(column.name.clone()).or_insert(1.0) *= share;
            }
        }
        let sampled = match passing.as_ref().map(BooleanArray::true_count) {
            None => 1.0,
            Some(matches) if matches >= MIN_MATCHES => matches as f64 / sampled_rows,
            Some(matches) => independent.min((matches + 1) as f64 / sampled_rows),
        };
        Self { rows: sampled * guessed, by_column, passing, guessed }
    }
}

/// The result of a filter for each sampled row. `None` if it needs more than the sample has, or fails on one of its rows.
fn evaluate(filter: &Expr, sample: &TableSample, session: &dyn Session) -> Option<BooleanArray> {
    if filter.is_volatile() {
        return None;
    }
    let schema = DFSchema::try_from(sample.rows.schema()).ok()?;
    let filter = session.create_physical_expr(unnormalize_col(filter.clone()), &schema).ok()?;
    filter.evaluate(&sample.rows).ok()?.into_array(sample.rows.num_rows()).ok()?.as_boolean_opt().cloned()
}

/// The selectivity of a filter by its form, given the distinct values of columns.
pub(super) fn guess(filter: &Expr, distinct: &dyn Fn(&Column) -> Option<f64>) -> f64 {
    guess_at(filter, distinct, 0)
}

fn guess_at(filter: &Expr, distinct: &dyn Fn(&Column) -> Option<f64>, depth: usize) -> f64 {
    let of = |part: &Expr| guess_at(part, distinct, depth + 1);
    let one_value = |expr: &Expr| expr.try_as_col().and_then(distinct).map_or(EQUALITY, |values| 1.0 / values.max(1.0));
    let share = match filter {
        _ if depth > MAX_DEPTH => OTHER,
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => of(left) * of(right),
            Operator::Or => of(left) + of(right),
            Operator::Eq | Operator::IsNotDistinctFrom => one_value(left),
            Operator::NotEq | Operator::IsDistinctFrom => 1.0 - EQUALITY,
            _ => OTHER,
        },
        Expr::InList(list) if !list.negated => one_value(&list.expr) * list.list.len() as f64,
        Expr::InList(_) | Expr::Not(_) | Expr::IsNotNull(_) => 1.0 - EQUALITY,
        Expr::IsNull(_) => EQUALITY,
        _ => OTHER,
    };
    share.min(1.0)
}
