//! DML and DDL on the SQL route. They run in the gateway, and only in a request with `"write": true`.

use super::{ARROW, CSV, Query, answer, json_end, json_head, param};
use crate::queries::{Protocol, Registration};
use crate::rest::consistency::NOTICE_HEADER;
use crate::rest::extract::{JSON, NDJSON, accepted};
use crate::rest::problem::ApiError;
use crate::rest::{App, author, deadline, encode, json};
use crate::sql_write::{SqlOutcome, SqlWrite};
use axum::extract::ConnectInfo;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use common::{Error, Reason, Result};
use datafusion::common::ScalarValue;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::value::RawValue;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The response header with the command tag of DML or DDL.
pub const COMMAND_HEADER: &str = "stele-command";
/// Proxies limit the size of headers. The JSON result has all notices.
const MAX_NOTICE_HEADERS: usize = 8;
const MAX_NOTICE_BYTES: usize = 400;
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// The error of DML or DDL in any other request.
pub(super) fn refusal() -> Error {
    let remedy = "use `stele sql --write`, \"write\": true in the request, or Allow writes in the console";
    Reason::FeatureNotSupported.error(format!("SQL only reads here: to change rows or tables, {remedy}"))
}

/// Runs the statement of a request. Everything that can be wrong with the request is checked before.
pub(crate) async fn run(app: &Arc<App>, head: &Parts, body: Bytes, registration: &Registration) -> Result<Response, ApiError> {
    let (began, kind) = (app.cluster.clock().monotonic(), accepted(&head.headers, &[JSON, NDJSON, CSV, ARROW])?);
    if kind == CSV {
        encode::Csv::accepted(&head.headers)?;
    }
    let query: Query = json::document(head, body).await?;
    let execute = app.sql_writer.ok_or_else(|| Error::refused("this process runs no DML or DDL: send the request to a gateway"))?;
    let author = author::of(&head.headers)?;
    let write = SqlWrite {
        sql: &query.query,
        parameters: vec![query.params.iter().enumerate().map(|(at, raw)| exact_param(at, raw)).collect::<Result<_>>()?],
        protocol: Protocol::Rest,
        user: &author.who,
        peer: head.extensions.get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0.ip()),
        timeout: deadline::allowed(&head.headers)?,
        durability: crate::rest::durability::requested(&head.headers)?,
        cancellation: Box::pin(registration.cancelled()),
    };
    let outcome = cluster_client::with_author(author.clone(), execute(app, write)).await?;
    let headers = headers_of(&outcome);
    if kind == JSON {
        return Ok(
            (headers, [(CONTENT_TYPE, JSON)], document(&outcome, app.cluster.clock().monotonic().saturating_sub(began))?).into_response()
        );
    }
    let rows = RecordBatchStreamAdapter::new(outcome.returned.schema(), futures::stream::iter([Ok(outcome.returned)]));
    Ok((headers, answer(app, &head.headers, Box::pin(rows), began).await?).into_response())
}

/// A number with a fraction is a decimal, as in SQL text. A float would lose digits on its way into a decimal column.
fn exact_param(at: usize, raw: &RawValue) -> Result<ScalarValue> {
    let (value, (whole, fraction)) = (param(at, raw)?, raw.get().split_once('.').unwrap_or((raw.get(), "")));
    let is_exact = matches!(value, ScalarValue::Float64(_)) && whole.len() + fraction.len() <= 38;
    let units = is_exact.then(|| format!("{whole}{fraction}").parse::<i128>().ok()).flatten();
    Ok(units.map_or(value, |units| ScalarValue::Decimal128(Some(units), 38, fraction.len() as i8)))
}

fn headers_of(outcome: &SqlOutcome) -> HeaderMap {
    let notices = outcome.notices.iter().take(MAX_NOTICE_HEADERS).map(|notice| (NOTICE_HEADER, notice));
    let mut headers = HeaderMap::new();
    for (name, text) in notices.chain([(COMMAND_HEADER, &outcome.command)]) {
        let text = crate::admission::truncate_middle(text, MAX_NOTICE_BYTES);
        if let Ok(value) = HeaderValue::try_from(utf8_percent_encode(&text, ESCAPED).to_string()) {
            headers.append(name, value);
        }
    }
    headers
}

/// The JSON result of a query, with three more members.
fn document(SqlOutcome { command, rows_affected, notices, returned }: &SqlOutcome, elapsed: Duration) -> Result<String> {
    let mut out = String::new();
    json_head(returned.schema_ref(), &mut out);
    encode::json_rows(returned, true, &mut out)?;
    let more = serde_json::json!({ "command": command, "rows_affected": rows_affected, "notices": notices }).to_string();
    Ok(format!("{out}{},{}", json_end(elapsed).trim_end_matches('}'), &more[1..]))
}
