//! Reads: sources merged by key, then each row judged at a seq.

mod changes;
mod combine;
mod merge;
mod mvcc;
mod point;
mod range_tombstones;
mod stream;

pub(crate) use changes::{KeyTimes, changes};
pub(crate) use merge::{Merge, Source, Sources, sources_of};
pub(crate) use mvcc::{Deletes, Rules, View, rules};
pub(crate) use point::{Now, row_now, stored, with_memory};
pub(crate) use range_tombstones::Covers;
pub(crate) use stream::rows;

/// Rows of a batch at most.
pub(crate) const BATCH_ROWS: usize = 1024;
/// Bytes after which a batch is given out.
pub(crate) const BATCH_BYTES: usize = 1 << 20;
