//! One poll of many tablets of a server.

use super::{RecentCommits, Target};

/// Asks for the newest versions of some tablets.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PollRequest {
    /// The tablets.
    #[prost(message, repeated, tag = "1")]
    pub targets: Vec<Target>,
    /// See [`super::StatusRequest::commits_within_us`].
    #[prost(uint64, tag = "2")]
    pub commits_within_us: u64,
    /// See [`super::StatusRequest::pause_commits_us`].
    #[prost(uint64, tag = "3")]
    pub pause_commits_us: u64,
}

/// It leaves out the tablets that cannot answer at once. A status request waits for those, or gets their error.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PollResponse {
    /// In the order of the request.
    #[prost(message, repeated, tag = "1")]
    pub tablets: Vec<PolledTablet>,
}

/// The newest version of one tablet.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PolledTablet {
    /// Its id.
    #[prost(uint64, tag = "1")]
    pub tablet: u64,
    /// The newest readable seq.
    #[prost(uint64, tag = "2")]
    pub visible_seq: u64,
    /// Its last two-phase commits.
    #[prost(message, optional, tag = "3")]
    pub commits: Option<RecentCommits>,
}
