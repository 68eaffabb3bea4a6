//! Purge messages: the physical removal of deleted data, for erasures.

use super::Target;

/// Starts a purge, or polls the one that an identical request has started.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PurgeRequest {
    /// The tablet whose SSTables and manifests are rewritten. Without one, the server purges its WAL and its disk cache.
    #[prost(message, optional, tag = "1")]
    pub target: Option<Target>,
    /// The tablet keeps nothing that was deleted or replaced up to this seq.
    #[prost(uint64, tag = "2")]
    pub horizon: u64,
    /// Random. It identifies the purge across polls.
    #[prost(uint64, tag = "3")]
    pub id: u64,
    /// Rewrites nothing, and deletes the SSTables of the tablet that an earlier purge has made obsolete.
    #[prost(bool, tag = "4")]
    pub sweep: bool,
}

/// The state of a purge.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PurgeResponse {
    /// Whether it has ended.
    #[prost(bool, tag = "1")]
    pub done: bool,
    /// Files that it could not delete, as paths.
    #[prost(string, repeated, tag = "2")]
    pub remaining: Vec<String>,
    /// After the purge of a server: whether its bucket keeps the versions of deleted objects.
    #[prost(bool, tag = "3")]
    pub keeps_versions: bool,
}
