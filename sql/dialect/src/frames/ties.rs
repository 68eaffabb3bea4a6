//! `FETCH FIRST n ROWS WITH TIES`: keeps the rows whose `rank()` in the query's order is at most the offset plus n.

use super::marker;
use crate::error::sql_error;
use crate::grammar::WITH_TIES;
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::functions::core::expr_fn::coalesce;
use datafusion::functions_window::expr_fn::rank;
use datafusion::logical_expr::{Expr, ExprFunctionExt, Limit, LogicalPlan, LogicalPlanBuilder, Sort, WindowFrame, cast, ident, lit, when};
use datafusion::optimizer::AnalyzerRule;
use std::sync::Arc;

const RANK: &str = "rank with ties";

#[derive(Debug)]
pub(super) struct RankTies;

impl AnalyzerRule for RankTies {
    fn name(&self) -> &str {
        "rank_ties"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        Ok(plan.transform_plans_up(rewrite)?.data)
    }
}

fn rewrite(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Limit(Limit { skip, fetch: Some(fetch), input }) = &plan else { return Ok(Transformed::no(plan)) };
    let Some([count]) = marker::arguments(fetch, WITH_TIES) else { return Ok(Transformed::no(plan)) };
    let bigint = |expr: Expr| cast(expr, DataType::Int64);
    let skipped = skip.clone().map_or(lit(0_i64), |skip| coalesce(vec![bigint(*skip), lit(0_i64)]));
    let is_kept = (bigint(ident(RANK)) - skipped).gt(count.clone()).is_not_true();
    // The limit still rejects a negative count, and returns nothing for 0.
    let fetch = when(count.clone().lt_eq(lit(0_i64)), count.clone()).otherwise(lit(ScalarValue::Int64(None)))?;
    let input = Arc::new(ranked(input.as_ref().clone(), &is_kept)?);
    Ok(Transformed::yes(LogicalPlan::Limit(Limit { skip: skip.clone(), fetch: Some(Box::new(fetch)), input })))
}

/// Filters the input of the query's sort by a condition on [`RANK`].
fn ranked(plan: LogicalPlan, is_kept: &Expr) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Projection(_) => Ok(plan.map_children(|input| ranked(input, is_kept).map(Transformed::yes))?.data),
        LogicalPlan::Sort(Sort { expr, input, fetch }) => {
            let columns = input.schema().columns().into_iter().map(Expr::Column);
            let rank = rank().order_by(expr.clone()).window_frame(WindowFrame::new(Some(true))).build()?.alias(RANK);
            let kept = LogicalPlanBuilder::from(input).window([rank])?.filter(is_kept.clone())?.project(columns)?.build()?;
            Ok(LogicalPlan::Sort(Sort { expr, input: Arc::new(kept), fetch }))
        }
        _ => Err(sql_error!(SyntaxError, "FETCH … WITH TIES needs an ORDER BY, and no DISTINCT ON: sort in an outer query")),
    }
}
