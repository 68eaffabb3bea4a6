//! Write durability: middleware that enforces the `stele-durability` header.

use super::problem::ApiError;
use crate::app::App;
use axum::RequestExt;
use axum::extract::{MatchedPath, Path, Request, State};
use axum::http::HeaderMap;
use axum::middleware::Next;
use axum::response::Response;
use cluster_client::Durability;
use common::{Error, Result};
use std::sync::Arc;

/// With `store`, a write is answered only once it is in the object store.
pub const DURABILITY_HEADER: &str = "stele-durability";
/// The routes of a table that write rows. SQL statements read the header themselves.
const WRITE_ROUTES: [&str; 5] = ["rows", "row/check", "row/modify", "ingest", "ingest/packed"];

/// The level that a request asks for.
pub fn requested(headers: &HeaderMap) -> Result<Durability> {
    let Some(given) = headers.get(DURABILITY_HEADER) else { return Ok(Durability::default()) };
    given.to_str().ok().and_then(Durability::parse).ok_or_else(|| Error::invalid(format!("header {DURABILITY_HEADER}: write wal or store")))
}

/// Holds the response to a row write back until its rows are as durable as it asks.
pub async fn enforce(State(app): State<Arc<App>>, mut request: Request, next: Next) -> Result<Response, ApiError> {
    if requested(request.headers())? == Durability::Wal || !writes_rows(&request) {
        return Ok(next.run(request).await);
    }
    let Path(name) = request.extract_parts::<Path<String>>().await.map_err(|e| Error::invalid(e.body_text()))?;
    let known = app.cluster.table(&name);
    let response = next.run(request).await;
    if response.status().is_success() {
        // The name may have passed to another table during the request.
        let mut tables = Vec::from_iter([known, app.cluster.table(&name)].into_iter().flatten().map(|table| table.id));
        tables.dedup();
        for table in tables {
            Box::pin(app.cluster.persist(table)).await?;
        }
    }
    Ok(response)
}

pub(super) fn writes_rows(request: &Request) -> bool {
    let route = request.extensions().get::<MatchedPath>().and_then(|path| path.as_str().strip_prefix("/v1/tables/{table}/"));
    !request.method().is_safe() && route.is_some_and(|route| WRITE_ROUTES.contains(&route))
}
