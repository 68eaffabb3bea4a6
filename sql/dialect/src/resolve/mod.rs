//! Name and type resolution (binding). A parsed statement goes in, and a logical plan comes out.
//!
//! DataFusion's planner has its own rules for scopes and for quoted literals. The binder runs in front of it and applies PostgreSQL's,
//! from the chapters "Queries" and "Type Conversion" of its manual. It leaves the planner nothing to resolve:
//!
//! - Every column reference is `relation.column`, and no relation has the name of one that encloses it.
//! - `USING` and `NATURAL` are `ON`, wildcards are column lists, and named windows are written out.
//! - The columns of a query have distinct names, and sort keys are columns.
//! - A quoted literal or a parameter has a cast to the type of its context.
//!
//! `binder` holds the state, and `scope` the visible names. `clauses` walks queries, `names` walks expressions and resolves references,
//! and `types` converts operands. `provider` gives the planner its tables, `nodes` constructs syntax, and `edits` changes text.
//! `exact_integers` corrects divisions.

mod binder;
mod clauses;
mod edits;
mod exact_integers;
mod names;
mod nodes;
mod provider;
mod scope;
#[cfg(test)]
mod tests;
mod types;
mod value_type;

use crate::parse::{lower, parse};
use crate::time_zone::{Settings, take_settings};
use crate::{declared, time_zone};
use binder::Binder;
use boxed::boxed;
pub use clauses::{column_name, name_repeated_columns};
use datafusion::common::{DataFusionError, Result, ScalarValue};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use datafusion::sql::parser::Statement;
use datafusion::sql::planner::SqlToRel;
use datafusion::sql::sqlparser::ast::{Query, Statement as SqlStatement};
use edits::Edits;
pub use exact_integers::with_exact_integers;
use provider::Provider;
pub use provider::table_references;
use scope::Output;
use std::sync::Arc;

/// A planned statement.
#[derive(Debug)]
pub struct Planned {
    /// The plan, before analysis.
    pub plan: LogicalPlan,
    /// The columns of a query. Other statements have none.
    pub columns: Vec<ResultColumn>,
    /// Whether the statement has named its own time zone, so that the session's does not apply.
    pub has_zone: bool,
}

/// A result column as PostgreSQL describes it.
#[derive(Clone, Debug)]
pub struct ResultColumn {
    /// `count` for `count(*)`, and `?column?` for `a + b`. Names may repeat.
    pub name: String,
    /// Whether it holds whole rows or row constructors, and not stored structs.
    pub is_record: bool,
}

/// Plans the SQL of a definition, from [`parse`]. `parameters` are the values of `$1`, `$2` and so on, as far as they are known.
///
/// # Errors
/// An error of the planner or the catalog, or a [`common::Error`] inside `External`.
pub async fn plan(state: &SessionState, statement: Statement, parameters: &[ScalarValue]) -> Result<Planned> {
    plan_as(state, statement, parameters, false).await
}

/// As [`plan`], for a statement that is not deployed. It has the corrections of [`with_exact_integers`].
///
/// # Errors
/// As [`plan`].
pub async fn plan_query(state: &SessionState, statement: Statement, parameters: &[ScalarValue]) -> Result<Planned> {
    plan_as(state, statement, parameters, true).await
}

#[boxed]
async fn plan_as(state: &SessionState, mut statement: Statement, parameters: &[ScalarValue], is_query: bool) -> Result<Planned> {
    if query_of(&mut statement).is_none() {
        return Ok(Planned { plan: state.statement_to_plan(statement).await?, columns: Vec::new(), has_zone: false });
    }
    let Settings { zone, has_exact_integers } = query_of(&mut statement).map(take_settings).transpose()?.unwrap_or_default();
    let provider = Provider::load(state, &statement).await?;
    let outputs = bind(&mut Binder::new(&provider, parameters), &mut statement).map_err(|e| DataFusionError::External(Box::new(e)))?;
    let plan = if is_query || has_exact_integers {
        exact_integers::plan(&provider, statement, query_of)?
    } else {
        SqlToRel::new(&provider).statement_to_plan(statement)?
    };
    let mut plan = declared::apply(plan, state)?;
    let has_zone = zone.is_some();
    if let Some(zone) = zone {
        plan = time_zone::apply(plan, &zone, state)?;
    }
    if matches!(plan, LogicalPlan::Explain(_) | LogicalPlan::Analyze(_)) || plan.schema().fields().len() != outputs.len() {
        return Ok(Planned { plan, columns: Vec::new(), has_zone });
    }
    let columns = outputs.iter().map(|output| ResultColumn { name: output.name.clone(), is_record: output.is_record }).collect();
    Ok(Planned { plan: with_repeated_names(plan, &outputs)?, columns, has_zone })
}

/// A query in a form whose meaning no new column of its tables changes. `None` if it does not resolve, or has no such form.
///
/// Columns get the names of their tables, natural joins list their keys, and wildcards that decide which rows are equal list their columns.
#[boxed]
pub async fn with_explicit_names(state: &SessionState, sql: &str) -> Option<String> {
    let statement = parse(state, sql).ok()?;
    let provider = Provider::load(state, &statement).await.ok()?;
    let bound = |mut statement: Statement| {
        let mut binder = Binder { edits: Some(Edits::default()), ..Binder::new(&provider, &[]) };
        binder.statement(query_of(&mut statement)?).ok()?;
        Some((statement, binder.edits?))
    };
    let (original, edits) = bound(statement)?;
    let means_the_same =
        |text: &String| text == sql || parse(state, text).ok().and_then(bound).is_some_and(|(edited, _)| edited == original);
    let edited = |edits: &Edits| edits.apply(sql).filter(means_the_same);
    // A list cannot stand for a wildcard whose columns share a name.
    let named = edited(&edits).or_else(|| edited(&Edits { wildcards: Default::default(), ..edits }))?;
    let (_, Edits { tables, .. }) = bound(parse(state, &named).ok()?)?;
    Edits { names: tables, ..Edits::default() }.apply(&named)
}

fn bind(binder: &mut Binder<'_>, statement: &mut Statement) -> common::Result<Vec<Output>> {
    let Some(query) = query_of(statement) else { return Ok(Vec::new()) };
    let outputs = binder.statement(query);
    // Unsupported syntax can also make a name unknown, and its error says more.
    if outputs.as_ref().err().is_none_or(binder::may_follow_from_syntax) {
        lower(binder.provider.state, statement)?;
    }
    outputs
}

fn query_of(statement: &mut Statement) -> Option<&mut Query> {
    let mut sql = match statement {
        Statement::Statement(sql) => sql.as_mut(),
        Statement::Explain(explain) => return query_of(&mut explain.statement),
        _ => return None,
    };
    while let SqlStatement::Explain { statement, .. } = sql {
        sql = statement;
    }
    if let SqlStatement::Query(query) = sql { Some(query) } else { None }
}

/// Gives `a.id` and `b.id` the same name again. A plan allows that only for columns with different qualifiers.
fn with_repeated_names(plan: LogicalPlan, outputs: &[Output]) -> Result<LogicalPlan> {
    if outputs.iter().all(|output| output.result_name.is_none()) {
        return Ok(plan);
    }
    let columns = plan.schema().columns().into_iter().zip(outputs).enumerate().map(|(at, (column, output))| {
        let name = output.result_name.clone().unwrap_or_else(|| column.name.clone());
        Expr::Column(column).alias_qualified(Some(format!("__result{at}")), name)
    });
    Projection::try_new(columns.collect(), Arc::new(plan)).map(LogicalPlan::Projection)
}
