//! Cost-based join ordering: a logical plan and estimates of its scans go in, and an equivalent plan with the same schema comes out.
//!
//! Adjacent inner joins are reordered. Outer, semi, anti and null-safe joins keep their place. Every join except `NOT IN` gets its
//! smaller input on the left, from which DataFusion builds the hash table.
//!
//! - `semi_joins` rewrites semi and anti joins beforehand.
//! - `region` flattens adjacent inner joins into relations and conditions.
//! - `graph` estimates the rows of any subset of the relations, and `estimates` those of a plan as it is.
//! - `search` finds the cheapest join tree.
//! - `assemble` turns that tree into a plan.

mod assemble;
mod estimates;
mod graph;
mod region;
mod search;
mod semi_joins;

use super::cardinality::{self, Estimate, inherited};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, DataFusionError, Result};
use datafusion::logical_expr::{Expr, Join, JoinConstraint, JoinType, LogicalPlan, Projection, Subquery, build_join_schema};
pub(super) use estimates::{ScanEstimator, estimate};
use estimates::{filtered_scan, join_estimate};
use graph::Graph;
use region::{Region, has_unique_columns};
pub(super) use semi_joins::rewrite as rewrite_semi_joins;
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::sync::Arc;

/// Orders the joins of a plan and of its subqueries. Also returns the estimated rows of the largest build side.
///
/// # Errors
/// If the size of one of the plan's tables is unknown.
pub(super) fn order_joins(plan: LogicalPlan, scans: &ScanEstimator<'_>) -> Result<(LogicalPlan, f64)> {
    let mut orderer = Orderer { scans, largest_build: 0.0 };
    let with_subqueries = plan.transform_plans_up(|node| {
        let LogicalPlan::Subquery(subquery) = node else { return Ok(Transformed::no(node)) };
        let (ordered, _) = orderer.order(LogicalPlan::clone(&subquery.subquery))?;
        Ok(Transformed::yes(LogicalPlan::Subquery(Subquery { subquery: Arc::new(ordered), ..subquery })))
    });
    let (ordered, _) = orderer.order(with_subqueries?.data)?;
    Ok((ordered, orderer.largest_build))
}

struct Orderer<'a, 'b> {
    scans: &'a ScanEstimator<'b>,
    largest_build: f64,
}

impl Orderer<'_, '_> {
    fn order(&mut self, plan: LogicalPlan) -> Result<(LogicalPlan, Estimate)> {
        if let Some((scan, filter)) = filtered_scan(&plan) {
            let unknown = || DataFusionError::Plan(format!("the size of '{}' is unknown", scan.table_name));
            let estimate = (self.scans)(scan, filter).ok_or_else(unknown)?;
            return Ok((plan, estimate));
        }
        if let Some(region) = Region::of(&plan) {
            return self.order_region(&region, &plan);
        }
        let mut inputs = Vec::new();
        let ordered = plan.map_children(|child| {
            let (child, estimate) = self.order(child)?;
            inputs.push(estimate);
            Ok(Transformed::yes(child))
        });
        match (ordered?.data, inputs.as_slice()) {
            (LogicalPlan::Join(join), [left, right]) => {
                let estimate = join_estimate(&join, left, right);
                let swaps = left.rows > right.rows && can_swap(&join);
                self.largest_build = self.largest_build.max(if swaps { right.rows } else { left.rows });
                Ok((if swaps { swapped(join)? } else { LogicalPlan::Join(join) }, estimate))
            }
            (plan, _) => {
                let estimate = cardinality::estimate(&plan, &inputs);
                Ok((plan, estimate))
            }
        }
    }

    fn order_region(&mut self, region: &Region, root: &LogicalPlan) -> Result<(LogicalPlan, Estimate)> {
        let (mut plans, mut estimates) = (Vec::new(), Vec::new());
        for relation in &region.relations {
            let (plan, estimate) = self.order(relation.clone())?;
            plans.push(plan);
            estimates.push(estimate);
        }
        let graph = Graph::of(region, &estimates);
        let tree = search::cheapest(&graph);
        self.largest_build = self.largest_build.max(tree.largest_build(&graph));
        let plan = assemble::plan(region, &plans, &tree, root.schema())?;
        let inputs: Vec<(&DFSchema, &Estimate)> = plans.iter().map(|plan| plan.schema().as_ref()).zip(&estimates).collect();
        let unfiltered = estimates.iter().map(|estimate| estimate.unfiltered_rows).fold(1.0, f64::max);
        Ok((plan, Estimate::new(graph.rows(graph.all()), unfiltered, inherited(&region.output, &inputs))))
    }
}

fn can_swap(join: &Join) -> bool {
    let has_one_side = matches!(join.join_type, JoinType::LeftSemi | JoinType::RightSemi | JoinType::LeftAnti | JoinType::RightAnti);
    // Each key belongs to one input, but a filter finds its columns by name. The inputs of `INTERSECT` may have equal names.
    !join.null_aware && ((has_one_side && join.filter.is_none()) || has_unique_columns([join.left.as_ref(), join.right.as_ref()]))
}

/// The join with its inputs exchanged, and with its columns in their former order.
fn swapped(join: Join) -> Result<LogicalPlan> {
    let columns = build_join_schema(join.left.schema(), join.right.schema(), &join.join_type)?.columns();
    let on = join.on.into_iter().map(|(left, right)| (right, left)).collect();
    let kind = join.join_type.swap();
    let swapped = Join::try_new(join.right, join.left, on, join.filter, kind, JoinConstraint::On, join.null_equality, false)?;
    let columns = columns.into_iter().map(Expr::Column).collect();
    Projection::try_new_with_schema(columns, Arc::new(LogicalPlan::Join(swapped)), join.schema).map(LogicalPlan::Projection)
}
