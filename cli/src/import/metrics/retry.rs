//! Retries of the requests of an import, all of which are safe to repeat.

use crate::client::ErrorResponse;
use anyhow::{Error, Result};
use common::backoff::Backoff;
use reqwest::StatusCode;
use std::time::Duration;

/// Long enough for a restart of either side.
const RETRY_TIMEOUT: Duration = Duration::from_secs(300);
const MIN_DELAY: Duration = Duration::from_secs(1);

/// The status of a request that was answered.
pub(super) fn status(error: &Error) -> Option<StatusCode> {
    error.downcast_ref::<ErrorResponse>().map(|response| response.status)
}

/// Repeats a request while the server is unreachable or overloaded.
pub(super) async fn retried<T, F: Future<Output = Result<T>>>(request: impl Fn() -> F) -> Result<T> {
    let mut backoff = None;
    loop {
        let error = match request().await {
            Err(error) if status(&error).is_none_or(|status| matches!(status.as_u16(), 429 | 502..=504)) => error,
            outcome => return outcome,
        };
        if backoff.is_none() {
            warn(&format!("{error:#}; retrying for up to {} s", RETRY_TIMEOUT.as_secs()));
        }
        if !backoff.get_or_insert_with(|| Backoff::with_timeout(RETRY_TIMEOUT)).sleep(Some(MIN_DELAY)).await {
            return Err(error);
        }
    }
}

/// Prints a warning that may quote a server.
pub(super) fn warn(message: &str) {
    eprintln!("warning: {}", message.replace(char::is_control, " "));
}
