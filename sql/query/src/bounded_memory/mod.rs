//! Bounded memory: replaces the operators of DataFusion that hold their whole input by ones that spill.
//!
//! DataFusion's sorts, grouped aggregates, repartitions and sort-merge joins spill already. The others are handled here:
//!
//! | Operator | Replacement | Module |
//! |---|---|---|
//! | Window function that needs its whole partition | One partition at a time, spilled if it is large | `window` |
//! | Sort or window function over small groups | One batch of groups at a time | `segmented` |
//! | Hash join in one process | Grace hash join, once the build side exceeds memory | `hash_join` |
//! | `DISTINCT` aggregate with many estimated values | Group by the values first | `distinct` |
//! | Hash aggregate of a run | The same, with a small share of the pool | `early_spill` |
//! | Hash join | Sort-merge join | `footprint` |
//! | Nested loop join, cross join | Block nested loop over a spilled build side | `nested_loop` |
//! | `DISTINCT` aggregate | Sort, and number the duplicates | `distinct` |
//! | Large top-k | Full sort | `top_k` |
//! | `NOT IN` | Anti join, and a check for nulls | `not_in` |
//!
//! The first four apply to a first attempt. The others cost time, so they apply only to a retry with a smaller [`Footprint`].
//! `spool` is the buffer that spills, and `frames` evaluates the sliding frames of one partition.
//! `asof` streams the left rows of an `ASOF JOIN` without keys. `rest` hands a running input to another operator.

mod asof;
mod distinct;
mod early_spill;
mod footprint;
mod frames;
mod hash_join;
pub(crate) mod hidden_options;
mod nested_loop;
mod not_in;
mod rest;
mod segmented;
mod spool;
#[cfg(test)]
mod tests;
mod top_k;
mod window;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
pub(crate) use distinct::{by_grouping, distinct_values};
pub use footprint::{Attempt, Footprint};
pub(crate) use hash_join::let_joins_spill;
pub(crate) use nested_loop::ReplayExec;
pub use spool::batch_bytes;
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::sync::Arc;
pub(crate) use window::window_of;

type Expr = Arc<dyn PhysicalExpr>;
type Plan = Arc<dyn ExecutionPlan>;

/// Rewrites an optimized logical plan.
pub(crate) fn rewrite(plan: LogicalPlan, footprint: Footprint) -> Result<LogicalPlan> {
    if footprint == Footprint::Normal {
        return Ok(plan);
    }
    let rewritten = plan.transform_plans_up(|node| {
        let replacement = match &node {
            LogicalPlan::Aggregate(aggregate) => distinct::by_sorting(aggregate)?,
            LogicalPlan::Join(join) => not_in::as_anti_join(join)?,
            _ => None,
        };
        Ok(replacement.map_or_else(|| Transformed::no(node), Transformed::yes))
    });
    Ok(rewritten?.data)
}

/// Replaces the operators of a physical plan that this process executes. The result cannot be sent to a stage worker.
pub(crate) fn install(plan: Plan, footprint: Footprint) -> Result<Plan> {
    Ok(plan.transform_down(|node| replace(node, footprint))?.data)
}

/// One step of [`install`], for a traversal from the root.
pub(crate) fn replace(node: Plan, footprint: Footprint) -> Result<Transformed<Plan>> {
    let replacement =
        match window::spilling(&node).or_else(|| segmented::replacement(&node)).or_else(|| top_k::by_sorting(&node, footprint)) {
            Some(replacement) => Some(replacement),
            None => nested_loop::guarded(&node, footprint)?,
        };
    Ok(replacement.map_or_else(|| Transformed::no(node), Transformed::yes))
}
