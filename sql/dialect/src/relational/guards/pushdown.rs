//! Predicate pushdown, without the steps that change a result.
//!
//! DataFusion moves `HAVING false` below an aggregate that gives a row for an empty input. It takes a cast in `PARTITION BY` for its
//! column. When it merges comparisons with constants, `1 = x` contradicts `x = 1`, and null is the smallest value.

use crate::relational::asof::push_into_left;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::logical_plan::Filter;
use datafusion::logical_expr::utils::{conjunction, find_window_exprs, split_conjunction_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, binary_expr, lit};
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::collections::HashSet;
use std::sync::Arc;

/// Replaces DataFusion's rule, and calls it where it is right.
#[derive(Debug)]
pub(super) struct PushDownFilters;

impl OptimizerRule for PushDownFilters {
    fn name(&self) -> &str {
        "push_down_filter"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Filter(Filter { predicate, mut input, .. }) = plan else { return PushDownFilter::new().rewrite(plan, config) };
        let mut conditions = split_conjunction_owned(predicate);
        while let LogicalPlan::Filter(below) = input.as_ref() {
            conditions.splice(..0, split_conjunction_owned(below.predicate.clone()));
            input = Arc::clone(&below.input);
        }
        let mut conditions: Vec<Expr> = conditions.into_iter().map(canonical).collect();
        if conditions.len() > 1 {
            let mut seen = HashSet::new();
            let is_new: Vec<bool> = conditions.iter().map(|condition| seen.insert(condition) || condition.is_volatile()).collect();
            conditions = conditions.into_iter().zip(is_new).filter_map(|(condition, is_new)| is_new.then_some(condition)).collect();
        }
        let (mut kept, moved): (Vec<_>, Vec<_>) = conditions.into_iter().partition(|condition| must_stay(condition, &input));
        push_into_left(&mut kept, &mut input)?;
        let pushed = match conjunction(moved) {
            Some(moved) => PushDownFilter::new().rewrite(LogicalPlan::Filter(Filter::new(moved, input)), config)?,
            None => Transformed::no(Arc::unwrap_or_clone(input)),
        };
        Ok(match conjunction(kept) {
            Some(kept) => pushed.update_data(|input| LogicalPlan::Filter(Filter::new(kept, Arc::new(input)))),
            None => pushed,
        })
    }
}

/// Puts the constant of a comparison on the right.
fn canonical(condition: Expr) -> Expr {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq};
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Eq | Gt | GtEq | Lt | LtEq), right }) = condition else { return condition };
    if [&left, &right].iter().any(|side| side.as_literal().is_some_and(ScalarValue::is_null)) {
        return lit(false);
    }
    match op.swap() {
        Some(swapped) if left.as_literal().is_some() && right.try_as_col().is_some() => binary_expr(*right, swapped, *left),
        _ => binary_expr(*left, op, *right),
    }
}

fn must_stay(condition: &Expr, input: &LogicalPlan) -> bool {
    match input {
        LogicalPlan::Aggregate(aggregate) => matches!(aggregate.group_expr[..], [] | [Expr::GroupingSet(_)]) || condition.is_volatile(),
        LogicalPlan::Window(window) => {
            let is_on_keys = |call: &Expr| {
                let Expr::WindowFunction(call) = call else { return false };
                condition
                    .column_refs()
                    .into_iter()
                    .all(|column| call.params.partition_by.iter().any(|key| key.try_as_col() == Some(column)))
            };
            condition.is_volatile() || !find_window_exprs(&window.window_expr).iter().all(is_on_keys)
        }
        _ => false,
    }
}
