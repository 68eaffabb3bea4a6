//! Change attribution: middleware that reads the author headers, so that `system.changes` records who changed what and why.

use super::problem::ApiError;
use crate::gate;
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use common::{Error, Result};
use protocol::catalog::Author;

/// The header that names the user. An authenticated principal overrides it.
pub const USER_HEADER: &str = "stele-user";
/// The header that gives the reason for a change.
pub const MESSAGE_HEADER: &str = "stele-message";
/// The header that gives the version of the applied files.
pub const COMMIT_HEADER: &str = "stele-commit";
/// The maximum size of each of these headers.
const MAX_HEADER_BYTES: usize = 2000;

/// Has what a request changes of tables and definitions noted in `system.changes` as its sender's.
pub async fn with_author(request: Request, next: Next) -> Response {
    match of(request.headers()) {
        Ok(author) => cluster_client::with_author(author, next.run(request)).await,
        Err(e) => ApiError(e).into_response(),
    }
}

/// The author of the current request, which has these headers.
pub fn of(headers: &HeaderMap) -> Result<Author> {
    Ok(Author {
        who: gate::principal().map_or_else(|| header_text(headers, USER_HEADER), |principal| Ok(principal.name.clone()))?,
        why: header_text(headers, MESSAGE_HEADER)?,
        commit: header_text(headers, COMMIT_HEADER)?,
    })
}

/// Reads a header as UTF-8, which clients send in practice. A missing header is empty.
fn header_text(headers: &HeaderMap, name: &str) -> Result<String> {
    let Some(value) = headers.get(name) else { return Ok(String::new()) };
    match std::str::from_utf8(value.as_bytes()) {
        Ok(text) if text.len() <= MAX_HEADER_BYTES => Ok(text.to_owned()),
        _ => Err(Error::invalid(format!("header {name}: write UTF-8, {MAX_HEADER_BYTES} bytes at most"))),
    }
}
