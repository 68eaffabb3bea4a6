//! Write-ahead log (WAL) with group commit. Each server has one, shared by its tablets.
//!
//! A WAL is a gapless sequence of numbered segments: the files of a [`DiskLog`] or the objects of an [`ObjectLog`]. Appends become durable
//! in order. Segments are deleted oldest first, and only when no tablet's *manifest* needs them. The newest is never deleted.
//! Each segment ends with an index by tablet, so that recovery reads only the records of its own tablets.
//!
//! - `disk`, `group`: the WAL on a local disk, and its framing.
//! - `segment_file`, `commit_delay`: its preallocated file, and the wait for larger groups.
//! - `commit_marker`: tells damage at its end from a torn write.
//! - `object`, `object_format`: the WAL in the object store, and its format.
//! - `replicated`: the same, with the newest appends on the disks of three servers.
//! - `batch`: the appends of one group commit.
//! - `index`: the index of a segment.
//! - `live`, `segments`: the segments of the active WAL, and the listing of stored WALs.
//! - `reader`, `scan`: read records back, with and without an index.
//! - `replay_cache`: the objects that the tablets of one failover share.
//! - `saved_requests`: carries the request ids of a WAL on disk to another server.
//! - `inspect`: verifies and describes one segment.

mod batch;
mod commit_delay;
mod commit_marker;
mod disk;
mod group;
mod index;
mod inspect;
mod live;
mod object;
mod object_format;
mod reader;
mod replay_cache;
pub mod replicated;
pub(crate) mod saved_requests;
mod scan;
mod segment_file;
mod segments;

pub(crate) use batch::EncodedRecords;
pub(crate) use commit_marker::LastCommit;
pub(crate) use disk::{DiskLog, DiskLogConfig};
#[cfg(test)]
pub(crate) use index::Index;
pub(crate) use index::Part;
pub use inspect::{LogGroup, LogSegment, LogSegmentKind};
pub(crate) use object::{ObjectLog, remove_objects};
pub use object::{ObjectLogSettings, fence_log};
pub(crate) use reader::{LogReader, RecordStream};
pub(crate) use replay_cache::ReplayCache;
pub(crate) use segments::{incarnations, log_exists, remove_log};

use crate::format::LogName;
use common::Result;
use std::fmt;
use tokio::sync::oneshot;

/// Resolves to the segment that holds the records, once they are durable. A replicated WAL may name an earlier one.
pub(crate) type Durable = oneshot::Receiver<Result<u64>>;

/// A log that tablets append to.
#[async_trait::async_trait]
pub(crate) trait Log: Send + Sync + fmt::Debug {
    /// Its name.
    fn name(&self) -> LogName;
    /// Whether it takes appends now; to be asked before anything is numbered.
    ///
    /// # Errors
    /// `ResourceExhausted`, with a time to wait, while it is slow; `Fenced`, `Unavailable` once it has ended.
    fn ready(&self) -> Result<()> {
        Ok(())
    }
    /// Whether its storage is overdue or has failed.
    fn is_stalled(&self) -> bool {
        self.ready().is_err()
    }
    /// Appends encoded records together. Whatever was appended before is durable no later. After a failure
    /// everything fails: what the log holds is then unknown, and only recovery can tell.
    fn append(&self, records: EncodedRecords) -> Durable;
    /// Waits until all earlier appends are in segments. Only a replicated WAL acknowledges them before that.
    ///
    /// # Errors
    /// `Fenced`, `Unavailable` once it has ended.
    async fn offload(&self) -> Result<()> {
        Ok(())
    }
    /// Makes the next group commit begin a new segment. A WAL in the object store always does.
    fn roll(&self) {}
    /// The segment that an append beginning now goes to, or a lower one; never above what a fence may be put at.
    fn newest(&self) -> u64;
    /// The first segment to keep so that those kept are at most `segments` and hold at most `bytes`; the newest stays.
    fn keep_from(&self, bytes: u64, segments: usize) -> u64;
    /// Bytes of the segments that have not been trimmed.
    fn bytes(&self) -> u64;
    /// Reads back the segments from `from` on, as far as they are durable and [offloaded](Self::offload) now.
    fn reader(&self, from: u64) -> LogReader;
    /// Deletes segments below `needed`, upward, except the newest and those younger than request ids are remembered.
    ///
    /// # Errors
    /// `Unavailable`; what is left is deleted by a later call.
    async fn trim(&self, needed: u64) -> Result<()>;
    /// Makes everything durable and ends the log; later appends fail.
    ///
    /// # Errors
    /// `Unavailable` if the disk fails, `Fenced`.
    async fn close(&self) -> Result<()>;
}

/// A whole segment with one group of records and its end.
#[cfg(test)]
pub(crate) fn segment_for_tests(log: LogName, number: u64, records: EncodedRecords) -> Vec<u8> {
    let mut out = group::segment_header(log, number).expect("a header encodes");
    let (mut index, mut body, at) = (Index::default(), Vec::new(), out.len() + group::HEADER_BYTES);
    let mut batch = batch::Batch::default();
    batch.push(records, oneshot::channel().0);
    let count = batch.records();
    batch.write(at as u64, &mut body, &mut index);
    out.extend_from_slice(&group::GroupHeader::of(1, count, &body).expect("a small group").encode());
    out.extend_from_slice(&body);
    let end = group::segment_end(log, number, &index, 2, out.len() as u64).expect("a small index");
    out.extend_from_slice(&end);
    out
}
