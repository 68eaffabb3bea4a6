//! `ORDER BY` with a large `LIMIT` or `OFFSET` as a full sort. The heap of a top-k cannot spill.

use super::{Footprint, Plan};
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use std::sync::Arc;

/// A heap of this many rows takes about as much memory as one batch.
const MAX_HEAP_ROWS: usize = 1_000;

pub(super) fn by_sorting(node: &Plan, footprint: Footprint) -> Option<Plan> {
    let top = node.downcast_ref::<SortExec>().filter(|_| footprint != Footprint::Normal)?;
    let rows = top.fetch().filter(|rows| *rows > MAX_HEAP_ROWS)?;
    let sort = SortExec::new(top.expr().clone(), top.input().clone()).with_preserve_partitioning(top.preserve_partitioning());
    Some(Arc::new(LocalLimitExec::new(Arc::new(sort), rows)))
}
