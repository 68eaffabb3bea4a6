//! Limits the number of centroids of the approximate percentiles. DataFusion allocates them all at once.

use crate::error::sql_err;
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

const MAX_CENTROIDS: f64 = 100_000.0;

/// An optimizer rule, so that it also sees a number that constant folding computes.
#[derive(Debug)]
pub(super) struct SketchSize;

impl OptimizerRule for SketchSize {
    fn name(&self) -> &str {
        "sketch_size"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if matches!(plan, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_)) {
            plan.apply_exprs(|expr| expr.apply(|part| check(part).map(|()| TreeNodeRecursion::Continue)))?;
        }
        Ok(Transformed::no(plan))
    }
}

fn check(expr: &Expr) -> Result<()> {
    let (name, args) = match expr {
        Expr::AggregateFunction(call) => (call.func.name(), call.params.args.as_slice()),
        Expr::WindowFunction(call) => (call.fun.name(), call.params.args.as_slice()),
        _ => return Ok(()),
    };
    if let ("approx_percentile_cont", [_, _, centroids]) | ("approx_percentile_cont_with_weight", [_, _, _, centroids]) = (name, args)
        && let Some(count) = centroids.as_literal()
        && matches!(count.cast_to(&DataType::Float64), Ok(ScalarValue::Float64(Some(number))) if number > MAX_CENTROIDS)
    {
        return sql_err!(
            ProgramLimitExceeded,
            "{name} takes at most {MAX_CENTROIDS} centroids, found {count}: use fewer, or percentile_cont"
        );
    }
    Ok(())
}
