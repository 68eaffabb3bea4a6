//! Sample write messages, for metrics tables.

use super::Target;
use bytes::Bytes;

/// Writes samples to one tablet, atomically. It has no request id, because writing a sample again changes nothing.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WriteSamplesRequest {
    /// The tablet. All samples must be in its range.
    #[prost(message, optional, tag = "1")]
    pub target: Option<Target>,
    /// An encoded sample batch. An empty batch only asks for the number of active series.
    #[prost(bytes = "bytes", tag = "2")]
    pub batch: Bytes,
    /// The active series of the table's other tablets. They count towards the series limit.
    #[prost(uint64, tag = "3")]
    pub series_elsewhere: u64,
    /// A catalog version whose erasure ledger allows all samples. 0 always passes.
    #[prost(uint64, tag = "4")]
    pub checked_version: u64,
}

/// The samples that were refused, by their positions in the batch. All others are durable.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WriteSamplesResponse {
    /// Samples that are older than the retention.
    #[prost(uint32, repeated, tag = "1")]
    pub too_old: Vec<u32>,
    /// Samples of new series that exceed the series limit.
    #[prost(uint32, repeated, tag = "2")]
    pub over_limit: Vec<u32>,
    /// The tablet's active series after the write.
    #[prost(uint64, tag = "3")]
    pub active_series: u64,
}
