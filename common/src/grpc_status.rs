//! Conversion between [`Error`] and gRPC [`Status`].
//!
//! The status details carry the whole error as JSON. Kinds that share a gRPC code therefore stay distinct between Stele processes.
//! A status without such details is mapped by its code.
//!
//! [`not_executed`] and [`was_not_executed`] mark and detect calls that are safe to retry even if they are not idempotent.

use crate::{Error, ErrorKind};
use std::error::Error as _;
use tonic::metadata::MetadataValue;
use tonic::{Code, ConnectError, Status};

/// Marks the failure of a call that no server has executed.
const NOT_EXECUTED: &str = "stele-not-executed";
/// A status travels in HTTP/2 headers, of which a peer accepts 16 KiB. Percent-encoding can triple the message.
const MAX_MESSAGE_BYTES: usize = 2000;
/// Base64 adds a third to the details.
const MAX_DETAILS_BYTES: usize = 6000;

/// The status of a call that failed before it was executed, so that even a non-idempotent call may be retried.
#[must_use]
pub fn not_executed(error: Error) -> Status {
    let mut status = Status::from(error);
    status.metadata_mut().insert(NOT_EXECUTED, MetadataValue::from_static("1"));
    status
}

/// Whether a call is known not to have been executed: connecting failed, or the server returned [`not_executed`].
#[must_use]
pub fn was_not_executed(status: &Status) -> bool {
    let mut causes = std::iter::successors(status.source(), |&cause| cause.source());
    status.metadata().contains_key(NOT_EXECUTED) || causes.any(|cause| cause.is::<ConnectError>())
}

impl From<Error> for Status {
    fn from(mut e: Error) -> Self {
        let mut details = serde_json::to_vec(&e).unwrap_or_default();
        while details.len() > MAX_DETAILS_BYTES {
            e.message = shortened(&e.message, (e.message.len() * 3 / 4).min(MAX_DETAILS_BYTES));
            details = serde_json::to_vec(&e).unwrap_or_default();
        }
        Status::with_details(Code::from(e.kind.row().grpc), shortened(&e.message, MAX_MESSAGE_BYTES), details.into())
    }
}

/// Cuts out the middle of a text of more than `bytes`. The end of a message often says what to do.
fn shortened(text: &str, bytes: usize) -> String {
    if text.len() <= bytes {
        return text.to_owned();
    }
    format!("{}…{}", &text[..text.floor_char_boundary(bytes / 2)], &text[text.ceil_char_boundary(text.len() - bytes / 2)..])
}

impl From<Status> for Error {
    fn from(s: Status) -> Self {
        if let Ok(e) = serde_json::from_slice(s.details()) {
            return e;
        }
        let kind = match s.code() {
            Code::InvalidArgument => ErrorKind::InvalidArgument,
            Code::NotFound => ErrorKind::NotFound,
            Code::AlreadyExists => ErrorKind::AlreadyExists,
            Code::ResourceExhausted => ErrorKind::ResourceExhausted,
            Code::DeadlineExceeded | Code::Cancelled => ErrorKind::DeadlineExceeded,
            Code::Unimplemented => ErrorKind::Unimplemented,
            Code::DataLoss => ErrorKind::Corrupt,
            Code::Internal => ErrorKind::Internal,
            _ => ErrorKind::Unavailable,
        };
        Error::new(kind, s.message())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_long_error_fits_into_headers_and_keeps_its_kind_and_ends() {
        for filler in ["a", "é", "\u{1}"] {
            let status = Status::from(Error::not_found(format!("table '{}' does not exist", filler.repeat(30_000))));
            assert!(status.message().len() * 3 + status.details().len() * 4 / 3 < 15_000);
            let e = Error::from(status);
            assert!(e.kind == ErrorKind::NotFound && e.message.starts_with("table '") && e.message.ends_with("' does not exist"), "{e}");
        }
    }

    #[test]
    fn an_error_crosses_the_wire_whole() {
        for e in [Error::exhausted("slow down", Duration::from_millis(250)), Error::not_mine("tablet 7"), Error::changes_lost("x")] {
            assert_eq!(Error::from(Status::from(e.clone())), e);
        }
    }
}
