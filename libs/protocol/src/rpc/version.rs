//! The RPC version, which keeps releases apart that cannot work together.
//!
//! - A client names its version in the `user-agent` header of every call.
//! - A server names its version in every response. It accepts its own version and the two adjacent ones, and rejects other calls
//!   without executing them.
//!
//! # Changing an RPC
//!
//! Each version must work with the previous one, as client and as server:
//!
//! 1. Add only what the previous version can ignore: a new protobuf tag, or a JSON field with a default. Never reuse a tag or a name.
//! 2. The sender of a new method, command or variant must cope with a peer that rejects it. A new Raft log entry must not be proposed
//!    while a master of the previous version is a member.
//! 3. Remove or redefine something in two releases. The first stops depending on it, and the second removes it.
//! 4. Raise [`RPC_VERSION`] by one in each release that changes an RPC.

use common::Error;
use common::grpc_status::not_executed;
use parking_lot::Mutex;
use std::time::{Duration, Instant};
use tonic::Status;
use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue, header};
use tonic::metadata::MetadataValue;

/// The RPC version of this release.
pub const RPC_VERSION: u32 = 3;
/// [`RPC_VERSION`] as a header value.
const RPC_VERSION_TEXT: &str = "3";
/// The version of a peer that names none.
const UNNAMED_VERSION: &str = "1";
/// The `user-agent` product token that precedes a client's version.
const PRODUCT: &str = "stele-rpc/";
/// The response header with the server's version.
const VERSION_HEADER: &str = "stele-rpc-version";
/// Marks the rejection of a call because of its version.
const REJECTED: &str = "stele-wrong-version";
/// Rejected calls are retried constantly, so a process logs at most one in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The `user-agent` token of this release's calls.
pub(super) fn user_agent() -> String {
    format!("{PRODUCT}{RPC_VERSION}")
}

/// Adds this release's version to the headers of a response.
pub(super) fn stamp(headers: &mut HeaderMap) {
    headers.insert(const { HeaderName::from_static(VERSION_HEADER) }, const { HeaderValue::from_static(RPC_VERSION_TEXT) });
}

/// The rejection of a call, if its version is not adjacent to this release's.
pub(super) fn reject(headers: &HeaderMap) -> Option<Status> {
    reject_as(RPC_VERSION, headers)
}

fn reject_as(own: u32, headers: &HeaderMap) -> Option<Status> {
    let agent = headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or_default();
    let caller = agent.split(' ').find_map(|token| token.strip_prefix(PRODUCT)).unwrap_or(UNNAMED_VERSION);
    if caller.parse::<u32>().is_ok_and(|caller| caller.abs_diff(own) <= 1) {
        return None;
    }
    // `NotMine` tells every client that the call may succeed elsewhere. The precision bounds what is echoed.
    let mut status = not_executed(Error::not_mine(format!(
        "the caller has RPC version {caller:.16} and the server has RPC version {own}, but only adjacent versions work together: \
         upgrade one release at a time, or stop the whole cluster to upgrade it"
    )));
    status.metadata_mut().insert(REJECTED, MetadataValue::from_static("1"));
    Some(status)
}

/// Whether a call was rejected because of its version.
#[must_use]
pub fn is_wrong_version(status: &Status) -> bool {
    status.metadata().contains_key(REJECTED)
}

/// Logs `status` if it is a rejection because of the version, at most once a minute. For code that has no caller to report it to.
pub fn log_rejection(status: &Status) {
    static LAST_LOGGED: Mutex<Option<Instant>> = Mutex::new(None);
    if !is_wrong_version(status) {
        return;
    }
    let mut last = LAST_LOGGED.lock();
    if last.is_none_or(|last| last.elapsed() >= LOG_INTERVAL) {
        *last = Some(Instant::now());
        drop(last);
        tracing::warn!(error = status.message(), "an RPC was rejected");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::grpc_status::was_not_executed;

    fn call(own: u32, agent: &str) -> Option<Status> {
        reject_as(own, &HeaderMap::from_iter([(header::USER_AGENT, HeaderValue::from_str(agent).unwrap())]))
    }

    #[test]
    fn only_adjacent_versions_are_accepted() {
        let accepted: Vec<u32> = (0..10).filter(|caller| call(5, &format!("a/1 stele-rpc/{caller} tonic/0.14")).is_none()).collect();
        assert_eq!(accepted, [4, 5, 6]);
        assert!(call(5, "stele-rpc/five").is_some());
        assert!(call(RPC_VERSION, &user_agent()).is_none());
        assert_eq!(RPC_VERSION_TEXT, RPC_VERSION.to_string());
    }

    #[test]
    fn a_caller_without_a_version_counts_as_version_1() {
        assert!(call(2, "tonic/0.14").is_none() && reject_as(2, &HeaderMap::new()).is_none());
        let status = call(3, "tonic/0.14").unwrap();
        assert!(is_wrong_version(&status) && was_not_executed(&status));
        for words in ["caller has RPC version 1 ", "server has RPC version 3,", "one release at a time"] {
            assert!(status.message().contains(words), "{status:?}");
        }
    }
}
