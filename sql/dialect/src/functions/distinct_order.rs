//! Keeps the order of `array_agg(DISTINCT x ORDER BY x)` and of the same form of `string_agg`.
//!
//! DataFusion reverses an aggregate to share a sort with another one, but does not reverse a `DISTINCT` result back.
//! These accumulators sort their own values, so the rule declares that they need no input order.
//! `string_agg` sorts its values without `DISTINCT` too, so calls with different orders need no common input order.

use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, find_aggregate_exprs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Expr, LogicalPlan, Signature};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::collections::HashSet;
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
        let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
        let orders = find_aggregate_exprs(&aggregate.aggr_expr).into_iter().filter_map(|expr| match expr {
            Expr::AggregateFunction(call) if !call.params.order_by.is_empty() => Some(call.params.order_by),
            _ => None,
        });
        let has_several_orders = orders.collect::<HashSet<_>>().len() > 1;
        plan.map_exprs(|expr| expr.transform_up(|part| Ok(self_sorting(part, has_several_orders))))
    }
}

/// What the rule can make of `function`.
pub(crate) fn self_sorting_variants(function: &Arc<AggregateUDF>) -> Vec<AggregateUDF> {
    if !matches!(function.name(), "array_agg" | "string_agg") {
        return Vec::new();
    }
    [false, true].into_iter().map(|is_distinct| AggregateUDF::from(SelfSorting { function: Arc::clone(function), is_distinct })).collect()
}

fn self_sorting(mut expr: Expr, has_several_orders: bool) -> Transformed<Expr> {
    if let Expr::AggregateFunction(call) = &mut expr
        && (call.params.distinct || (has_several_orders && call.func.order_sensitivity() == AggregateOrderSensitivity::HardRequirement))
        && !call.params.order_by.is_empty()
        && matches!(call.func.name(), "array_agg" | "string_agg")
        && call.func.order_sensitivity() != AggregateOrderSensitivity::Insensitive
    {
        call.func = Arc::new(AggregateUDF::from(SelfSorting { function: Arc::clone(&call.func), is_distinct: call.params.distinct }));
        return Transformed::yes(expr);
    }
    Transformed::no(expr)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct SelfSorting {
    function: Arc<AggregateUDF>,
    is_distinct: bool,
}

impl AggregateUDFImpl for SelfSorting {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        self.function.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.function.return_type(types)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.function.accumulator(args)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.function.state_fields(args)
    }

    fn with_beneficial_ordering(self: Arc<Self>, _: bool) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        // An insensitive aggregate does not receive its sort keys.
        if self.is_distinct { AggregateOrderSensitivity::Insensitive } else { AggregateOrderSensitivity::SoftRequirement }
    }
}
