//! The probes and statements that InfluxDB clients send before they write.

use crate::failure::Failure;
use crate::request::{form_field, parameter, small_body};
use axum::body::Body;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use common::Error;
use gateway::frontend::Frontend;
use gateway::timeseries::Api;
use serde_json::{Value, json};

/// The InfluxDB version that has both `/write` and `/api/v2/write`.
const VERSION: &str = "1.8.0";
const HEADERS: [(&str, &str); 2] = [("x-influxdb-version", VERSION), ("x-influxdb-build", "Stele")];
const MAX_FORM_BYTES: usize = 64 << 10;

pub fn routes() -> Router<Frontend> {
    Router::new()
        .route("/ping", get(async || (StatusCode::NO_CONTENT, HEADERS)))
        .route("/health", get(async || (HEADERS, Json(json!({"name": "stele", "status": "pass", "checks": [], "version": VERSION})))))
        .route("/query", get(statement).post(statement))
}

async fn statement(uri: Uri, body: Body) -> Response {
    match result(&uri, body).await {
        Ok(result) => (HEADERS, Json(json!({"results": [result]}))).into_response(),
        Err(failure) => failure.response(Api::InfluxSetup),
    }
}

/// A database is only a label value, so there is nothing to create or to list.
async fn result(uri: &Uri, body: Body) -> Result<Value, Failure> {
    let form = small_body(body, MAX_FORM_BYTES).await?;
    let text = form_field(&form, "q").or_else(|| parameter(uri, "q")).unwrap_or_default().to_lowercase();
    match text.trim_end().trim_end_matches(';').split_whitespace().collect::<Vec<_>>()[..] {
        ["create", "database", _] => Ok(json!({"statement_id": 0})),
        ["show", "databases"] => Ok(json!({"statement_id": 0, "series": [{"name": "databases", "columns": ["name"], "values": []}]})),
        _ => Err(Error::invalid("InfluxQL is not supported, except CREATE DATABASE name and SHOW DATABASES: use SQL or PromQL").into()),
    }
}
