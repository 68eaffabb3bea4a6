//! DML and DDL without a session. A statement has the rights of the current request, the zone UTC and the dataset `public`.

use super::host::{DEFAULT_DATASET, SessionHost};
use crate::app::App;
use crate::frontend::ddl;
use crate::frontend::statements::Statement;
use crate::gate;
use crate::queries::Protocol;
use crate::sql_write::{SqlOutcome, SqlWrite, is_ddl};
use cluster_client::Durability;
use common::schema::Table;
use common::time::Micros;
use common::{Error, Reason, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::ScalarValue;
use query::client::{Description, PgType, PostgresOptions, Scalar, StatementOptions};
use sql_dialect::client::SessionZone;
use sql_dml::syntax::{Dml, parameter_count, statements};
use sql_dml::values::{Datum, datums};
use sql_dml::{Context, Executor, Transaction};
use std::sync::Arc;
use std::time::Duration;

/// The database, and the user of a cluster without authentication.
const DEFAULT_NAME: &str = "stele";
/// A statement stops up to this long before its client's deadline, so that the client learns how many rows it has changed.
const REPORT_TIME: Duration = Duration::from_millis(200);
/// The time limit of each query that checks a copy.
const COPY_CHECK_TIME: Duration = Duration::from_secs(3600);

fn single(text: &str) -> Result<&str> {
    match statements(text).take(2).collect::<Vec<_>>()[..] {
        [sql] => Ok(sql),
        _ => Err(Reason::SyntaxError.error("a request takes one statement: run a script with `stele sql --write --file`, or with psql")),
    }
}

fn settings(now: Micros) -> PostgresOptions {
    PostgresOptions {
        cut: crate::rest::consistency::cut_options().level.for_writes(),
        user: gate::principal().map_or_else(|| DEFAULT_NAME.to_owned(), |principal| principal.name.clone()),
        database: DEFAULT_NAME.to_owned(),
        search_path: vec![DEFAULT_DATASET.to_owned()],
        time_zone: "UTC".to_owned(),
        transaction_start: Some(now.0),
        ..PostgresOptions::default()
    }
}

fn session<'a>(app: &'a App, template: Statement<'a>, durability: Durability) -> (SessionHost<'a>, Context<'static>) {
    let now = app.cluster.clock().now();
    let host = SessionHost { app, client: None, template, search_path: &[], durability, settings: Box::new(move || settings(now)) };
    (host, Context { zone: SessionZone::UTC, now, arguments: &[], block: None })
}

fn no_rows() -> RecordBatch {
    RecordBatch::new_empty(Arc::new(Schema::empty()))
}

/// Whether a statement is valid DML with `RETURNING`.
pub fn returns_rows(sql: &str) -> bool {
    single(sql).and_then(Dml::parse).is_ok_and(|dml| dml.returns_rows())
}

fn type_of(value: &ScalarValue) -> Option<PgType> {
    (!value.is_null()).then(|| PgType::of_field(&Field::new("", value.data_type(), true)))
}

/// The signature of DML or DDL. The parameters have the types of `values`, or else inferred ones.
///
/// # Errors
/// Those of the SQL, and of access control.
pub async fn describe(app: &App, statement: &Statement<'_>, values: &[ScalarValue]) -> Result<Description> {
    let (sql, mut types, mut columns) = (single(statement.sql)?, Vec::new(), None);
    if !is_ddl(sql) {
        types = (0..parameter_count(sql)).map(|at| values.get(at).and_then(type_of)).collect();
        let (host, context) = session(app, *statement, Durability::default());
        columns = Executor::new(&host, &mut Transaction::default(), context).describe(&Dml::parse(sql)?, &mut types).await?;
    }
    let parameters: Vec<_> = types.iter().zip(1..).map(|(ty, at)| ty.unwrap_or(Scalar::Text.into()).field(&format!("${at}"))).collect();
    Ok(Description { parameters: Arc::new(Schema::new(parameters)), columns: columns.unwrap_or_else(|| no_rows().schema()) })
}

/// Runs DML or DDL.
///
/// # Errors
/// Those of the statement. The message says how many rows were changed before.
pub async fn execute(app: &Arc<App>, write: SqlWrite<'_>) -> Result<SqlOutcome> {
    let SqlWrite { sql, parameters, protocol, user, peer, timeout, durability, cancellation } = write;
    let options = StatementOptions { postgres: Some(settings(app.cluster.clock().now())) };
    let statement = Statement { sql: single(sql)?, options: &options, protocol, user, tag: None, session: None, timeout };
    let (expected, mut transaction) = (parameter_count(statement.sql), Transaction::default());
    if let Some(values) = parameters.iter().find(|values| values.len() != expected) {
        return Err(
            Reason::UndefinedParameter.error(format!("{} parameters were supplied, but the statement requires {expected}", values.len()))
        );
    }
    let work = async {
        if !is_ddl(statement.sql) {
            return Box::pin(run_dml(app, statement, durability, &parameters, &mut transaction)).await;
        }
        let done = Box::pin(ddl::execute(app, &statement, peer)).await?;
        done.truncated.iter().for_each(|(table, restarts_identity)| transaction.truncate(table, *restarts_identity));
        Box::pin(transaction.commit(&session(app, statement, durability).0)).await?;
        Ok(SqlOutcome { command: done.tag, rows_affected: done.rows, notices: done.notices, returned: no_rows() })
    };
    let outcome = tokio::select! {
        biased;
        outcome = work => outcome,
        error = cancellation => Err(error),
        error = expiry(timeout.filter(|_| !is_ddl(sql))) => Err(error),
    };
    outcome.map_err(|error| transaction.progress.explain(error))
}

/// Checks that the rows of `copy` satisfy the `CHECK` and `UNIQUE` constraints of the table that it is to replace.
pub(crate) async fn check_copy(app: &App, old: &Table, copy: &Table) -> Result<()> {
    let options = StatementOptions { postgres: Some(settings(app.cluster.clock().now())) };
    let (protocol, timeout) = (Protocol::Rest, Some(COPY_CHECK_TIME));
    let template = Statement { sql: "", options: &options, protocol, user: DEFAULT_NAME, tag: None, session: None, timeout };
    ddl::check_copy(app, &template, old, copy).await
}

async fn expiry(timeout: Option<Duration>) -> Error {
    let Some(limit) = timeout else { return std::future::pending().await };
    tokio::task::unconstrained(tokio::time::sleep(limit - REPORT_TIME.min(limit / 10))).await;
    Error::deadline(format!("the statement was stopped at its time limit of {} s", limit.as_secs_f64()))
}

async fn run_dml(
    app: &App,
    statement: Statement<'_>,
    durability: Durability,
    parameters: &[Vec<ScalarValue>],
    transaction: &mut Transaction,
) -> Result<SqlOutcome> {
    let (dml, (host, context), mut count, mut returned) = (Dml::parse(statement.sql)?, session(app, statement, durability), 0, None);
    for values in parameters {
        let mut types: Vec<_> = values.iter().map(type_of).collect();
        if types.contains(&None) {
            Executor::new(&host, transaction, context).describe(&dml, &mut types).await?;
        }
        let arguments = values.iter().zip(types).map(|(value, ty)| argument(value, ty)).collect::<Result<Vec<_>>>()?;
        let outcome = Executor::new(&host, transaction, Context { arguments: &arguments, ..context }).run(&dml, None).await?;
        (count, returned) = (count + outcome.count, outcome.returned);
    }
    transaction.commit(&host).await?;
    let command = format!("{} {count}", dml.verb.tag());
    Ok(SqlOutcome {
        command,
        rows_affected: Some(count),
        notices: transaction.warnings.iter().cloned().collect(),
        returned: returned.unwrap_or_else(no_rows),
    })
}

fn argument(value: &ScalarValue, ty: Option<PgType>) -> Result<(PgType, Datum)> {
    let (ty, array) = (ty.unwrap_or(Scalar::Text.into()), value.to_array().map_err(|e| query::from_datafusion(&e))?);
    Ok((ty, if value.is_null() { Datum::Null } else { datums(ty, &array)?.remove(0) }))
}
