//! Responses, with the statuses and error types of Prometheus.

use crate::failure::Failure;
use axum::Json;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use gateway::frontend::truncate_middle;
use gateway::timeseries::Api;
use promql::Document;
use serde_json::{Value, json};
use std::time::Duration;

const MAX_MESSAGE_BYTES: usize = 8 << 10;

pub type Result<T> = std::result::Result<T, QueryError>;

pub enum QueryError {
    Promql(promql::Error),
    Request(Failure),
    Timeout(Duration),
}

impl From<promql::Error> for QueryError {
    fn from(error: promql::Error) -> Self {
        Self::Promql(error)
    }
}

impl From<common::Error> for QueryError {
    fn from(error: common::Error) -> Self {
        Self::Request(error.into())
    }
}

impl IntoResponse for QueryError {
    fn into_response(self) -> Response {
        let (status, kind, message) = match self {
            Self::Request(failure) => return failure.response(Api::Query),
            Self::Promql(promql::Error::Invalid(message)) => (StatusCode::BAD_REQUEST, "bad_data", message),
            Self::Promql(error @ (promql::Error::Execution(_) | promql::Error::OutOfMemory(_))) => {
                (StatusCode::UNPROCESSABLE_ENTITY, "execution", error.to_string())
            }
            Self::Promql(error) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable", error.to_string()),
            Self::Timeout(limit) => {
                let message = format!("the query timed out after {limit:?}: select less data, or raise the parameter `timeout`");
                (StatusCode::SERVICE_UNAVAILABLE, "timeout", message)
            }
        };
        (status, Json(json!({"status": "error", "errorType": kind, "error": truncate_middle(&message, MAX_MESSAGE_BYTES)}))).into_response()
    }
}

pub fn success(data: Value) -> Response {
    Json(json!({"status": "success", "data": data})).into_response()
}

/// The document counts against the memory pool until it has been sent.
pub fn document(document: Document) -> Response {
    ([(CONTENT_TYPE, "application/json")], Bytes::from_owner(document)).into_response()
}
