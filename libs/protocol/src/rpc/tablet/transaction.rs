//! Messages of SQL transactions.

use super::Target;
use crate::rpc::Frame;
use bytes::Bytes;
use common::transaction::{Reply, Request};
use common::{Result, envelope};
use std::time::Duration;

const MAGIC: envelope::Magic = *b"STTX";
const FORMAT: u16 = 1;

/// A [`Request`] to one tablet.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TransactRequest {
    /// The tablet.
    #[prost(message, optional, tag = "1")]
    pub target: Option<Target>,
    /// The request in its envelope.
    #[prost(bytes = "bytes", tag = "2")]
    pub record: Bytes,
}

impl TransactRequest {
    /// Encodes a request.
    ///
    /// # Errors
    /// Those of [`envelope::encode`].
    pub fn new(target: Target, request: &Request) -> Result<Self> {
        Ok(Self { target: Some(target), record: envelope::encode(MAGIC, FORMAT, request)?.into() })
    }

    /// The inverse of [`Self::new`].
    ///
    /// # Errors
    /// Those of [`envelope::decode`].
    pub fn into_request(self) -> Result<Request> {
        envelope::decode(MAGIC, FORMAT, &self.record)
    }
}

/// Encodes a reply.
///
/// # Errors
/// Those of [`envelope::encode`].
pub fn encode_reply(reply: &Reply) -> Result<Frame> {
    Ok(Frame { record: envelope::encode(MAGIC, FORMAT, reply)?.into() })
}

/// The inverse of [`encode_reply`].
///
/// # Errors
/// Those of [`envelope::decode`].
pub fn decode_reply(frame: &Frame) -> Result<Reply> {
    envelope::decode(MAGIC, FORMAT, &frame.record)
}

/// A two-phase commit that a tablet has applied, or is applying.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RecentCommit {
    /// Its transaction.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Its last seq in the tablet.
    #[prost(uint64, tag = "2")]
    pub seq: u64,
    /// The µs since it got that seq.
    #[prost(uint64, tag = "3")]
    pub age_us: u64,
}

/// The last two-phase commits of a tablet.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecentCommits {
    /// Oldest first.
    #[prost(message, repeated, tag = "1")]
    pub list: Vec<RecentCommit>,
    /// The list has all commits of this many past µs.
    #[prost(uint64, tag = "2")]
    pub complete_us: u64,
}

impl RecentCommits {
    /// For how long the tablet has certainly had none.
    #[must_use]
    pub fn quiet(&self) -> Duration {
        Duration::from_micros(self.list.last().map_or(self.complete_us, |commit| commit.age_us))
    }
}
