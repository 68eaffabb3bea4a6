//! Encoding of large responses on the blocking pool, so that request threads stay responsive.

use crate::rest::extract::JSON;
use crate::rest::problem::ApiError;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use common::Error;
use serde::Serialize;

/// Builds a document and encodes it as JSON, both on the blocking pool.
pub async fn json_off_thread<T: Serialize>(build: impl FnOnce() -> T + Send + 'static) -> Result<Response, ApiError> {
    let encoded = tokio::task::spawn_blocking(move || serde_json::to_vec(&build())).await;
    let body = encoded.map_err(|e| Error::internal(format!("building the response failed: {e}")))?;
    let body = body.map_err(|e| Error::internal(format!("encoding the response failed: {e}")))?;
    Ok(([(CONTENT_TYPE, JSON)], body).into_response())
}
