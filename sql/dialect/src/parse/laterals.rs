//! What stands in FROM beside a table and is made of each of its rows alone, as in `FROM t, unnest(t.tags) AS u(tag)` and
//! `CROSS JOIN LATERAL (SELECT t.a + 1 AS b)`: the same as a longer row, unnested.
//!
//! The optimizer turns a lateral subquery into a join by the conditions that it has on the rows beside it, and such a one has none.

use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, JoinType, NullHandling, Result, ScalarValue};
use datafusion::logical_expr::logical_plan::builder::unnest_with_options;
use datafusion::logical_expr::logical_plan::{Filter, Join, Projection};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::AnalyzerRule;
use std::sync::Arc;

/// Analyzer rule that rewrites a row-wise lateral subquery to projections, filters and unnests over the outer rows.
#[derive(Debug)]
pub(super) struct InlineLaterals;

impl AnalyzerRule for InlineLaterals {
    fn name(&self) -> &str {
        "laterals_of_single_rows"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewritten = plan.transform_plans_up(|node| {
            let longer = match &node {
                LogicalPlan::Join(join) => longer(join)?,
                _ => None,
            };
            Ok(longer.map_or_else(|| Transformed::no(node), Transformed::yes))
        })?;
        Ok(rewritten.data)
    }
}

/// The columns of a schema, as expressions above refer to them.
pub(super) fn columns(schema: &DFSchema) -> impl Iterator<Item = Column> + '_ {
    schema.iter().map(|(qualifier, field)| Column::new(qualifier.cloned(), field.name()))
}

/// An expression that is called as a column.
pub(super) fn named(expr: Expr, called: Column) -> Expr {
    match &expr {
        Expr::Column(column) if *column == called => expr,
        _ => expr.unalias().alias_qualified(called.relation, called.name),
    }
}

fn is_column(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => is_column(&alias.expr),
        other => matches!(other, Expr::Column(_)),
    }
}

/// A join with a lateral subquery that is made of single rows, without the join.
fn longer(join: &Join) -> Result<Option<LogicalPlan>> {
    let Some(lateral) = lateral(&join.right) else { return Ok(None) };
    let condition = join.filter.as_ref().filter(|f| !matches!(f, Expr::Literal(ScalarValue::Boolean(Some(true)), _)));
    let keeps_all = match join.join_type {
        JoinType::Inner => false,
        JoinType::Left if condition.is_none() => true,
        _ => return Ok(None),
    };
    let beside = OuterRows { rows: &join.left, keeps_all };
    let Some(rows) = beside.under(lateral)?.filter(|_| join.on.is_empty()) else { return Ok(None) };
    let all = columns(join.left.schema()).map(|c| carried(&c)).chain(columns(lateral.schema()));
    let exprs = all.zip(columns(&join.schema)).map(|(column, called)| named(Expr::Column(column), called)).collect();
    let plan = LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(rows))?);
    Ok(Some(match condition {
        Some(condition) => LogicalPlan::Filter(Filter::try_new(condition.clone(), Arc::new(plan))?),
        None => plan,
    }))
}

/// The query of a lateral subquery. One that does not refer to the rows beside it is planned as any other.
fn lateral(plan: &LogicalPlan) -> Option<&LogicalPlan> {
    match plan {
        LogicalPlan::Subquery(subquery) => Some(&subquery.subquery),
        LogicalPlan::SubqueryAlias(alias) => match alias.input.as_ref() {
            LogicalPlan::Subquery(subquery) => Some(&subquery.subquery),
            _ => None,
        },
        _ => None,
    }
}

/// A column of the rows beside a subquery, as it is called within.
fn carried(column: &Column) -> Column {
    Column::new_unqualified(format!("__beside({})", column.flat_name()))
}

/// The left input of a lateral join.
struct OuterRows<'a> {
    rows: &'a Arc<LogicalPlan>,
    /// Those for which the subquery gives nothing, too, with nulls.
    keeps_all: bool,
}

impl OuterRows<'_> {
    /// A plan of the subquery over these rows, whose columns it has as well; `None`: it is not made of single rows.
    fn under(&self, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        match plan {
            LogicalPlan::EmptyRelation(empty) if empty.produce_one_row => {
                let all = columns(self.rows.schema()).map(|c| named(Expr::Column(c.clone()), carried(&c))).collect();
                Ok(Some(LogicalPlan::Projection(Projection::try_new(all, Arc::clone(self.rows))?)))
            }
            LogicalPlan::Subquery(subquery) => self.under(&subquery.subquery),
            LogicalPlan::SubqueryAlias(alias) => {
                let all: Vec<_> = columns(alias.input.schema()).map(Expr::Column).collect();
                self.project(&alias.input, &all, &alias.schema)
            }
            LogicalPlan::Projection(projection) => self.project(&projection.input, &projection.expr, &projection.schema),
            LogicalPlan::Filter(filter) if !self.keeps_all => {
                let (Some(input), Some(predicate)) = (self.under(&filter.input)?, self.own(&filter.predicate)) else { return Ok(None) };
                Ok(Some(LogicalPlan::Filter(Filter::try_new(predicate, Arc::new(input))?)))
            }
            LogicalPlan::Unnest(unnest) => {
                let Some(input) = self.under(&unnest.input)? else { return Ok(None) };
                let mut options = unnest.options.clone();
                if self.keeps_all {
                    options.null_handling = NullHandling::PreserveAndExpandEmpty;
                }
                unnest_with_options(input, unnest.exec_columns.clone(), options).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// `exprs` over an input, called as the columns of `schema`.
    fn project(&self, input: &LogicalPlan, exprs: &[Expr], schema: &DFSchema) -> Result<Option<LogicalPlan>> {
        // What is computed of an element is null where there is none, not computed of null.
        let is_computed = !exprs.iter().all(is_column);
        if self.keeps_all && is_computed && input.exists(|node| Ok(matches!(node, LogicalPlan::Unnest(_))))? {
            return Ok(None);
        }
        let own: Option<Vec<_>> = exprs.iter().map(|e| self.own(e)).collect();
        let (Some(input), Some(own)) = (self.under(input)?, own) else { return Ok(None) };
        let beside = columns(self.rows.schema()).map(|c| Expr::Column(carried(&c)));
        let all = beside.chain(own.into_iter().zip(columns(schema)).map(|(e, called)| named(e, called))).collect();
        Ok(Some(LogicalPlan::Projection(Projection::try_new(all, Arc::new(input))?)))
    }

    /// An expression of the subquery over the longer rows; `None`: it has a query of its own, or refers to rows further out.
    fn own(&self, expr: &Expr) -> Option<Expr> {
        let is_query = |e: &Expr| matches!(e, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_));
        let schema = self.rows.schema();
        let mut is_known = !expr.exists(|e| Ok(is_query(e))).unwrap_or(true);
        let own = expr.clone().transform_up(|e| match e {
            Expr::OuterReferenceColumn(field, column) => {
                let found = schema.maybe_index_of_column(&column).and_then(|at| columns(schema).nth(at));
                is_known &= found.is_some();
                Ok(match found {
                    Some(own) => Transformed::yes(Expr::Column(carried(&own))),
                    None => Transformed::no(Expr::OuterReferenceColumn(field, column)),
                })
            }
            other => Ok(Transformed::no(other)),
        });
        own.ok().map(|own| own.data).filter(|_| is_known)
    }
}
