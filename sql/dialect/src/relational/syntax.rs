//! Syntax rewrites for the relational constructs that DataFusion's planner rejects or misreads.
//!
//! - `clauses`: `FETCH`, grouping sets, `EXCEPT ALL` and `INTERSECT ALL`.
//! - `inner_names`: aggregates and group keys of the same name.
//! - `rows`: row comparisons.
//! - `build` constructs the syntax nodes.

pub(crate) mod build;
mod clauses;
mod inner_names;
mod rows;

use crate::traversal::VisitMut;
use common::{Error, Reason, Result};
use datafusion::sql::sqlparser::ast::{Expr, OrderBy, Query, Select, SetExpr, Statement, VisitorMut};
pub(crate) use inner_names::distinguish_lists;
use std::ops::ControlFlow;

pub(super) fn rewrite(statement: &mut Statement) -> Result<()> {
    statement.visit(&mut Rewriter { subqueries: Vec::new() }).break_value().map_or(Ok(()), Err)
}

/// Makes the names inside the plan unique. It runs after all other rewrites, which match on the expressions as they were written.
pub(super) fn finish(statement: &mut Statement) -> Result<()> {
    statement.visit(&mut Namer).break_value().map_or(Ok(()), Err)
}

struct Namer;

impl VisitorMut for Namer {
    type Break = Error;

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        flow(selects(&mut query.body, query.order_by.as_mut(), inner_names::make_unique))
    }
}

/// Each level of subqueries in expressions doubles the time of DataFusion's planning.
const MAX_SUBQUERY_DEPTH: usize = 12;

struct Rewriter {
    /// For each enclosing expression, the number of subqueries from the top down to it.
    subqueries: Vec<usize>,
}

fn flow(result: Result<()>) -> ControlFlow<Error> {
    result.err().map_or(ControlFlow::Continue(()), ControlFlow::Break)
}

impl VisitorMut for Rewriter {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        flow(clauses::fetch_to_limit(query))?;
        flow(selects(&mut query.body, query.order_by.as_mut(), select))
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        flow(clauses::mark_multisets(&mut query.body))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        let is_subquery = matches!(expr, Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. });
        let depth = self.subqueries.last().copied().unwrap_or_default() + usize::from(is_subquery);
        if depth > MAX_SUBQUERY_DEPTH {
            return ControlFlow::Break(Reason::StatementTooComplex.error(format!(
                "subqueries in expressions are nested more than {MAX_SUBQUERY_DEPTH} levels deep: join the inner ones instead"
            )));
        }
        self.subqueries.push(depth);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        self.subqueries.pop();
        flow(rows::expand(expr))
    }
}

/// Rewrites the `SELECT`s of one query. Those in parentheses are queries of their own.
fn selects(
    body: &mut SetExpr,
    mut order_by: Option<&mut OrderBy>,
    rewrite: fn(&mut Select, Option<&mut OrderBy>) -> Result<()>,
) -> Result<()> {
    let mut pending = vec![body];
    while let Some(body) = pending.pop() {
        match body {
            SetExpr::Select(node) => rewrite(node, order_by.take())?,
            SetExpr::SetOperation { left, right, .. } => {
                order_by = None;
                pending.extend([left.as_mut(), right.as_mut()]);
            }
            _ => {}
        }
    }
    Ok(())
}

fn select(select: &mut Select, _: Option<&mut OrderBy>) -> Result<()> {
    clauses::grouping_sets(select)?;
    select.selection.as_mut().map_or(Ok(()), rows::semi_joins)
}
