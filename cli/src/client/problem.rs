//! Converts an HTTP error response, usually a problem document, to an error with its status and `Retry-After`.

use common::Reason;
use reqwest::{Response, StatusCode};
use serde::Deserialize;
use std::fmt;
use std::time::Duration;

/// The part of a problem document that the CLI uses.
#[derive(Debug, Deserialize)]
struct Problem {
    #[serde(default)]
    title: Option<String>,
    #[serde(default)]
    detail: Option<String>,
    /// The message of the Prometheus query API.
    #[serde(default)]
    error: Option<String>,
    #[serde(default)]
    reason: Option<String>,
}

/// An error response from the gateway.
#[derive(Debug)]
pub struct ErrorResponse {
    /// The HTTP status.
    pub status: StatusCode,
    /// Its sentence.
    pub message: String,
    /// The cause, if the gateway names one.
    pub reason: Option<Reason>,
    /// From `Retry-After`.
    pub retry_after: Option<Duration>,
}

impl fmt::Display for ErrorResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ErrorResponse {}

/// Reads an answer that is not a success.
pub async fn refusal(response: Response) -> ErrorResponse {
    let (status, url) = (response.status(), response.url().clone());
    let seconds = response.headers().get(reqwest::header::RETRY_AFTER).and_then(|v| v.to_str().ok()?.parse().ok());
    let location = response.headers().get(reqwest::header::LOCATION).and_then(|v| v.to_str().ok());
    if let Some(location) = location.filter(|_| status.is_redirection()) {
        let message = format!("{url} redirects to {location} ({status}): give the gateway's final address with --url");
        return ErrorResponse { status, message, reason: None, retry_after: None };
    }
    let body = response.text().await.unwrap_or_default();
    let message =
        message(&body).unwrap_or_else(|| format!("{url} answered {status}: {}", body.trim().chars().take(500).collect::<String>()));
    let reason = serde_json::from_str::<Problem>(&body).ok().and_then(|problem| Reason::named(&problem.reason?));
    ErrorResponse { status, message, reason, retry_after: seconds.and_then(|s| Duration::try_from_secs_f64(s).ok()) }
}

pub(super) fn message(body: &str) -> Option<String> {
    let problem: Problem = serde_json::from_str(body).ok()?;
    problem.detail.or(problem.title).or(problem.error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_detail_is_the_message() {
        assert_eq!(message(r#"{"title": "not found", "detail": "no table 'a.b'", "status": 404}"#).unwrap(), "no table 'a.b'");
        assert_eq!(message(r#"{"title": "not found"}"#).unwrap(), "not found");
        assert_eq!(message("<html>"), None);
    }
}
