//! Batched point lookups, like RocksDB's `MultiGet`: reads many keys from the SSTables in which they lie close together.
//!
//! A point lookup pays for the index, the block and the tombstones of each SSTable again with every key. One merge visits each of them once.

use super::merge::{Merge, Sources};
use crate::raw::{RawRow, Scan};
use crate::sstable::Reader;
use common::Result;
use common::key::KeyRange;
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;

/// Fewer keys are all looked up.
const MIN_KEYS: usize = 256;
/// With more rows for each key, the excerpts of point lookups cost less than whole blocks.
const MAX_ROWS_PER_KEY: u64 = 256;

/// The merge of some SSTables of a read.
pub(crate) struct Sweep<R> {
    merge: Merge<R>,
    /// The row of a later key.
    ahead: Option<RawRow>,
    /// The SSTables that are left to point lookups.
    pub(crate) others: Vec<R>,
}

impl<R: Deref<Target = Reader> + Clone + Debug> Sweep<R> {
    /// `keys` are single and ascending. `None` if all SSTables are left to point lookups.
    pub(crate) fn new(sstables: &[R], keys: &[KeyRange], scan: &Scan, reverse: bool) -> Option<Self> {
        if keys.len() < MIN_KEYS {
            return None;
        }
        // A merge gives no range tombstone for a row that only other sources hold.
        let is_swept = |table: &R| table.entry().rows <= keys.len() as u64 * MAX_ROWS_PER_KEY && !table.has_range_deletes();
        let (sstables, others): (Vec<R>, Vec<R>) = sstables.iter().cloned().partition(is_swept);
        (!sstables.is_empty()).then(|| {
            let scan = Arc::new(Scan { reverse, ..scan.of_ranges(keys.to_vec()) });
            Self { merge: Merge::new(&Sources { memtables: Vec::new(), sstables }, &scan), ahead: None, others }
        })
    }

    /// What its SSTables hold of a row. Each key must be asked for once, in the order of the read.
    pub(crate) async fn row(&mut self, key: &[u8]) -> Result<RawRow> {
        if self.ahead.is_none() {
            self.ahead = self.merge.next().await?;
        }
        Ok(self.ahead.take_if(|row| row.key == key).unwrap_or_default())
    }
}
