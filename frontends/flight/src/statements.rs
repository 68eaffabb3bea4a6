//! SQL statements: prepares them, binds their parameters, and runs them.

use crate::call::{Call, MAX_COMMAND_BYTES, Messages, parse};
use crate::decode::IpcData;
use crate::encode::{self, schema_bytes};
use crate::handle::{Handle, check_size};
use crate::placeholders;
use crate::tables::DropTable;
use arrow::datatypes::SchemaRef;
use arrow_flight::sql::ActionCreatePreparedStatementResult;
use axum::response::Response;
use common::{Error, ErrorKind, Result};
use datafusion::common::ScalarValue;
use gateway::frontend::dml::{self, SqlOutcome, SqlWrite, is_write};
use gateway::frontend::{Protocol, Statement};
use prost::Message;
use query::client::{Description, StatementOptions};
use std::sync::LazyLock;

static OPTIONS: LazyLock<StatementOptions> = LazyLock::new(StatementOptions::default);

fn statement<'a>(call: &Call, handle: &'a Handle) -> Statement<'a> {
    Statement { sql: &handle.sql, options: &OPTIONS, protocol: Protocol::Flight, session: None, user: "", tag: None, timeout: call.timeout }
}

pub async fn prepare(call: &Call, handle: &Handle) -> Result<ActionCreatePreparedStatementResult> {
    let Description { parameters, columns } = describe(call, handle).await?;
    Ok(ActionCreatePreparedStatementResult {
        prepared_statement_handle: handle.to_bytes(),
        dataset_schema: schema_bytes(&columns)?,
        parameter_schema: schema_bytes(&parameters)?,
    })
}

/// The signature for the inferred types of the parameters.
pub async fn describe(call: &Call, handle: &Handle) -> Result<Description> {
    if is_write(&handle.sql) {
        return dml::describe(call.frontend.app(), &statement(call, handle), &[]).await;
    }
    call.frontend.describe(&statement(call, handle)).await
}

/// Replaces the parameters of `handle` by the stream that starts with `first`.
pub async fn bind(handle: Handle, first: IpcData, mut messages: Messages) -> Result<Handle> {
    let mut handle = Handle { parameters: vec![first], ..handle };
    let mut bytes = handle.encoded_len();
    while let Some(message) = messages.next_within(MAX_COMMAND_BYTES).await? {
        bytes += message.len() + size_of::<IpcData>();
        check_size(bytes)?;
        handle.parameters.push(parse(message)?);
    }
    if is_write(&handle.sql) { handle.rows().map(drop) } else { handle.values().map(drop) }?;
    Ok(handle)
}

/// The handle to [`run`], and the schema of its result.
///
/// The planner guesses a parameter's type from the other operand, which fails for `time + $1`. A second attempt states the types.
pub async fn plan(call: &Call, handle: Handle) -> Result<(SchemaRef, Handle)> {
    let values = handle.values()?;
    if is_write(&handle.sql) {
        return Ok((dml::describe(call.frontend.app(), &statement(call, &handle), &values).await?.columns, handle));
    }
    let error = match call.frontend.result_schema(&statement(call, &handle), &values).await {
        Err(e) if e.kind == ErrorKind::InvalidArgument && !values.is_empty() => e,
        outcome => return Ok((outcome?, handle)),
    };
    let typed = Handle { sql: placeholders::with_casts(&handle.sql, &values), ..handle };
    let schema = call.frontend.result_schema(&statement(call, &typed), &values).await.map_err(|_| error)?;
    Ok((schema, typed))
}

pub async fn run(call: &Call, handle: &Handle) -> Result<Response> {
    if dml::returns_rows(&handle.sql) {
        let rows = write(call, handle, vec![handle.values()?]).await?.returned;
        return Ok(encode::response(&rows.schema(), futures::stream::iter([Ok(rows)])));
    }
    let tag = handle.tag();
    let batches = call.frontend.run(&Statement { tag: Some(&tag), ..statement(call, handle) }, handle.values()?).await?;
    Ok(encode::response(&batches.schema(), batches))
}

/// Whether a statement is DDL, or DML without `RETURNING`.
pub fn is_update(handle: &Handle) -> bool {
    is_write(&handle.sql) && !dml::returns_rows(&handle.sql)
}

/// Runs DML or DDL, and returns the number of changed rows.
pub async fn update(call: &Call, handle: &Handle) -> Result<i64> {
    if let Some(drop) = DropTable::parse(&handle.sql).filter(|drop| !drop.is_of_sql_object(call)) {
        return drop.run(call).await.map(|()| 0);
    }
    if !is_write(&handle.sql) {
        return Err(Error::invalid("an update must be DML or DDL: run a SELECT as a query"));
    }
    Ok(write(call, handle, handle.rows()?).await?.rows_affected.unwrap_or_default().cast_signed())
}

async fn write(call: &Call, handle: &Handle, parameters: Vec<Vec<ScalarValue>>) -> Result<SqlOutcome> {
    let (peer, timeout, cancellation) = (call.peer, call.timeout, Box::pin(std::future::pending()));
    let write = SqlWrite {
        sql: &handle.sql,
        parameters,
        protocol: Protocol::Flight,
        user: "",
        peer,
        timeout,
        durability: Default::default(),
        cancellation,
    };
    Box::pin(dml::execute(call.frontend.app(), write)).await
}
