//! The SQL route: a statement and its parameters go in, and rows are streamed out as JSON, NDJSON, CSV or Arrow IPC.

pub(crate) mod write;

use crate::queries::SqlPrefix;
use crate::rest::App;
use crate::rest::authorized;
use crate::rest::consistency;
use crate::rest::encode;
use crate::rest::extract::{JSON, Json, NDJSON, accepted, streamed};
use crate::rest::json_limits::{self, Content};
use crate::rest::problem::{ApiError, Problem};
use crate::sql_write::is_write;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use bytes::Bytes;
use cluster_client::rows::values::write_string;
use common::{Error, ErrorKind, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::common::ScalarValue;
use datafusion::physical_plan::SendableRecordBatchStream;
use futures::stream::{self, Stream, StreamExt};
use query::from_datafusion;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// Comma-separated values with a header.
pub(crate) const CSV: &str = "text/csv";
/// An Arrow IPC stream.
pub(crate) const ARROW: &str = "application/vnd.apache.arrow.stream";
/// A larger request is not examined for a key lookup.
const MAX_LOOKUP_BODY_BYTES: usize = 16 << 10;

/// A SQL query.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Query {
    /// One statement.
    #[serde(alias = "sql")]
    #[schema(example = "select count(*) from system.runs")]
    query: String,
    /// The values of `$1`, `$2`, …: strings, numbers, booleans or null.
    #[serde(default)]
    #[schema(value_type = Vec<serde_json::Value>)]
    params: Vec<Box<RawValue>>,
    /// Can only be `2`, which is the default.
    #[serde(default, rename = "sql_version", deserialize_with = "check_version")]
    #[schema(value_type = Option<u8>)]
    _sql_version: (),
    /// Allows DML and DDL. Without it, the request cannot change anything.
    #[serde(default)]
    write: bool,
}

fn check_version<'de, D: serde::Deserializer<'de>>(deserializer: D) -> std::result::Result<(), D::Error> {
    sql_dialect::check_version(Option::deserialize(deserializer)?).map_err(|e| serde::de::Error::custom(e.message))
}

impl Query {
    /// The query in a body that is short enough to be a key lookup. `None` also for an invalid body, which [`run`] rejects.
    pub(crate) fn of_short_body(body: &[u8]) -> Option<Self> {
        let is_fit = body.len() <= MAX_LOOKUP_BODY_BYTES && json_limits::check(body, Content::Document).is_ok();
        is_fit.then(|| serde_json::from_slice(body).ok())?
    }

    /// The SQL text for the list of running queries, and whether the request is for [`write::run`].
    pub(crate) fn listed(&self) -> (SqlPrefix, bool) {
        (SqlPrefix::of(&self.query), self.write && is_write(&self.query))
    }

    fn values(&self) -> Result<Vec<ScalarValue>> {
        self.params.iter().enumerate().map(|(i, raw)| param(i, raw)).collect()
    }
}

/// A [`Query`] without its parameters, which are skipped and not allocated.
#[derive(Deserialize)]
struct Statement<'a> {
    #[serde(alias = "sql", borrow)]
    query: Cow<'a, str>,
    #[serde(default)]
    write: bool,
}

/// [`Query::listed`] of a request body. The text is empty for an invalid body, which [`run`] rejects.
pub(crate) fn statement_of(body: &[u8]) -> (SqlPrefix, bool) {
    serde_json::from_slice::<Statement<'_>>(body)
        .map(|Statement { query, write }| (SqlPrefix::of(&query), write && is_write(&query)))
        .unwrap_or_default()
}

/// Run a SQL query.
///
/// SELECT, EXPLAIN, SHOW and DESCRIBE are supported. `Accept` selects the format: JSON, NDJSON, CSV or an Arrow IPC stream. JSON
/// is `{columns, rows, elapsed_ms}` with each row as an array, and NDJSON has each row as an object. If the query fails after the
/// response has started, the last line is `{"error": PROBLEM}`, and the transfer is aborted.
///
/// With `"write": true`, the statement may also be DML or DDL. The rows are then those of `RETURNING`. JSON adds `command`,
/// `rows_affected` and `notices`, and the response header `stele-command` has the command tag in every format.
///
/// `Accept: text/csv; formulas=escape` puts `'` before text that a spreadsheet would evaluate as a formula.
///
/// The response header `stele-query-id` has the id under which `GET /v1/admin/queries` lists the query. `stele-notice` names each
/// construct whose result can differ from PostgreSQL's.
#[utoipa::path(post, path = "/v1/sql", tag = "sql", request_body = Query,
    responses((status = 200, description = "the rows", body = serde_json::Value, content_type = "application/json"),
        (status = 400, body = Problem), (status = 404, body = Problem),
        (status = 409, body = Problem, description = "the query was cancelled"),
        (status = 429, body = Problem, description = "the query needs more memory than is free")))]
pub async fn run(State(app): State<Arc<App>>, headers: HeaderMap, Json(query): Json<Query>) -> Result<Response, ApiError> {
    let began = app.cluster.clock().monotonic();
    let sql = authorized::sql(&consistency::reader(&app)).at_cut(consistency::cut_options());
    let batches = sql.query_with_notices(&query.query, query.values()?).await;
    let batches = batches.map_err(|e| match e.kind {
        ErrorKind::InvalidArgument if is_write(&query.query) => write::refusal(),
        ErrorKind::NotFound if is_write(&query.query) => e.context(write::refusal().message),
        _ => e,
    });
    let batches = batches.inspect_err(|_| sql.log().denied().iter().for_each(|table| crate::gate::audit_object(table)))?;
    authorized::report(sql.log())?;
    let schema = batches.schema();
    let response = answer(&app, &headers, batches, began).await?;
    let mut read = sql.cut_read().unwrap_or_default();
    read.warnings.extend(query::client::notices_of(&schema).map(str::to_owned));
    Ok(consistency::with_cut(response, &read))
}

/// Answers a key lookup in this process, with the body that [`run`] would send. `None` leaves the query to [`run`].
pub(crate) async fn look_up(app: &App, headers: &HeaderMap, query: &Query, timeout: Option<Duration>) -> Result<Option<Response>> {
    let began = app.cluster.clock().monotonic();
    // An Arrow stream shows the batch boundaries and buffers of the scan, which only a scan can reproduce.
    let Ok(kind @ (JSON | NDJSON | CSV)) = accepted(headers, &[JSON, NDJSON, CSV, ARROW]) else { return Ok(None) };
    let csv = if kind == CSV { encode::Csv::accepted(headers) } else { Ok(encode::Csv::default()) };
    let (Ok(csv), Ok(params)) = (csv, query.values()) else { return Ok(None) };
    let caller = authorized::caller(app);
    let lookup = pin!(app.lookups.run(&app.cluster, &caller, &query.query, &params, authorized::report));
    let found = match timeout {
        None => lookup.await?,
        Some(limit) => tokio::time::timeout(limit, lookup).await.map_err(|_| timed_out(limit))??,
    };
    let Some((batch, table)) = found else { return Ok(None) };
    let mut out = String::with_capacity(1024);
    match kind {
        NDJSON => encode::ndjson(&batch, &mut out)?,
        CSV => {
            csv.header(batch.schema_ref(), &mut out);
            csv.rows(&batch, &mut out)?;
        }
        _ => {
            json_head(batch.schema_ref(), &mut out);
            encode::json_rows(&batch, true, &mut out)?;
            out.push_str(&json_end(app.cluster.clock().monotonic().saturating_sub(began)));
        }
    }
    let head = [(CONTENT_TYPE, HeaderValue::from_static(kind)), (CONTENT_LENGTH, HeaderValue::from(out.len()))];
    Ok(Some(consistency::with_cut((head, Body::from(out)), &consistency::newest(app, &table, &|name| caller.sees(name)))))
}

fn timed_out(limit: Duration) -> Error {
    let seconds = limit.as_secs_f64();
    Error::deadline(format!("the request was stopped after {seconds} s: allow more time with stele-timeout or query_timeout_seconds"))
}

/// Rows in the form that the client accepts; `began`: by the monotonic clock.
pub async fn answer(app: &App, headers: &HeaderMap, batches: SendableRecordBatchStream, began: Duration) -> Result<Response, ApiError> {
    let kind = accepted(headers, &[JSON, NDJSON, CSV, ARROW])?;
    let clock = app.cluster.clock().clone();
    let elapsed = move || clock.monotonic().saturating_sub(began);
    match kind {
        NDJSON => streamed(NDJSON, text(batches, String::new(), encode::ndjson, String::new)).await,
        CSV => {
            let (csv, mut header) = (encode::Csv::accepted(headers)?, String::new());
            csv.header(&batches.schema(), &mut header);
            streamed(CSV, text(batches, header, move |batch, out| csv.rows(batch, out), String::new)).await
        }
        ARROW => streamed(ARROW, arrow(batches)?).await,
        _ => streamed(JSON, json(batches, elapsed)).await,
    }
}

fn param(i: usize, raw: &RawValue) -> Result<ScalarValue> {
    let value = serde_json::from_str(raw.get()).map_err(|e| Error::invalid(format!("parameter ${}: {e}", i + 1)))?;
    Ok(match &value {
        serde_json::Value::Null => ScalarValue::Null,
        serde_json::Value::Bool(b) => ScalarValue::from(*b),
        serde_json::Value::String(s) => ScalarValue::from(s.as_str()),
        // serde_json's own floats can be off in the last bit, and would then not equal the stored value.
        serde_json::Value::Number(n) => match (n.as_i64(), raw.get().parse::<f64>().ok()) {
            (Some(n), _) => ScalarValue::from(n),
            (None, Some(f)) => ScalarValue::from(f),
            (None, None) => return Err(Error::invalid(format!("parameter ${}: {n} is out of range", i + 1))),
        },
        _ => return Err(Error::invalid(format!("parameter ${}: write a string, a number, true, false or null", i + 1))),
    })
}

/// Text made batch by batch, with something before and something after. The first piece is made together with the first
/// batch, so that a query which fails at once is answered with a problem.
fn text(
    batches: SendableRecordBatchStream,
    mut pending: String,
    mut write: impl FnMut(&RecordBatch, &mut String) -> Result<()> + Send + 'static,
    end: impl FnOnce() -> String + Send + 'static,
) -> impl Stream<Item = Result<Bytes>> + Send + 'static {
    // The end is made when all rows are out.
    let marked = batches.map(Some).chain(stream::once(std::future::ready(None)));
    let mut end = Some(end);
    marked.map(move |item| match item {
        Some(batch) => {
            let mut out = std::mem::take(&mut pending);
            write(&batch.map_err(|e| from_datafusion(&e))?, &mut out)?;
            Ok(out.into())
        }
        None => {
            let mut out = std::mem::take(&mut pending);
            out.push_str(&end.take().map(|end| end()).unwrap_or_default());
            Ok(out.into())
        }
    })
}

fn json(
    batches: SendableRecordBatchStream,
    elapsed: impl FnOnce() -> Duration + Send + 'static,
) -> impl Stream<Item = Result<Bytes>> + Send {
    let mut head = String::new();
    json_head(&batches.schema(), &mut head);
    let mut first = true;
    let write = move |batch: &RecordBatch, out: &mut String| {
        let was_first = first;
        first &= batch.num_rows() == 0;
        encode::json_rows(batch, was_first, out)
    };
    text(batches, head, write, move || json_end(elapsed()))
}

/// Appends a JSON result up to its first row.
fn json_head(schema: &Schema, out: &mut String) {
    out.push_str("{\"columns\":[");
    for (i, field) in schema.fields().iter().enumerate() {
        out.push_str(if i > 0 { ",{\"name\":" } else { "{\"name\":" });
        write_string(field.name(), out);
        out.push_str(",\"type\":");
        write_string(&encode::type_name(field), out);
        out.push('}');
    }
    out.push_str("],\"rows\":[");
}

fn json_end(elapsed: Duration) -> String {
    let micros = elapsed.as_micros();
    format!("],\"elapsed_ms\":{}.{:03}}}", micros / 1000, micros % 1000)
}

fn arrow(batches: SendableRecordBatchStream) -> Result<impl Stream<Item = Result<Bytes>> + Send> {
    let schema: SchemaRef = batches.schema();
    let failed = |e| Error::internal(format!("cannot encode the response: {e}"));
    let mut writer = StreamWriter::try_new(Vec::new(), &schema).map_err(failed)?;
    let marked = batches.map(Some).chain(stream::once(std::future::ready(None)));
    Ok(marked.map(move |item| {
        match item {
            Some(batch) => writer.write(&batch.map_err(|e| from_datafusion(&e))?).map_err(failed)?,
            None => writer.finish().map_err(failed)?,
        }
        Ok(std::mem::take(writer.get_mut()).into())
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_listed_statement_has_no_parameters() {
        assert_eq!(statement_of(br#"{"params": ["secret"], "query": "select\n$1"}"#).0, SqlPrefix::of("select\n$1"));
        assert_eq!(statement_of(br#"{"sql": "select 1"}"#).0, SqlPrefix::of("select 1"));
        assert_eq!(statement_of(br#"{"params": ["secret"]"#).0, SqlPrefix::default());
    }
}
