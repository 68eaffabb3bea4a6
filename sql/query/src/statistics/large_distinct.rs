//! Finds the `DISTINCT` aggregates whose hash sets are estimated to take much of the memory, and has them group their values instead.
//!
//! The sets are faster while they fit, but they cannot spill.

use super::cardinality::Estimate;
use super::{Profiles, Shape, join_order};
use crate::bounded_memory::{by_grouping, distinct_values};
use crate::memory::pool_bytes;
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, TableScan};
use sql_dialect::plan_traversal::PlanNode;

/// The bytes of the pool for each value that may stay in a set. Its partial set, state and final set take about half of these.
const POOL_BYTES_PER_VALUE: u64 = 128;

pub(crate) async fn group_large_distinct(plan: LogicalPlan, session: &dyn Session) -> Result<LogicalPlan> {
    let shape = Shape::of(&plan)?;
    let Some(pool) = pool_bytes(session.runtime_env()).filter(|_| shape.distinct_calls > 0 && shape.has_range_scan) else {
        return Ok(plan);
    };
    let max_values = pool / POOL_BYTES_PER_VALUE;
    let Some(profiles) = Profiles::fetch(&shape.tables, max_values / shape.distinct_calls as u64).await else { return Ok(plan) };
    let scans = |scan: &TableScan, filter: Option<&Expr>| profiles.estimate(scan, filter, session);
    let rewritten = plan.transform_plans_up(|node| {
        if let LogicalPlan::Aggregate(aggregate) = &node
            && let Some(input) = join_order::estimate(&aggregate.input, &scans)
            && held_values(aggregate, &input)? > max_values as f64
            && let Some(grouped) = by_grouping(aggregate)?
        {
            return Ok(Transformed::yes(grouped));
        }
        Ok(Transformed::no(node))
    });
    Ok(rewritten?.data)
}

/// The values of all sets. An expression is taken to have a value for each combination of its columns.
fn held_values(aggregate: &Aggregate, input: &Estimate) -> Result<f64> {
    let of_expr = |expr: &Expr| -> f64 {
        let counts = expr.column_refs().into_iter().map(|column| input.of_column(aggregate.input.schema(), column)?.distinct);
        counts.map(|count| count.unwrap_or(input.rows).max(1.0)).product()
    };
    let groups: f64 = aggregate.group_expr.iter().map(of_expr).product();
    Ok(distinct_values(aggregate)?.iter().map(|value| (groups * of_expr(value)).min(input.rows)).sum())
}
