//! Planning for stage workers: a logical plan goes in, and a physical plan that is ready to be cut into stages comes out.

use super::Plan;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::prelude::SessionConfig;
use sql_dialect::make_sums_exact;
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::sync::Arc;

/// The partitions of a task. With one, the optimizer would add no repartition, and so no shuffle.
const PARTITIONS: std::ops::RangeInclusive<usize> = 2..=8;
/// The largest build side that is broadcast, by its estimate.
const MAX_BROADCAST_BYTES: usize = 32 << 20;
/// The limit for all copies of a broadcast together.
const MAX_BROADCAST_TOTAL_BYTES: usize = 1 << 30;
/// The assumed size of a build row, where only rows are estimated.
const BROADCAST_ROW_BYTES: usize = 64;
/// The starts of the names of aggregates whose rounding depends on the order of their rows.
const ROUNDING_BY_ORDER: [&str; 7] = ["var", "stddev", "covar", "corr", "regr_", "approx_median", "approx_percentile"];
/// The aggregates that follow the order of their input, unless they have an `ORDER BY`.
const FOLLOWING_ORDER: [&str; 6] = ["any_value", "array_agg", "first_value", "last_value", "nth_value", "string_agg"];

/// Marks a session whose plans are cut into stages, with its number of tasks.
#[derive(Debug)]
struct Staged(usize);

/// Marks a session whose plans are made only for their estimates.
#[derive(Debug)]
struct Estimating;

/// Whether the plans of this session are cut into stages, so that nothing in them may rely on shared memory.
pub(crate) fn is_staged(config: &SessionConfig) -> bool {
    config.get_extension::<Staged>().is_some()
}

/// The tasks that this session plans for. It is 0 for one process.
pub(super) fn staged_tasks(config: &SessionConfig) -> usize {
    config.get_extension::<Staged>().map_or(0, |staged| staged.0)
}

/// Whether even a plan that only passes rows on needs statistics. A run that stages many rows is worth distributing.
pub(crate) fn wants_estimates(config: &SessionConfig) -> bool {
    config.get_extension::<Estimating>().is_some()
}

/// A copy of `session` that [wants estimates](wants_estimates).
pub(super) fn estimating_session(session: &SessionState) -> SessionState {
    let mut estimating = session.clone();
    estimating.config_mut().set_extension(Arc::new(Estimating));
    estimating
}

/// A copy of `session` that plans for so many tasks. It reads the same table versions.
pub(super) fn staged_session(session: &SessionState, tasks: usize) -> SessionState {
    let mut staged = session.clone();
    staged.config_mut().set_extension(Arc::new(Staged(tasks)));
    let options = staged.config_mut().options_mut();
    options.execution.target_partitions = session.config().target_partitions().clamp(*PARTITIONS.start(), *PARTITIONS.end());
    let optimizer = &mut options.optimizer;
    let broadcast_bytes = MAX_BROADCAST_BYTES.min(MAX_BROADCAST_TOTAL_BYTES / tasks.max(1));
    optimizer.hash_join_single_partition_threshold = broadcast_bytes;
    optimizer.hash_join_single_partition_threshold_rows = broadcast_bytes / BROADCAST_ROW_BYTES;
    // A smaller footprint turns these off, and so would leave the work to one task.
    (optimizer.repartition_aggregations, optimizer.repartition_windows, optimizer.repartition_sorts) = (true, true, true);
    // These filters share state between operators. Each worker installs the runtime filters of its own stage instead.
    optimizer.enable_join_dynamic_filter_pushdown = false;
    optimizer.enable_topk_dynamic_filter_pushdown = false;
    optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    staged
}

/// As [`SessionState::create_physical_plan`], for a session from [`staged_session`].
pub(super) async fn physical_plan(session: &SessionState, plan: &LogicalPlan) -> Result<Plan> {
    let plan = make_sums_exact(session.optimize(plan)?)?;
    session.query_planner().create_physical_plan(&plan, session).await
}

/// The estimated size of the build sides of all hash joins. A side without an estimate counts as empty.
pub(super) fn hash_table_bytes(plan: &Plan) -> usize {
    let build_side = plan.downcast_ref::<HashJoinExec>().map(HashJoinExec::left);
    let estimate = build_side.and_then(|side| StatisticsContext::new().compute(side.as_ref(), &StatisticsArgs::new()).ok());
    let own = estimate.map_or(0, |estimate| {
        let by_rows = estimate.num_rows.get_value().map_or(0, |rows| rows.saturating_mul(BROADCAST_ROW_BYTES));
        estimate.total_byte_size.get_value().map_or(by_rows, |bytes| by_rows.max(*bytes))
    });
    plan.children().into_iter().map(hash_table_bytes).fold(own, usize::saturating_add)
}

/// Whether a plan has an aggregate whose result could change with the timing of a shuffle.
pub(super) fn depends_on_arrival(plan: &LogicalPlan) -> Result<bool> {
    has_expr(plan, |expr| {
        let Expr::AggregateFunction(call) = expr else { return false };
        let name = call.func.name();
        ROUNDING_BY_ORDER.iter().any(|start| name.starts_with(start))
            || (FOLLOWING_ORDER.contains(&name) && call.params.order_by.is_empty())
    })
}

fn has_expr(plan: &LogicalPlan, test: impl Fn(&Expr) -> bool) -> Result<bool> {
    let mut found = false;
    plan.apply_plans(|node| {
        node.apply_exprs(|expr| {
            found |= expr.exists(|part| Ok(test(part)))?;
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(found)
}
