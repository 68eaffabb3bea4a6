//! Stele's storage engine: an ordered, versioned row store on object storage.
//!
//! Each tablet server runs one [`Engine`]. The engine owns one write-ahead log (WAL), one memory budget and one block cache, which its
//! [`Tablet`]s share. A tablet is a contiguous row range, stored as an LSM tree: memtables, SSTables and a manifest in the object store.
//!
//! A write is validated, assigned a seq (sequence number), appended to the WAL, made durable, inserted into the memtable, made visible
//! and acknowledged, in this order. No write is readable before it is durable. This crate has no RPC or consensus code.
//!
//! - `engine`: opens tablets, and runs WAL recovery, SSTable garbage collection and background maintenance.
//! - `tablet`: the read and write paths and the lifecycle of one tablet.
//! - `wal`, `memtable`, `sstable`, `manifest`: the components of the LSM tree.
//! - `read`: merging iterators and MVCC visibility.
//! - [`mod@arrow`]: scans that return Arrow record batches.
//! - `overlap`: the masks, patches and columnar memtable copies that let those scans read each source on its own.
//! - `series`: reads the memtables and SSTables of metrics tables.
//! - `compaction`: picks and runs compactions.
//! - `change_log`: mutations in commit order, for change streams.
//! - [`procedures`]: snapshots, clones, splits and merges.
//! - [`mod@format`]: object names and codecs of durable data.
//! - [`inspect`]: verifies and describes stored objects.

// The futures of a scan nest deeply, and the proof that they are `Send` follows all their levels.
#![recursion_limit = "256"]

pub mod arrow;
mod change_log;
mod codec;
mod compaction;
mod config;
mod engine;
mod event_time;
mod failpoints;
pub mod format;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
pub mod inspect;
mod manifest;
mod memtable;
mod metrics;
mod overlap;
mod pins;
pub mod procedures;
mod range_delete;
mod raw;
mod read;
mod series;
mod shared;
mod slice;
mod sstable;
mod store;
mod store_requests;
mod tablet;
mod wal;

pub use arrow::ScanSpec;
pub use config::{CompactionConfig, DiskCacheConfig, EngineConfig, LogConfig, ScrubConfig};
pub use engine::{Engine, EngineUsage, remove_dead_wals};
pub use failpoints::FAILPOINTS;
pub use metrics::MetricsSnapshot;
pub use series::{SeriesBatches, SeriesSpec};
pub use store_requests::Requests;
pub use tablet::replica::{ReadReplica, ReplicaCursor, ReplicaFeed, ReplicaUpdate, Tail, TailReplay};
pub use tablet::{
    AppliedCommit, ArrowBatches, ChangeBatches, ChangePage, KeySample, PackedBatches, RequestId, RowBatches, SamplesOutcome, Tablet,
    TabletHealth, TabletOpen, TabletStats, Undecided,
};
pub use wal::{ObjectLogSettings, fence_log, replicated};

#[cfg(test)]
mod tests;
