//! Test support: runs SQL on plain DataFusion with this crate's additions.

use crate::inventory::Inventory;
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::common::config::Dialect;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::prelude::{DataFrame, SessionConfig};
use std::sync::OnceLock;

/// A session without tables. It has one partition, so that rows come in a repeatable order.
pub(crate) fn session() -> SessionState {
    static SESSION: OnceLock<SessionState> = OnceLock::new();
    let build = || {
        let mut config = SessionConfig::new().with_target_partitions(1);
        config.options_mut().sql_parser.dialect = Dialect::PostgreSQL;
        config.options_mut().sql_parser.map_string_types_to_utf8view = false;
        crate::install(SessionStateBuilder::new().with_config(config).with_default_features()).build()
    };
    let mut session = SESSION.get_or_init(build).clone();
    session.mark_start_execution();
    session
}

async fn plan(session: &SessionState, sql: &str) -> Result<LogicalPlan> {
    let statement = crate::parse::parse(session, sql).map_err(|e| DataFusionError::External(Box::new(e)))?;
    Ok(crate::resolve::plan_query(session, statement, &[]).await?.plan)
}

/// The analyzed plan of a query.
pub(crate) async fn analyzed(sql: &str) -> LogicalPlan {
    let session = session();
    let planned = plan(&session, sql).await;
    let analyzed = planned.and_then(|plan| session.analyzer().execute_and_check(plan, session.config_options(), |_, _| {}));
    analyzed.unwrap_or_else(|e| panic!("{sql}: {e}"))
}

/// The rows of a query as [`rows`] formats them, or its error.
pub(crate) async fn run(sql: &str) -> Result<Vec<Vec<String>>> {
    let session = session();
    let planned = plan(&session, sql).await?;
    // Every query of the tests also checks that a distributed plan could name its functions.
    static INVENTORY: OnceLock<Inventory> = OnceLock::new();
    if let Ok(optimized) = session.optimize(&planned) {
        let missing = INVENTORY.get_or_init(Inventory::collect).missing_in(&optimized);
        assert!(missing.is_empty(), "{sql}: the inventory lacks the functions of {missing:?}");
    }
    let batches = DataFrame::new(session, planned).collect().await?;
    let options = FormatOptions::new().with_null("NULL");
    let mut rows = Vec::new();
    for batch in &batches {
        let columns = batch.columns().iter().map(|column| ArrayFormatter::try_new(column.as_ref(), &options));
        let columns = columns.collect::<Result<Vec<_>, _>>()?;
        for row in 0..batch.num_rows() {
            rows.push(columns.iter().map(|column| column.value(row).to_string()).collect());
        }
    }
    Ok(rows)
}

/// The rows of a query. Each value is formatted as Arrow displays it, and null as `NULL`.
pub(crate) async fn rows(sql: &str) -> Vec<Vec<String>> {
    run(sql).await.unwrap_or_else(|e| panic!("{sql}: {e}"))
}

/// The error message of a query that must fail.
pub(crate) async fn error(sql: &str) -> String {
    match run(sql).await {
        Ok(rows) => panic!("{sql}: expected an error, got {rows:?}"),
        Err(e) => e.strip_backtrace(),
    }
}

/// Runs all `(sql, expected)` cases, and then reports every one that failed. `expected` is rows as `a|b;c|d`, or `error: substring`.
pub(crate) async fn check<S: AsRef<str>, E: AsRef<str>>(cases: &[(S, E)]) {
    let mut failures = Vec::new();
    for (sql, expected) in cases {
        let (sql, expected) = (sql.as_ref(), expected.as_ref());
        let owned = sql.to_owned();
        // In a task, a panic fails only its own case.
        let (passed, found) = match tokio::spawn(async move { run(&owned).await }).await {
            Ok(Ok(rows)) => {
                let found = rows.iter().map(|row| row.join("|")).collect::<Vec<_>>().join(";");
                (found == expected, found)
            }
            Ok(Err(e)) => {
                let message = e.strip_backtrace();
                (expected.strip_prefix("error: ").is_some_and(|part| message.contains(part)), format!("error: {message}"))
            }
            Err(panic) => (false, panic.to_string()),
        };
        if !passed {
            failures.push(format!("{sql}\n  expected: {expected}\n  found:    {found}"));
        }
    }
    assert!(failures.is_empty(), "{} of {} cases failed:\n{}", failures.len(), cases.len(), failures.join("\n"));
}

mod tests {
    use super::*;

    #[tokio::test]
    async fn queries_give_rows_errors_and_plans() {
        assert_eq!(rows("select 1, null").await, [["1", "NULL"]]);
        assert!(error("select missing").await.contains("missing"));
        assert_eq!(analyzed("select 1 as n").await.schema().field(0).name(), "n");
        check(&[("values (1, 'a'), (2, 'b')", "1|a;2|b"), ("select missing", "error: missing")]).await;
    }

    #[tokio::test]
    #[should_panic(expected = "2 of 3 cases failed")]
    async fn a_check_reports_all_failures() {
        check(&[("select 1", "2"), ("select 1", "1"), ("select 1", "error: 1")]).await;
    }
}
