//! Keeps the order of `array_agg(DISTINCT x ORDER BY x)` and of the same form of `string_agg`.
//!
//! DataFusion reverses an aggregate to share a sort with another one, but does not reverse a `DISTINCT` result back.
//! These accumulators sort their own values, so the rule declares that they need no input order.

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Expr, LogicalPlan, Signature};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct DistinctOrder;

impl OptimizerRule for DistinctOrder {
    fn name(&self) -> &str {
        "distinct_order"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !matches!(plan, LogicalPlan::Aggregate(_)) {
            return Ok(Transformed::no(plan));
        }
        plan.map_expressions(|expr| expr.transform_up(|part| Ok(self_sorting(part))))
    }
}

fn self_sorting(mut expr: Expr) -> Transformed<Expr> {
    if let Expr::AggregateFunction(call) = &mut expr
        && call.params.distinct
        && !call.params.order_by.is_empty()
        && matches!(call.func.name(), "array_agg" | "string_agg")
        && call.func.order_sensitivity() != AggregateOrderSensitivity::Insensitive
    {
        call.func = Arc::new(AggregateUDF::from(SelfSorting(Arc::clone(&call.func))));
        return Transformed::yes(expr);
    }
    Transformed::no(expr)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct SelfSorting(Arc<AggregateUDF>);

impl AggregateUDFImpl for SelfSorting {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.0.accumulator(args)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.0.state_fields(args)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}
