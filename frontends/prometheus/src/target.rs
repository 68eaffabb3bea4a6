//! Table selection: the path prefix, else the parameter `table`, else the default table.

use crate::request::parameter;
use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use gateway::timeseries::Api;
use std::borrow::Cow;

/// The table of requests that name none. The first write creates it.
pub const DEFAULT_TABLE: &str = "metrics.samples";

/// The table that a request addresses. It may not exist, and the caller may have no right on it.
#[derive(Clone, Debug)]
pub struct Target {
    pub name: String,
    /// Whether the request has named the table.
    pub is_explicit: bool,
}

impl Target {
    pub fn is_default(&self) -> bool {
        self.name == DEFAULT_TABLE
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Target {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Response> {
        let path = RawPathParams::from_request_parts(parts, state).await;
        let path = path.map_err(|e| Api::Query.rejection(StatusCode::BAD_REQUEST, &e.body_text()))?;
        let in_path = path.iter().find(|(name, _)| *name == "table").map(|(_, table)| Cow::Borrowed(table));
        let named = in_path.or_else(|| parameter(&parts.uri, "table"));
        Ok(Self { is_explicit: named.is_some(), name: named.as_deref().unwrap_or(DEFAULT_TABLE).to_owned() })
    }
}
