//! The SQL route: a statement and its parameters go in, and rows are streamed out as JSON, NDJSON, CSV or Arrow IPC.

use crate::queries::SqlPrefix;
use crate::rest::App;
use crate::rest::encode;
use crate::rest::extract::{JSON, Json, NDJSON, accepted, streamed};
use crate::rest::problem::{ApiError, Problem};
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Field, SchemaRef};
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::common::ScalarValue;
use datafusion::physical_plan::SendableRecordBatchStream;
use futures::stream::{self, Stream, StreamExt};
use query::{ResultForms, SqlVersion, from_datafusion};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// Comma-separated values with a header.
const CSV: &str = "text/csv";
/// An Arrow IPC stream.
const ARROW: &str = "application/vnd.apache.arrow.stream";

/// A SQL query.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Query {
    /// One read-only statement.
    #[serde(alias = "sql")]
    #[schema(example = "select count(*) from system.runs")]
    query: String,
    /// The values of `$1`, `$2`, …: strings, numbers, booleans or null.
    #[serde(default)]
    #[schema(value_type = Vec<serde_json::Value>)]
    params: Vec<Box<RawValue>>,
    /// `2` for PostgreSQL's semantics, or `1` for the results and result types of release 0.1.0. The default is as `2`, except
    /// that a decimal which release 0.1.0 returned as a JSON string stays a string.
    #[serde(default)]
    #[schema(value_type = Option<u8>)]
    sql_version: Option<SqlVersion>,
}

impl Query {
    fn values(&self) -> Result<Vec<ScalarValue>> {
        self.params.iter().enumerate().map(|(i, raw)| param(i, raw)).collect()
    }
}

/// A [`Query`] without its parameters, which are skipped and not allocated.
#[derive(Deserialize)]
struct Statement<'a> {
    #[serde(alias = "sql", borrow)]
    query: Cow<'a, str>,
}

/// The start of the SQL text in a request body. It is empty for an invalid body, which [`run`] rejects.
pub(crate) fn statement_of(body: &[u8]) -> SqlPrefix {
    serde_json::from_slice::<Statement<'_>>(body).map(|statement| SqlPrefix::of(&statement.query)).unwrap_or_default()
}

/// Run a SQL query.
///
/// SELECT, EXPLAIN, SHOW and DESCRIBE are supported. `Accept` selects the format: JSON, NDJSON, CSV or an Arrow IPC stream. JSON
/// is `{columns, rows, elapsed_ms}` with each row as an array, and NDJSON has each row as an object. If the query fails after the
/// response has started, the response is cut off.
///
/// `Accept: text/csv; formulas=escape` puts `'` before text that a spreadsheet would evaluate as a formula.
///
/// The response header `stele-query-id` has the id under which `GET /v1/admin/queries` lists the query.
#[utoipa::path(post, path = "/v1/sql", tag = "sql", request_body = Query,
    responses((status = 200, description = "the rows", body = serde_json::Value, content_type = "application/json"),
        (status = 400, body = Problem), (status = 404, body = Problem),
        (status = 409, body = Problem, description = "the query was cancelled"),
        (status = 429, body = Problem, description = "the query needs more memory than is free")))]
pub async fn run(State(app): State<Arc<App>>, headers: HeaderMap, Json(query): Json<Query>) -> Result<Response, ApiError> {
    let began = app.cluster.clock().monotonic();
    let batches = app.sql.query(query.sql_version.unwrap_or_default(), &query.query, query.values()?).await?;
    let schema = batches.schema();
    let forms = match query.sql_version {
        Some(version) => ResultForms::from(version),
        None if ResultForms::needs_v1_plan(&query.query, &schema) => {
            let v1 = app.sql.session(SqlVersion::V1, HashMap::new())?;
            ResultForms::unversioned(&v1, &query.query, query.values()?, &schema).await
        }
        None => ResultForms::V2,
    };
    answer(&app, &headers, batches, forms, began).await
}

/// Rows in the form that the client accepts; `began`: by the monotonic clock.
pub async fn answer(
    app: &App,
    headers: &HeaderMap,
    batches: SendableRecordBatchStream,
    forms: ResultForms,
    began: Duration,
) -> Result<Response, ApiError> {
    let kind = accepted(headers, &[JSON, NDJSON, CSV, ARROW])?;
    let clock = app.cluster.clock().clone();
    let elapsed = move || clock.monotonic().saturating_sub(began);
    match kind {
        NDJSON => streamed(NDJSON, text(batches, String::new(), move |batch, out| encode::ndjson(batch, &forms, out), String::new)).await,
        CSV => {
            let (csv, mut header) = (encode::Csv::accepted(headers)?, String::new());
            csv.header(&batches.schema(), &mut header);
            streamed(CSV, text(batches, header, move |batch, out| csv.rows(batch, &forms, out), String::new)).await
        }
        ARROW => streamed(ARROW, arrow(batches)?).await,
        _ => streamed(JSON, json(batches, forms, elapsed)).await,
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
    forms: ResultForms,
    elapsed: impl FnOnce() -> Duration + Send + 'static,
) -> impl Stream<Item = Result<Bytes>> + Send {
    let column = |f: &Arc<Field>| serde_json::json!({ "name": f.name(), "type": encode::type_name(f, &forms) });
    let columns: Vec<_> = batches.schema().fields().iter().map(column).collect();
    let head = format!("{{\"columns\":{},\"rows\":[", serde_json::Value::from(columns));
    let mut first = true;
    let write = move |batch: &RecordBatch, out: &mut String| {
        let was_first = first;
        first &= batch.num_rows() == 0;
        encode::json_rows(batch, &forms, was_first, out)
    };
    text(batches, head, write, move || format!("],\"elapsed_ms\":{:.3}}}", elapsed().as_secs_f64() * 1e3))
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
        assert_eq!(statement_of(br#"{"params": ["secret"], "query": "select\n$1"}"#), SqlPrefix::of("select\n$1"));
        assert_eq!(statement_of(br#"{"sql": "select 1"}"#), SqlPrefix::of("select 1"));
        assert_eq!(statement_of(br#"{"params": ["secret"]"#), SqlPrefix::default());
    }
}
