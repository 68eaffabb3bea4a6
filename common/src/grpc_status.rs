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
    fn from(e: Error) -> Self {
        let details = serde_json::to_vec(&e).unwrap_or_default();
        Status::with_details(Code::from(e.kind.row().grpc), e.message, details.into())
    }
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
    fn an_error_crosses_the_wire_whole() {
        for e in [Error::exhausted("slow down", Duration::from_millis(250)), Error::not_mine("tablet 7"), Error::changes_lost("x")] {
            assert_eq!(Error::from(Status::from(e.clone())), e);
        }
    }
}
