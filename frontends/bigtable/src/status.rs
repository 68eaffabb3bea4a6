//! Status conversion: errors become the codes and retry delays on which Google's clients act.

use crate::rpc::{RetryInfo, Status as RpcStatus};
use common::Error;
use gateway::frontend::truncate_middle;
use prost::Message;
use prost_types::{Any, Duration};
use std::time;
use tonic::{Code, Status};

/// The retry delay of a retryable error that has none of its own.
const DEFAULT_RETRY_DELAY: time::Duration = time::Duration::from_secs(1);
/// Bytes of an error message. A call sends it in headers, which clients limit to 8 KiB.
const MAX_MESSAGE_BYTES: usize = 1024;

/// The status of one entry. It has a retry delay if the entry was certainly not written.
pub fn of_row(e: &Error) -> RpcStatus {
    let wait = e.is_retryable().then(|| e.retry_after.unwrap_or(DEFAULT_RETRY_DELAY));
    // Google's clients retry a write only after `UNAVAILABLE` and `DEADLINE_EXCEEDED`.
    let code = if e.is_retryable() { Code::Unavailable as i32 } else { e.kind.row().grpc };
    RpcStatus { code, message: truncate_middle(&e.message, MAX_MESSAGE_BYTES), details: wait.map(retry_info).into_iter().collect() }
}

/// An error as the answer to a call, in the form that Google's clients read.
pub fn of_call(e: &Error) -> Status {
    let status = of_row(e);
    Status::with_details(Code::from(status.code), status.message.clone(), status.encode_to_vec().into())
}

fn retry_info(wait: time::Duration) -> Any {
    let delay = Duration { seconds: i64::try_from(wait.as_secs()).unwrap_or(i64::MAX), nanos: wait.subsec_nanos().cast_signed() };
    Any { type_url: "type.googleapis.com/google.rpc.RetryInfo".to_owned(), value: RetryInfo { retry_delay: Some(delay) }.encode_to_vec() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_not_carried_out_says_when_to_send_it_again() {
        let status = of_call(&Error::exhausted("slow down", time::Duration::from_millis(2500)));
        assert_eq!((status.code(), status.message()), (Code::Unavailable, "slow down"));
        let whole = RpcStatus::decode(status.details()).unwrap();
        assert_eq!((whole.code, whole.message.as_str(), whole.details.len()), (14, "slow down", 1));
        assert_eq!(whole.details[0].type_url, "type.googleapis.com/google.rpc.RetryInfo");
        let delay = RetryInfo::decode(whole.details[0].value.as_slice()).unwrap().retry_delay.unwrap();
        assert_eq!((delay.seconds, delay.nanos), (2, 500_000_000));

        assert_eq!(of_row(&Error::not_mine("moved")).details.len(), 1);
        assert_eq!(of_row(&Error::fenced("a newer owner")).code, Code::Unavailable as i32);
        assert!(of_row(&Error::unavailable("it is not known whether the row was written")).details.is_empty());
        assert!(of_row(&Error::not_found("x")).details.is_empty());
    }
}
