//! Block skipping: a masked source leaves out a block by its index entry if it cannot return any row.

use super::context::MergeContext;
use crate::arrow::bounds::may_pass;
use crate::arrow::required_columns::Binding;
use crate::overlap::{Rivals, SstableHandle};
use crate::sstable::{IndexEntry, Skip};
use std::sync::Arc;

/// `None` if no block of the SSTable can be skipped.
pub(super) fn block_skip<R: SstableHandle>(all: &MergeContext, binding: &Arc<Binding>, rivals: &Arc<Rivals<R>>) -> Option<Skip> {
    let (at, oldest, sstable) = (all.scan.at.min(binding.cap), all.scan.oldest, rivals.sstable().entry());
    let has_invisible_cells = sstable.seqs.1 > at || sstable.timestamps.0 < oldest || !all.covers.fragments().is_empty();
    if !has_invisible_cells && !all.shape.skips_blocks() {
        return None;
    }
    let (shape, covers, overlap, metrics) = (all.shape.clone(), all.covers.clone(), all.overlap.clone(), all.metrics.clone());
    let (binding, rivals) = (binding.clone(), rivals.clone());
    Some(Arc::new(move |entry: &IndexEntry, next_key: Option<&[u8]>| {
        let bounds = &entry.bounds;
        let is_deleted = || rivals.last_key(next_key).is_some_and(|last| covers.hides_all(&entry.first_key, last, bounds.seqs.1));
        let is_invisible = has_invisible_cells && (bounds.seqs.0 > at || bounds.timestamps.1 < oldest || is_deleted());
        let skip = (is_invisible || !may_pass(&shape, &binding, entry)) && rivals.has_no_older_cells(entry, next_key, &overlap);
        metrics.blocks_skipped.add(u64::from(skip));
        skip
    }))
}
