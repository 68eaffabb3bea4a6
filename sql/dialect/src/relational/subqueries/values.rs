//! Subqueries as values. Each subquery expression is replaced by columns that are joined to the rows of the enclosing node.

use super::domain::{Domain, Names};
use super::nullability::{becomes_nullable, may_become_nullable};
use super::scope::{as_outer, free_columns, subquery, subquery_exprs, subquery_of};
use super::shapes::{has_one_row, is_native_scalar, is_plain_filter, needs_join};
use super::single_row::single_row;
use crate::plan_traversal::TreeNode;
use crate::relational::plans::{column, columns, filter, group, join, project};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, Result, ScalarValue, plan_datafusion_err};
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison, SetQuantifier};
use datafusion::logical_expr::logical_plan::Filter;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, binary_expr, lit, when};
use datafusion::optimizer::OptimizerRule;
use datafusion::optimizer::decorrelate_predicate_subquery::DecorrelatePredicateSubquery;

/// Adds the columns that subqueries need to a plan.
pub(super) struct Joiner<'a> {
    /// The input with all columns so far.
    pub rows: LogicalPlan,
    /// Domains are read from here, so that the plan grows linearly with the number of subqueries.
    input: LogicalPlan,
    names: &'a Names<'a>,
}

fn first_column(plan: &LogicalPlan) -> Result<Expr> {
    columns(plan).into_iter().next().ok_or_else(|| plan_datafusion_err!("a subquery used as a value has no column: select one"))
}

fn aggregate(input: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan> {
    group(input, Vec::new(), exprs)
}

fn count_rows(name: &str) -> Expr {
    count_udaf().call(vec![lit(1_i64)]).alias(name)
}

/// DataFusion's rule also rewrites the predicates inside a subquery, without regard to nulls. So the subquery must have none.
fn can_mark(plan: &LogicalPlan) -> Result<bool> {
    Ok(is_plain_filter(plan) && !plan.exists(|node| Ok(!subquery_exprs(node).is_empty()))?)
}

fn negate_if(negated: bool, value: Expr) -> Expr {
    if negated { !value } else { value }
}

/// True if `found`, otherwise null if `unknown`, otherwise false.
fn three_valued(found: Expr, unknown: Expr) -> Result<Expr> {
    when(found, lit(true)).when(unknown, lit(ScalarValue::Boolean(None))).otherwise(lit(false))
}

impl<'a> Joiner<'a> {
    pub(super) fn new(input: LogicalPlan, names: &'a Names<'a>) -> Self {
        Self { rows: input.clone(), input, names }
    }

    /// Replaces the subqueries of an expression. With `keep_native`, the scalar subqueries that DataFusion handles may stay.
    pub(super) fn lower(&mut self, expr: Expr, keep_native: bool) -> Result<Transformed<Expr>> {
        if keep_native && !expr.exists(|e| Ok(subquery_of(e).is_some() && !is_native_scalar(e)))? {
            return Ok(Transformed::no(expr));
        }
        expr.transform_up(|e| {
            let value = match &e {
                Expr::ScalarSubquery(query) if needs_join(&e) => self.scalar(&query.subquery)?,
                Expr::Exists(exists) => negate_if(exists.negated, self.exists(exists.subquery.subquery.as_ref().clone())?),
                Expr::InSubquery(within) => negate_if(within.negated, self.contains(&within.expr, &within.subquery.subquery)?),
                Expr::SetComparison(comparison) => self.quantified(comparison)?,
                _ => return Ok(Transformed::no(e)),
            };
            Ok(Transformed::yes(value))
        })
    }

    fn scalar(&mut self, plan: &LogicalPlan) -> Result<Expr> {
        let (value, count) = (self.names.fresh(), self.names.fresh());
        let first = first_column(plan)?;
        let row = if has_one_row(plan) {
            project(plan.clone(), vec![first.alias(&value), lit(1_i64).alias(&count)])?
        } else {
            aggregate(plan.clone(), vec![first_value_udaf().call(vec![first]).alias(&value), count_rows(&count)])?
        };
        self.attach(&row)?;
        Ok(single_row(column(&value), column(&count)))
    }

    /// Joins a correlated plan that has exactly one row for each outer row.
    fn attach(&mut self, row: &LogicalPlan) -> Result<()> {
        let mut used = free_columns(row);
        used.retain(|column| self.rows.schema().has_column(column));
        if used.is_empty() {
            self.rows = join(self.rows.clone(), row.clone(), JoinType::Inner, Vec::new())?;
            return Ok(());
        }
        let outer = if used.iter().all(|column| self.input.schema().has_column(column)) { &self.input } else { &self.rows };
        let domain = Domain::new(outer, used, self.names)?;
        let right = project(domain.push(row)?, [columns(row), domain.columns()].concat())?;
        self.rows = join(self.rows.clone(), right, JoinType::Left, domain.matches_outer())?;
        Ok(())
    }

    fn exists(&mut self, plan: LogicalPlan) -> Result<Expr> {
        let count = self.names.fresh();
        if free_columns(&plan).is_empty() {
            let first = LogicalPlanBuilder::from(plan).limit(0, Some(1))?.build()?;
            let rows = project(aggregate(first, vec![count_rows(&count)])?, vec![column(&count)])?;
            return Ok(Expr::ScalarSubquery(subquery(rows)).gt(lit(0_i64)).is_true());
        }
        if can_mark(&plan)?
            && let Some(mark) = self.mark(Expr::Exists(Exists { subquery: subquery(plan.clone()), negated: false }))?
        {
            return Ok(mark);
        }
        let counted = aggregate(plan, vec![count_rows(&count)])?;
        Ok(self.scalar(&counted)?.gt(lit(0_i64)).is_true())
    }

    /// Adds a mark join by way of DataFusion's rule, which creates one for a predicate inside a filter condition.
    fn mark(&mut self, predicate: Expr) -> Result<Option<Expr>> {
        let Some(config) = self.names.optimizer else { return Ok(None) };
        let joined = DecorrelatePredicateSubquery::new().rewrite(filter(self.rows.clone(), vec![predicate.is_true()])?, config)?.data;
        if let LogicalPlan::Projection(projection) = &joined
            && let LogicalPlan::Filter(Filter { predicate: Expr::IsTrue(mark), input, .. }) = projection.input.as_ref()
        {
            self.rows = input.as_ref().clone();
            return Ok(Some(mark.as_ref().clone()));
        }
        Ok(None)
    }

    /// `value IN (list)`. It is null if nothing matches and either the list has a null, or the value is null and the list has rows.
    fn contains(&mut self, value: &Expr, list: &LogicalPlan) -> Result<Expr> {
        let mut mark = None;
        if can_mark(list)? {
            let elements = project(list.clone(), vec![first_column(list)?.alias(self.names.fresh())])?;
            mark = self.mark(Expr::InSubquery(InSubquery::new(Box::new(value.clone()), subquery(elements), false)))?;
        }
        let found = match mark {
            Some(mark) => mark,
            None => self.any_row(value, Operator::Eq, list, |comparison| comparison)?,
        };
        let mut unknown = Vec::new();
        if list.schema().fields().iter().any(|field| field.is_nullable()) || may_become_nullable(list)? {
            unknown.push(self.exists(filter(list.clone(), vec![first_column(list)?.is_null()])?)?);
        }
        if value.nullable(self.rows.schema())? || value.exists(|e| Ok(becomes_nullable(e)))? || may_become_nullable(&self.rows)? {
            unknown.push(value.clone().is_null().and(self.exists(list.clone())?));
        }
        match unknown.into_iter().reduce(Expr::or) {
            Some(unknown) => three_valued(found, unknown),
            None => Ok(found),
        }
    }

    /// `ANY` and `ALL`. `value op ALL (list)` holds unless a comparison is false.
    fn quantified(&mut self, comparison: &SetComparison) -> Result<Expr> {
        let (value, op, list) = (comparison.expr.as_ref(), comparison.op, comparison.subquery.subquery.as_ref());
        let is_all = matches!(comparison.quantifier, SetQuantifier::All);
        if op == if is_all { Operator::NotEq } else { Operator::Eq } {
            return Ok(negate_if(is_all, self.contains(value, list)?));
        }
        let found = self.any_row(value, op, list, |comparison| negate_if(is_all, comparison))?;
        let unknown = self.any_row(value, op, list, Expr::is_null)?;
        Ok(negate_if(is_all, three_valued(found, unknown)?))
    }

    /// Whether `test(value op element)` holds for any element of the list.
    fn any_row(&mut self, value: &Expr, op: Operator, list: &LogicalPlan, test: impl Fn(Expr) -> Expr) -> Result<Expr> {
        let outer = as_outer(value.clone(), self.rows.schema())?;
        let element = self.names.fresh();
        let elements = project(list.clone(), vec![first_column(list)?.alias(&element)])?;
        self.exists(filter(elements, vec![test(binary_expr(outer, op, column(&element)))])?)
    }
}
