//! Messages that stage a run's delta at a tablet, apply it once it is published, or drop it if the run is aborted.

use super::{RunVersion, Target};
use bytes::Bytes;

/// Stages a run's difference at one tablet of a derived table. May be called several times for one run; `part` makes
/// a repetition harmless.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StageRequest {
    /// Which tablet.
    #[prost(message, optional, tag = "1")]
    pub target: Option<Target>,
    /// [`common::ids::RunId`].
    #[prost(uint64, tag = "2")]
    pub run: u64,
    /// Tells this run's stage calls apart.
    #[prost(uint32, tag = "3")]
    pub part: u32,
    /// What the run writes and deletes: [packed](common::edit::RowEdit::pack), in key order.
    #[prost(bytes = "bytes", tag = "4")]
    pub edits: Bytes,
    /// The environment of the definition that the run computes; `""` is production. Only tables that it owns take the run's rows.
    #[prost(string, tag = "5")]
    pub environment: String,
}

/// Tells a tablet that runs were published, in version order.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ApplyRequest {
    /// Which tablet.
    #[prost(message, optional, tag = "1")]
    pub target: Option<Target>,
    /// Oldest first.
    #[prost(message, repeated, tag = "2")]
    pub runs: Vec<RunVersion>,
}
