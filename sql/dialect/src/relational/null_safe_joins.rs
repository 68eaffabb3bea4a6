//! Inner joins on `IS NOT DISTINCT FROM`.
//!
//! A join has one setting for whether null keys match. DataFusion applies it to every key that it moves into the join, also to those
//! written with `=`. So null-safe keys stay in the join's filter while joins are reordered, and become hash keys afterwards.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, binary_expr};
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

fn has_null_safe_key(condition: &Expr) -> bool {
    split_conjunction(condition).into_iter().any(|e| matches!(e, Expr::BinaryExpr(pair) if pair.op == Operator::IsNotDistinctFrom))
}

/// Optimizer rule that moves the null-safe keys of an inner join into its filter.
#[derive(Debug)]
pub(super) struct KeysToFilter;

impl OptimizerRule for KeysToFilter {
    fn name(&self) -> &str {
        "null_safe_keys_to_filter"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match plan {
            LogicalPlan::Join(mut join) if join.join_type == JoinType::Inner && join.null_equality == NullEquality::NullEqualsNull => {
                let keys = std::mem::take(&mut join.on).into_iter().map(|(a, b)| binary_expr(a, Operator::IsNotDistinctFrom, b));
                join.filter = conjunction(keys.chain(join.filter.take()));
                join.null_equality = NullEquality::NullEqualsNothing;
                Ok(Transformed::yes(LogicalPlan::Join(join)))
            }
            other => Ok(Transformed::no(other)),
        }
    }
}

/// Optimizer rule that extracts null-safe keys from the filter of a join without keys.
#[derive(Debug)]
pub(super) struct FilterToKeys;

impl OptimizerRule for FilterToKeys {
    fn name(&self) -> &str {
        "filter_to_null_safe_keys"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if matches!(&plan, LogicalPlan::Join(join) if join.on.is_empty() && join.filter.as_ref().is_some_and(has_null_safe_key)) {
            return ExtractEquijoinPredicate::new().rewrite(plan, config);
        }
        Ok(Transformed::no(plan))
    }
}
