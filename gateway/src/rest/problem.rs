//! Error responses: converts errors to problem documents (RFC 9457), with bounded detail text and `Retry-After`.

use crate::admission::{is_upload_timeout, truncate_middle};
use axum::body::{Body, to_bytes};
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use common::{Error, ErrorKind, Reason};
use serde::Serialize;
use std::time::Duration;
use utoipa::ToSchema;

/// Media type of [`Problem`].
pub const PROBLEM: &str = "application/problem+json";
/// The maximum size of a plain error body that is copied into a problem document.
const MAX_PLAIN_ERROR_BYTES: usize = 4096;
/// Bytes of a problem's detail. It may list every error of a project, one a line.
const MAX_DETAIL_BYTES: usize = 32 << 10;
/// The maximum size of one line of a problem's detail.
const MAX_DETAIL_LINE_BYTES: usize = 2000;
/// Bytes of the error of one row. A response may hold thousands.
pub const MAX_ROW_DETAIL_BYTES: usize = 600;

/// An error response: a problem document as defined by RFC 9457.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Problem {
    /// Always `about:blank`. Use `kind` to distinguish errors.
    #[serde(rename = "type")]
    pub about: &'static str,
    /// A short description of the error kind.
    pub title: String,
    /// The HTTP status code.
    pub status: u16,
    /// A message that says what failed, with which value, and what to do.
    pub detail: String,
    /// The machine-readable error kind. It determines how a client should react.
    #[schema(value_type = String, example = "invalid_argument")]
    pub kind: ErrorKind,
    /// The cause, if it is more specific than the kind. For SQL it is PostgreSQL's condition name. The list of reasons can grow.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "division_by_zero")]
    pub reason: Option<Reason>,
    /// The number of seconds to wait before retrying the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<f64>,
}

/// An error that is sent as an HTTP problem document.
#[derive(Clone, Debug)]
pub struct ApiError(pub Error);

impl From<Error> for ApiError {
    fn from(e: Error) -> Self {
        Self(e)
    }
}

impl Problem {
    /// The problem document of an error.
    #[must_use]
    pub fn of(e: &Error) -> Self {
        let row = e.kind.row();
        let (title, status) = if is_upload_timeout(e) { ("request timeout", 408) } else { (row.title, row.http) };
        Self {
            about: "about:blank",
            title: title.to_owned(),
            status,
            detail: bounded(&e.message),
            kind: e.kind,
            reason: e.reason,
            retry_after: retry_after(e).map(|d| d.as_secs_f64()),
        }
    }
}

/// A message within [`MAX_DETAIL_BYTES`] and [`MAX_DETAIL_LINE_BYTES`].
fn bounded(message: &str) -> String {
    let (mut detail, mut lines) = (String::new(), message.split_inclusive('\n'));
    while detail.len() < MAX_DETAIL_BYTES
        && let Some(line) = lines.next()
    {
        detail.push_str(&truncate_middle(line, MAX_DETAIL_LINE_BYTES));
    }
    match lines.count() {
        0 => detail,
        more => format!("{detail}… ({more} more lines)"),
    }
}

/// Rejects a request with a 4xx status that has no [`ErrorKind`] of its own.
pub fn reject(status: StatusCode, detail: &str) -> Response {
    let title = status.canonical_reason().unwrap_or("error").to_lowercase();
    response(&Problem { title, status: status.as_u16(), ..Problem::of(&Error::invalid(detail)) })
}

/// How long to wait before the same request is sent again, where that may help.
fn retry_after(e: &Error) -> Option<Duration> {
    e.retry_after.or((e.is_retryable() || e.kind == ErrorKind::Unavailable).then_some(Duration::from_secs(1)))
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        response(&Problem::of(&self.0))
    }
}

fn response(problem: &Problem) -> Response {
    let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    if status.is_server_error() {
        tracing::warn!(kind = ?problem.kind, detail = %problem.detail, "request failed");
    }
    let body = serde_json::to_vec(problem).unwrap_or_default();
    let mut response = (status, [(CONTENT_TYPE, PROBLEM)], body).into_response();
    if let Some(wait) = problem.retry_after {
        // The header counts whole seconds.
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(wait.ceil().max(1.0) as u64));
    }
    response
}

/// Makes a problem document of every error answer that is none yet: unknown paths, wrong methods, refused bodies.
pub async fn normalise(answer: Response) -> Response {
    let status = answer.status();
    let is_problem = answer.headers().get(CONTENT_TYPE).is_some_and(|t| t.as_bytes().starts_with(PROBLEM.as_bytes()));
    if is_problem || !(status.is_client_error() || status.is_server_error()) {
        return answer;
    }
    let (parts, body) = answer.into_parts();
    let text = to_bytes(body, MAX_PLAIN_ERROR_BYTES).await.unwrap_or_default();
    let text = String::from_utf8_lossy(&text).trim().to_owned();
    let kind = match status {
        StatusCode::NOT_FOUND => ErrorKind::NotFound,
        s if s.is_server_error() => ErrorKind::Internal,
        _ => ErrorKind::InvalidArgument,
    };
    let title = status.canonical_reason().unwrap_or("error").to_lowercase();
    let detail = match status {
        _ if !text.is_empty() => text,
        StatusCode::NOT_FOUND => "there is nothing at this path: see /docs".into(),
        StatusCode::METHOD_NOT_ALLOWED => "this path does not take this method: see /docs".into(),
        _ => title.clone(),
    };
    let mut out =
        response(&Problem { about: "about:blank", title, status: status.as_u16(), detail, kind, reason: None, retry_after: None });
    // What a method is refused with says which are allowed.
    let allow = parts.headers.get(axum::http::header::ALLOW).cloned();
    out.headers_mut().extend(allow.map(|a| (axum::http::header::ALLOW, a)));
    out
}

/// The error of one row in a batch.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct RowProblem {
    /// The machine-readable error kind, as in a problem document.
    #[schema(value_type = String, example = "invalid_argument")]
    pub kind: ErrorKind,
    /// A message that says what failed, with which value, and what to do.
    pub detail: String,
}

impl From<Error> for RowProblem {
    fn from(e: Error) -> Self {
        Self { kind: e.kind, detail: truncate_middle(&e.message, MAX_ROW_DETAIL_BYTES) }
    }
}

/// An empty answer of a status.
pub fn no_content() -> Response {
    (StatusCode::NO_CONTENT, Body::empty()).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn body(response: Response) -> serde_json::Value {
        serde_json::from_slice(&to_bytes(response.into_body(), 1 << 16).await.unwrap()).unwrap()
    }

    #[tokio::test]
    async fn an_error_becomes_a_problem_document() {
        let response = ApiError(Error::exhausted("slow down", Duration::from_millis(250))).into_response();
        assert_eq!((response.status(), &response.headers()[RETRY_AFTER]), (StatusCode::TOO_MANY_REQUESTS, &HeaderValue::from(1)));
        assert_eq!(response.headers()[CONTENT_TYPE], PROBLEM);
        let body = body(response).await;
        assert_eq!(body["kind"], "resource_exhausted");
        assert_eq!((&body["detail"], &body["retry_after"], &body["status"]), (&"slow down".into(), &0.25.into(), &429.into()));
        let response = ApiError(Error::not_found("x")).into_response();
        assert!(response.headers().get(RETRY_AFTER).is_none());
    }

    #[tokio::test]
    async fn foreign_errors_become_problem_documents() {
        let foreign = normalise((StatusCode::PAYLOAD_TOO_LARGE, "length limit exceeded").into_response()).await;
        assert_eq!(foreign.status(), StatusCode::PAYLOAD_TOO_LARGE);
        let body = body(foreign).await;
        assert_eq!((&body["detail"], &body["kind"]), (&"length limit exceeded".into(), &"invalid_argument".into()));
        let fine = normalise((StatusCode::OK, "text").into_response()).await;
        assert!(fine.headers()[CONTENT_TYPE].to_str().unwrap().starts_with("text/plain"));
    }
}
