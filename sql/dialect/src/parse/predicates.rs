//! EXISTS and IN (SELECT …) as values, as in `CASE WHEN EXISTS (…) THEN …`: the optimizer turns them into joins in conditions alone.

use super::laterals::{columns, named};
use crate::plan_traversal::TreeNode;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::{Case, InSubquery};
use datafusion::logical_expr::logical_plan::{Filter, Projection};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator};
use datafusion::optimizer::decorrelate_predicate_subquery::DecorrelatePredicateSubquery;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// Optimizer rule that rewrites `EXISTS` and `IN` subqueries in a projection to mark joins.
#[derive(Debug)]
pub(super) struct DecorrelateProjections;

impl OptimizerRule for DecorrelateProjections {
    fn name(&self) -> &str {
        "predicates_as_values"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let is_predicate = |e: &Expr| Ok(matches!(e, Expr::Exists(_) | Expr::InSubquery(_)));
        let LogicalPlan::Projection(projection) = plan else { return Ok(Transformed::no(plan)) };
        if !projection.expr.iter().any(|e| e.exists(is_predicate).unwrap_or(false)) {
            return Ok(Transformed::no(LogicalPlan::Projection(projection)));
        }
        let mut marked = MarkJoinBuilder { rows: projection.input.as_ref().clone(), config };
        let exprs = projection.expr.iter().zip(columns(&projection.schema)).map(|(e, called)| Ok(named(marked.value(e.clone())?, called)));
        let exprs = exprs.collect::<Result<Vec<_>>>()?;
        Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(marked.rows))?)))
    }
}

/// Adds one mark column to a plan for each subquery predicate.
struct MarkJoinBuilder<'a> {
    rows: LogicalPlan,
    config: &'a dyn OptimizerConfig,
}

impl MarkJoinBuilder<'_> {
    /// A mark is never null. IN is, where it finds nothing but nulls: so it is one only where there are none, or where null is as
    /// good as false.
    fn value(&mut self, expr: Expr) -> Result<Expr> {
        let value = expr.transform_down(|e| match e {
            Expr::Exists(_) => self.mark(e),
            Expr::InSubquery(ref within) if self.has_no_nulls(within)? => self.mark(e),
            Expr::Case(case) if case.expr.is_none() => self.case(case).map(|case| Transformed::yes(Expr::Case(case))),
            other => Ok(Transformed::no(other)),
        })?;
        Ok(value.data)
    }

    fn has_no_nulls(&self, within: &InSubquery) -> Result<bool> {
        let list = within.subquery.subquery.schema();
        Ok(!within.expr.nullable(self.rows.schema())? && list.fields().iter().all(|field| !field.is_nullable()))
    }

    fn case(&mut self, case: Case) -> Result<Case> {
        let branch = |(when, then): (Box<Expr>, Box<Expr>)| Ok((Box::new(self.condition(*when)?), then));
        let when_then_expr = case.when_then_expr.into_iter().map(branch).collect::<Result<_>>()?;
        Ok(Case { when_then_expr, ..case })
    }

    fn condition(&mut self, expr: Expr) -> Result<Expr> {
        match expr {
            Expr::InSubquery(ref within) if !within.negated => self.mark(expr).map(|mark| mark.data),
            Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) => {
                let (left, right) = (self.condition(*left)?, self.condition(*right)?);
                Ok(Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right))))
            }
            other => Ok(other),
        }
    }

    /// The column that marks rows for which a predicate holds. The optimizer makes one for a part of a condition, so a condition is
    /// made of the predicate, and taken apart again.
    fn mark(&mut self, predicate: Expr) -> Result<Transformed<Expr>> {
        let condition = Filter::try_new(Expr::IsTrue(Box::new(predicate.clone())), Arc::new(self.rows.clone()))?;
        let joined = DecorrelatePredicateSubquery::new().rewrite(LogicalPlan::Filter(condition), self.config)?.data;
        if let LogicalPlan::Projection(projection) = &joined
            && let LogicalPlan::Filter(Filter { predicate: Expr::IsTrue(mark), input, .. }) = projection.input.as_ref()
        {
            self.rows = input.as_ref().clone();
            return Ok(Transformed::yes(mark.as_ref().clone()));
        }
        Ok(Transformed::no(predicate))
    }
}
