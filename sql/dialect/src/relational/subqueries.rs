//! Subquery decorrelation for the forms that DataFusion rejects or computes wrongly.
//!
//! The common forms stay as they are, and DataFusion turns them into joins. The rule runs in the optimizer, so incremental analysis
//! sees the subqueries as written. It also runs in the analyzer, but only on nodes that DataFusion's validation would reject.
//!
//! - `scope` finds and renames outer references, and `shapes` recognizes the common forms.
//! - `domain` evaluates a subquery once for each distinct value of its outer references.
//! - `values` replaces subquery expressions by joined columns, and `single_row` checks their row counts.
//! - `joins` handles lateral joins, and subqueries in the conditions of outer joins.
//! - `limits` applies a `LIMIT` whose count is known only at run time, and an `OFFSET` without one.
//! - `nullability` makes a subquery nullable if it can be empty.
//! - `sort_keys` gives the subqueries of `ORDER BY` their outer columns.

mod domain;
mod joins;
mod limits;
mod nullability;
mod scope;
mod shapes;
mod single_row;
mod sort_keys;
mod values;

use super::plans::{columns, filter, project, rejoin};
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::logical_plan::{Filter, Join};
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Expr, LogicalPlan, check_subquery_expr};
use datafusion::optimizer::{AnalyzerRule, OptimizerConfig, OptimizerRule};
use domain::Names;
use limits::only_skips;
pub(super) use scope::free_columns;
use scope::{has_subquery, map_named, record_references, subquery_exprs, subquery_of};
use shapes::{is_native_condition, needs_join};
pub(crate) use single_row::function as single_row_function;
use std::sync::Arc;
use values::Joiner;

/// Analyzer and optimizer rule that turns subqueries into joins.
#[derive(Debug)]
pub(super) struct Decorrelate;

impl AnalyzerRule for Decorrelate {
    fn name(&self) -> &str {
        "decorrelate_rejected_subqueries"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        Ok(decorrelate(plan, None)?.data)
    }
}

impl OptimizerRule for Decorrelate {
    fn name(&self) -> &str {
        "decorrelate_general_subqueries"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        decorrelate(plan, Some(config))
    }
}

/// Works from the outside in, so that the outer references of a subquery always name columns of the node that holds it.
fn decorrelate(plan: LogicalPlan, optimizer: Option<&dyn OptimizerConfig>) -> Result<Transformed<LogicalPlan>> {
    let is_affected = |node: &LogicalPlan| match node {
        LogicalPlan::Subquery(_) => Ok(true),
        LogicalPlan::Limit(limit) => Ok(limits::is_computed(limit) || only_skips(limit)),
        _ => Ok(!subquery_exprs(node).is_empty()),
    };
    if !plan.exists(is_affected)? {
        return Ok(Transformed::no(plan));
    }
    let names = Names::new(optimizer);
    let prepare = |node| match &node {
        LogicalPlan::Limit(limit) if limits::is_computed(limit) => limits::as_filter(limit, &names.fresh()).map(Transformed::yes),
        LogicalPlan::Sort(_) => sort_keys::add_outer_columns(node, &names),
        _ => Ok(record_references(node)),
    };
    let plan = if optimizer.is_none() {
        plan.transform_plans_up(prepare)?.data
    } else {
        plan.transform_plans_up(nullability::correct_references)?.data
    };
    // Each replacement is below a projection, so the traversal visits it too.
    let rewritten = plan.transform_plans_down(|node| {
        if optimizer.is_some()
            && let LogicalPlan::Join(join) = &node
            && let Some(joined) = joins::lateral(join, &names)?
        {
            return project(joined, columns(&node)).map(Transformed::yes);
        }
        if optimizer.is_some()
            && let LogicalPlan::Limit(limit) = &node
            && only_skips(limit)
        {
            return limits::as_filter(limit, &names.fresh()).map(Transformed::yes);
        }
        let found = subquery_exprs(&node);
        let is_valid = |e: &Expr| subquery_of(e).is_none_or(|query| check_subquery_expr(&node, &query.subquery, e).is_ok());
        if !found.iter().any(needs_join) || (optimizer.is_none() && found.iter().all(is_valid)) {
            return Ok(Transformed::no(node));
        }
        let output = columns(&node);
        let lowered = match &node {
            LogicalPlan::Filter(condition) => in_filter(condition, &names)?,
            LogicalPlan::Join(join) => Some(in_join(join, &names)?),
            _ => in_expressions(&node, &names)?,
        };
        match lowered {
            Some(lowered @ LogicalPlan::Projection(_)) if columns(&lowered) == output => Ok(Transformed::yes(lowered)),
            Some(lowered) => project(lowered, output).map(Transformed::yes),
            None => Ok(Transformed::no(node)),
        }
    })?;
    let rewritten = match optimizer {
        Some(_) => rewritten.transform_data(|plan| plan.transform_plans_up(nullability::make_nullable))?,
        None => rewritten,
    };
    if !rewritten.transformed {
        return Ok(rewritten);
    }
    // A column may have become nullable.
    rewritten.data.transform_plans_up(|node| {
        let node = if optimizer.is_some() { node.map_children(|input| Ok(unmarked(input)))? } else { record_references(node) };
        nullability::refresh(node.data).map(Transformed::yes)
    })
}

/// Removes the mark of a lateral input.
fn unmarked(input: LogicalPlan) -> Transformed<LogicalPlan> {
    match input {
        LogicalPlan::Subquery(query) => Transformed::yes(Arc::unwrap_or_clone(query.subquery)),
        other => Transformed::no(other),
    }
}

/// `None` if DataFusion handles all conditions.
fn in_filter(node: &Filter, names: &Names<'_>) -> Result<Option<LogicalPlan>> {
    let conjuncts = split_conjunction_owned(node.predicate.clone());
    if conjuncts.iter().all(is_native_condition) {
        return Ok(None);
    }
    // The other conditions come first. They hold the join keys of `FROM a, b`, and they shrink the domain.
    let (native, general): (Vec<_>, Vec<_>) = conjuncts.into_iter().partition(is_native_condition);
    let mut joiner = Joiner::new(filter(node.input.as_ref().clone(), native)?, names);
    let conditions = general.into_iter().map(|e| Ok(joiner.lower(e, false)?.data)).collect::<Result<Vec<_>>>()?;
    filter(joiner.rows, conditions).map(Some)
}

/// For a projection, an aggregate, a window or a sort. `None` if DataFusion handles all of its subqueries.
fn in_expressions(node: &LogicalPlan, names: &Names<'_>) -> Result<Option<LogicalPlan>> {
    let [input] = node.inputs()[..] else { return Ok(None) };
    let mut joiner = Joiner::new(input.clone(), names);
    let preserver = NamePreserver::new(node);
    let is_projection = matches!(node, LogicalPlan::Projection(_));
    let lowered = node.clone().map_exprs(|expr| map_named(expr, &preserver, &mut |e| joiner.lower(e, is_projection)))?;
    if !lowered.transformed {
        return Ok(None);
    }
    lowered.data.map_children(|_| Ok(Transformed::yes(joiner.rows.clone())))?.data.recompute_schema().map(Some)
}

fn in_join(join: &Join, names: &Names<'_>) -> Result<LogicalPlan> {
    let conjuncts = join.filter.clone().map(split_conjunction_owned).unwrap_or_default();
    let (left, right) = (join.left.as_ref().clone(), join.right.as_ref().clone());
    if join.join_type == JoinType::Inner {
        let (nested, plain): (Vec<_>, Vec<_>) = conjuncts.into_iter().partition(has_subquery);
        let filtered = filter(rejoin(join, left, right, plain)?, nested)?;
        let LogicalPlan::Filter(node) = &filtered else { return Ok(filtered) };
        return Ok(in_filter(node, names)?.unwrap_or(filtered));
    }
    joins::in_outer_join(join, names)
}
