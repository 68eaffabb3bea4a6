use super::problem::Refused;

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use common::{Error, Result};
use protocol::catalog::Author;

/// Who sends a request.
pub const WHO: &str = "stele-user";
/// Why it changes something.
pub const WHY: &str = "stele-message";
/// The version of the files that it applies.
pub const COMMIT: &str = "stele-commit";
/// Bytes of each at most.
const LONGEST: usize = 2000;

/// Has what a request changes of tables and definitions noted in `system.changes` as its sender's.
pub async fn noted(request: Request, next: Next) -> Response {
    match author(&request) {
        Ok(author) => cluster_client::noted(author, next.run(request)).await,
        Err(e) => Refused(e).into_response(),
    }
}

fn author(request: &Request) -> Result<Author> {
    Ok(Author { who: said(request, WHO)?, why: said(request, WHY)?, commit: said(request, COMMIT)? })
}

/// A header as UTF-8, which is what clients send whatever they may.
fn said(request: &Request, name: &str) -> Result<String> {
    let Some(value) = request.headers().get(name) else { return Ok(String::new()) };
    match std::str::from_utf8(value.as_bytes()) {
        Ok(text) if text.len() <= LONGEST => Ok(text.to_owned()),
        _ => Err(Error::invalid(format!("header {name}: write UTF-8, {LONGEST} bytes at most"))),
    }
}
