//! Queries without the settings of a PostgreSQL session: SQL and parameters go in, and rows and deviations come out.

use super::{Sql, execute, plan_bundled, plan_read, time_travel};
use crate::distributed::{Tasks, set_tasks};
use crate::plan_cache::{Parameter, PlanCache, Resolved, compared_parameters, table_names, with_arguments};
use crate::wide;
use boxed::boxed;
use common::Result;
use datafusion::common::ScalarValue;
use datafusion::execution::session_state::SessionState;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{self, Expr, Value};
use sql_dialect::{Deviation, SessionValues, deviations};
use std::collections::HashMap;
use std::convert::Infallible;
use std::ops::ControlFlow;

type Answer = (SendableRecordBatchStream, Vec<Deviation>);

impl Sql {
    /// Runs one statement that only reads: SELECT, EXPLAIN, SHOW or DESCRIBE. `params` are `$1`, `$2`, ….
    ///
    /// # Errors
    /// `InvalidArgument` for SQL that does not parse or resolve, or that would write.
    pub async fn query(&self, sql: &str, params: Vec<ScalarValue>) -> Result<SendableRecordBatchStream> {
        self.answer(sql, params).await.map(|(batches, _)| batches)
    }

    #[boxed]
    pub(crate) async fn answer(&self, sql: &str, params: Vec<ScalarValue>) -> Result<Answer> {
        run_as(self.session(HashMap::new())?, self.session_values(), self.plans(), sql, params).await
    }
}

#[cfg(test)]
pub(crate) async fn run(session: SessionState, sql: &str, params: Vec<ScalarValue>) -> Result<SendableRecordBatchStream> {
    run_as(session, super::ANONYMOUS, &PlanCache::default(), sql, params).await.map(|(batches, _)| batches)
}

async fn run_as(
    mut session: SessionState,
    values: SessionValues<'_>,
    cache: &PlanCache,
    sql: &str,
    params: Vec<ScalarValue>,
) -> Result<Answer> {
    if let Some(tasks) = Tasks::from_hint(sql)? {
        set_tasks(&mut session, tasks);
    }
    let cached = cache.statement(&session, sql, &format!("{values:?}"), params.iter().map(Parameter::from).collect(), true);
    // All placeholders stay in the plan, so a generic plan is resolved like any other.
    let generic = |_: Vec<bool>| async { resolved(&session, parsed(&session, &values, sql, &params).await?, &params).await };
    let plans = match cached.find(generic).await {
        Some(plans) => plans,
        None => {
            let (statement, looks_back) = parsed(&session, &values, sql, &params).await?;
            if !looks_back && let Some((frame, schema)) = plan_bundled(&session, &statement, &params).await {
                let (narrow, plan) = frame.into_parts();
                let batches = execute(narrow, with_arguments(plan, params.clone())?, None).await?;
                return Ok((wide::unbundle(batches, schema), Vec::new()));
            }
            cached.add(resolved(&session, (statement, looks_back), &params).await?).await?
        }
    };
    Ok((execute(session, plans.plan, plans.optimized).await?, plans.labels))
}

/// The statement with its session values and times, and whether it reads a table as of an earlier time.
async fn parsed(session: &SessionState, values: &SessionValues<'_>, sql: &str, params: &[ScalarValue]) -> Result<(Statement, bool)> {
    let mut statement = sql_dialect::parse::parse_with(session, sql, |statement| sql_dialect::bind_session(statement, values))?;
    let looks_back = time_travel::bind(session, &mut statement, params, &Ok).await?;
    Ok((statement, looks_back))
}

async fn resolved(
    session: &SessionState,
    (statement, looks_back): (Statement, bool),
    params: &[ScalarValue],
) -> Result<Resolved<Vec<Deviation>>> {
    let (tables, compared) = (table_names(&statement, looks_back), compared_parameters(&statement));
    let written = statement.clone();
    let plan = plan_read(session, statement, params).await?.plan;
    let labels =
        if let Statement::Statement(written) = written { deviations(&with_literals(*written, params), &plan, &plan) } else { Vec::new() };
    Ok(Resolved { plan, labels, values: params.to_vec(), tables, compared })
}

/// Replaces the text and integer parameters by their values, which some deviations depend on.
fn with_literals(mut statement: ast::Statement, params: &[ScalarValue]) -> ast::Statement {
    let literal = |name: &str| {
        let value = params.get(name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?)?;
        match value.try_as_str() {
            Some(text) => text.map(|text| Value::SingleQuotedString(text.to_owned())),
            None => value.data_type().is_integer().then(|| Value::Number(value.to_string(), false)),
        }
    };
    let ControlFlow::<Infallible>::Continue(()) = sql_dialect::traversal::visit_expressions_mut(&mut statement, |expr| {
        if let Expr::Value(ast::ValueWithSpan { value: Value::Placeholder(name), .. }) = &*expr
            && let Some(value) = literal(name)
        {
            *expr = Expr::value(value);
        }
        ControlFlow::Continue(())
    });
    statement
}
