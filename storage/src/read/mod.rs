//! Row read path: merges memtables and SSTables by key, then resolves each row's visible versions at a seq.
//!
//! - `merge`: the merging iterator.
//! - `mvcc`: visibility of versions.
//! - `range_tombstones`: finds the row-range deletes that cover a key.
//! - `combine`: combines the operands of aggregate cells, like a merge operator.
//! - `point`: point lookups.
//! - `sweep`: many point lookups as one merge.
//! - `segments`: splits a read by time slice, and prefetches from a remote store.
//! - `stream`: range scans as batches of rows.
//! - `changes`: the rows that changed between two seqs.

mod changes;
mod combine;
mod merge;
mod mvcc;
mod point;
mod range_tombstones;
mod segments;
mod stream;
mod sweep;

pub(crate) use changes::{KeyTimes, Segment as ChangeSegment, changes, segments as change_segments};
pub(crate) use merge::{Merge, RowPart, Source, Sources, clip, meets, sources_of};
pub(crate) use mvcc::{Deletes, Rules, View, newest_cells, rules};
pub(crate) use point::{NonBlockingRead, row_now, stored, with_memory};
pub(crate) use range_tombstones::FragmentedTombstones;
pub(crate) use segments::{Segment, segments};
pub(crate) use stream::{RowBatch, rows};
pub(crate) use sweep::Sweep;

/// Rows of a batch at most.
pub(crate) const BATCH_ROWS: usize = 1024;
/// Bytes after which a batch is given out.
pub(crate) const BATCH_BYTES: usize = 1 << 20;
