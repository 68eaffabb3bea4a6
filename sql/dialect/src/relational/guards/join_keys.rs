//! Join keys that are computed from several tables, as in `a.x + b.x = c.x`.
//!
//! DataFusion drops such a key if it reorders the joins so that no join has those tables on one side.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, Result};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// Optimizer rule that repeats those keys in the join's filter. Null-safe keys must be there already.
#[derive(Debug)]
pub(super) struct KeepSpanningKeys;

impl OptimizerRule for KeepSpanningKeys {
    fn name(&self) -> &str {
        "keep_spanning_keys"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, mut plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Join(join) = &mut plan else { return Ok(Transformed::no(plan)) };
        let spanning = join.on.iter().filter(|(left, right)| spans_tables(left, &join.left) || spans_tables(right, &join.right));
        let copies: Vec<Expr> = spanning.map(|(left, right)| left.clone().eq(right.clone())).collect();
        if copies.is_empty() || join.join_type != JoinType::Inner {
            return Ok(Transformed::no(plan));
        }
        join.filter = conjunction(join.filter.take().into_iter().chain(copies));
        Ok(Transformed::yes(plan))
    }
}

/// Whether a key reads both sides of one of the inner joins at the top of `input`.
fn spans_tables(key: &Expr, input: &LogicalPlan) -> bool {
    let LogicalPlan::Join(join) = input else { return false };
    let has_all = |side: &&LogicalPlan| key.column_refs().iter().all(|column| side.schema().has_column(column));
    join.join_type == JoinType::Inner && input.inputs().into_iter().find(has_all).is_none_or(|side| spans_tables(key, side))
}
