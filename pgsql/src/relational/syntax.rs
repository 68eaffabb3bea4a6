//! Syntax rewrites for the relational constructs that DataFusion's planner rejects or misreads.
//!
//! - `clauses`: `FETCH`, `DISTINCT ON`, grouping sets, `EXCEPT ALL` and `INTERSECT ALL`.
//! - `output_names`: duplicate column names. `rows`: row comparisons. `using`: `USING` joins.
//! - `build` constructs the syntax nodes.

mod build;
mod clauses;
mod output_names;
mod rows;
mod using;

use common::{Error, Result};
use datafusion::sql::sqlparser::ast::{Expr, OrderBy, Query, Select, SetExpr, Statement, TableFactor, VisitMut, VisitorMut};
use std::ops::ControlFlow;

pub(super) fn rewrite(statement: &mut Statement) -> Result<()> {
    match statement.visit(&mut Rewriter) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

struct Rewriter;

fn flow(result: Result<()>) -> ControlFlow<Error> {
    result.err().map_or(ControlFlow::Continue(()), ControlFlow::Break)
}

impl VisitorMut for Rewriter {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        flow(clauses::fetch_to_limit(query))?;
        flow(selects(&mut query.body, query.order_by.as_mut()))
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        flow(clauses::mark_multisets(&mut query.body))
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Error> {
        flow(using::check_nested(table))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        flow(rows::expand(expr))
    }
}

/// Rewrites the `SELECT`s of one query. Those in parentheses are queries of their own.
fn selects(body: &mut SetExpr, mut order_by: Option<&mut OrderBy>) -> Result<()> {
    let mut pending = vec![body];
    while let Some(body) = pending.pop() {
        match body {
            SetExpr::Select(node) => select(node, order_by.take())?,
            SetExpr::SetOperation { left, right, .. } => {
                order_by = None;
                pending.extend([left.as_mut(), right.as_mut()]);
            }
            _ => {}
        }
    }
    Ok(())
}

fn select(select: &mut Select, order_by: Option<&mut OrderBy>) -> Result<()> {
    using::check_table_names(select)?;
    using::merge_columns(select, order_by)?;
    clauses::distinct_on_positions(select)?;
    clauses::grouping_sets(select)?;
    output_names::make_unique(select);
    select.selection.as_mut().map_or(Ok(()), rows::semi_joins)
}
