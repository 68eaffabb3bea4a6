//! The state that all sources of a scan share.

use crate::arrow::block::Shape;
use crate::metrics::Metrics;
use crate::overlap::OverlapCache;
use crate::raw::Scan;
use crate::read::{FragmentedTombstones, Rules};
use crate::sstable::CacheAdmission;
use common::ids::Seq;
use common::key::KeyRange;
use common::schema::Table;
use common::time::Micros;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct MergeContext {
    pub(super) table: Arc<Table>,
    pub(super) rules: Rules,
    pub(super) shape: Arc<Shape>,
    pub(super) scan: Arc<Scan>,
    /// Range tombstones up to the scan's seq. Empty until the scan starts.
    pub(super) covers: Arc<FragmentedTombstones>,
    pub(super) room: CacheAdmission,
    /// Keys are compared or returned. Those that are not stored by part are then decoded at once.
    pub(super) keys: bool,
    /// Rows may come in any order, as long as each comes once.
    pub(super) any_order: bool,
    /// The scan has no row limit.
    pub(super) goes_on: bool,
    pub(super) now: Micros,
    pub(super) overlap: Arc<OverlapCache>,
    pub(super) metrics: Arc<Metrics>,
}

impl MergeContext {
    /// The scan of a masked source in these ranges. It prunes nothing by seq or timestamp, because the source must return the rows that
    /// it owns even if only older sources have visible cells of them.
    pub(super) fn unpruned(&self, ranges: Vec<KeyRange>) -> Scan {
        let Scan { reverse, others, fill_cache, .. } = *self.scan;
        let (columns, prefix) = (self.scan.columns.clone(), self.scan.prefix.clone());
        Scan { reverse, others, fill_cache, columns, prefix, ..Scan::all(ranges, Seq::MAX) }
    }
}
