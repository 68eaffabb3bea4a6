//! Read replica messages: the long poll with which a replica follows its tablet's owner.

use super::{ReadAt, Target};
use bytes::Bytes;

/// The metadata of a `Read` response from a replica, with its staleness in milliseconds.
pub const STALENESS_KEY: &str = "stele-staleness-ms";

/// Asks for the next update. The owner answers at its next commit, or after a short time.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FollowRequest {
    /// The tablet.
    #[prost(message, optional, tag = "1")]
    pub target: Option<Target>,
    /// The id of the replica's server.
    #[prost(uint64, tag = "2")]
    pub server: u64,
    /// The storage engine's cursor.
    #[prost(bytes = "bytes", tag = "3")]
    pub cursor: Bytes,
    /// Asks for a tail instead, at once. The master leader sends it as server 0, without a cursor.
    #[prost(message, optional, tag = "4")]
    pub tail: Option<TailRequest>,
}

/// What continuous backup needs of a tablet.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TailRequest {
    /// The archive has the writes up to this seq.
    #[prost(uint64, tag = "1")]
    pub after: u64,
    /// The version that the tail must include.
    #[prost(message, optional, tag = "2")]
    pub at: Option<ReadAt>,
}

/// One update.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FollowResponse {
    /// The storage engine's update.
    #[prost(bytes = "bytes", tag = "1")]
    pub update: Bytes,
    /// Microseconds from the arrival of the request until the update was cut.
    #[prost(uint64, tag = "2")]
    pub waited_us: u64,
}
