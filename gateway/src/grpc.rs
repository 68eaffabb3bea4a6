//! gRPC conventions that all services share: statuses and the `grpc-timeout` header.

use crate::admission::truncate_middle;
use axum::http::HeaderMap;
use common::{Error, Result};
use std::time::Duration;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

const HEADER: &str = "grpc-timeout";
/// Digits that the protocol allows.
const MAX_DIGITS: usize = 8;
/// The retry delay of a retryable error that has none of its own.
const DEFAULT_RETRY_DELAY: Duration = Duration::from_secs(1);
/// A message is sent in headers, which clients limit to 8 KiB.
const MAX_MESSAGE_BYTES: usize = 1024;

/// The status with the code of the error's kind.
#[must_use]
pub fn status(error: &Error) -> Status {
    Status::new(Code::from(error.kind.row().grpc), truncate_middle(&error.message, MAX_MESSAGE_BYTES))
}

/// The status of a call that the gate has refused. `None` if `template` is not a gRPC method.
pub(crate) fn refusal(template: &str, error: &Error) -> Option<Status> {
    let is_google = template.starts_with("/google.");
    // Google's clients do not retry `RESOURCE_EXHAUSTED`.
    if is_google && error.is_retryable() {
        let details = ErrorDetails::with_retry_info(error.retry_after.or(Some(DEFAULT_RETRY_DELAY)));
        return Some(Status::with_error_details(Code::Unavailable, status(error).message(), details));
    }
    (is_google || template.starts_with("/arrow.flight.")).then(|| status(error))
}

/// How long the caller waits for an answer, if it says so.
///
/// # Errors
/// `InvalidArgument` for a malformed header.
pub fn timeout(headers: &HeaderMap) -> Result<Option<Duration>> {
    let Some(value) = headers.get(HEADER) else { return Ok(None) };
    let wrong = || Error::invalid(format!("header {HEADER} is {value:?}: write up to {MAX_DIGITS} digits and one of H M S m u n"));
    let text = value.to_str().map_err(|_| wrong())?;
    let (digits, unit) = text.split_at_checked(text.len().saturating_sub(1)).ok_or_else(wrong)?;
    if !(1..=MAX_DIGITS).contains(&digits.len()) || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return Err(wrong());
    }
    let count: u64 = digits.parse().map_err(|_| wrong())?;
    Ok(Some(match unit {
        "H" => Duration::from_secs(count * 3600),
        "M" => Duration::from_secs(count * 60),
        "S" => Duration::from_secs(count),
        "m" => Duration::from_millis(count),
        "u" => Duration::from_micros(count),
        "n" => Duration::from_nanos(count),
        _ => return Err(wrong()),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Option<Duration>> {
        timeout(&HeaderMap::from_iter([(axum::http::HeaderName::from_static(HEADER), text.parse().unwrap())]))
    }

    #[test]
    fn times_are_read_in_all_units() {
        assert_eq!(timeout(&HeaderMap::new()).unwrap(), None);
        let times =
            [("2H", 7_200_000_000_000), ("3M", 180_000_000_000), ("5S", 5_000_000_000), ("7m", 7_000_000), ("11u", 11_000), ("13n", 13)];
        for (text, nanos) in times {
            assert_eq!(parsed(text).unwrap(), Some(Duration::from_nanos(nanos)), "{text}");
        }
        assert_eq!(parsed("99999999H").unwrap(), Some(Duration::from_secs(99_999_999 * 3600)));
        for wrong in ["", "S", "5", "5s", "-5S", "123456789S", "1.5S"] {
            assert!(parsed(wrong).unwrap_err().message.contains("grpc-timeout"), "{wrong}");
        }
    }
}
