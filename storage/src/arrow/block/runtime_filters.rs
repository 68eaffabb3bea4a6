//! Runtime filters on blocks: tests the join keys of a block's rows before the other output columns are built.

use super::{BlockState, ReadWide};
use crate::arrow::gather::{Piece, gather_compact};
use crate::arrow::page::{Column, Rows};
use crate::arrow::projection::Projection;
use crate::arrow::required_columns::Output;
use crate::arrow::spec::{RuntimeFilter, ScanSpec};
use arrow_array::ArrayRef;
use arrow_buffer::BooleanBuffer;
use std::sync::atomic::{AtomicU32, Ordering};

/// A filter that keeps more than this percentage of the tested rows does not pay for its test.
const MAX_KEPT_PERCENT: usize = 90;
/// Such a filter is paused for this many blocks, if at least [`MIN_ROWS_TO_PAUSE`] rows were tested.
const PAUSED_BLOCKS: u32 = 16;
const MIN_ROWS_TO_PAUSE: usize = 64;

/// A runtime filter, bound to an output column.
#[derive(Debug)]
pub(in crate::arrow) struct BoundFilter {
    output: usize,
    filter: RuntimeFilter,
    /// Blocks that pass untested.
    paused: AtomicU32,
}

impl BoundFilter {
    /// The filters of `spec` that apply.
    pub(in crate::arrow) fn all(spec: &ScanSpec, projection: &Projection) -> Vec<Self> {
        let bind = |filter: &RuntimeFilter| {
            let (output, _) = projection.schema().column_with_name(&filter.column)?;
            Some(Self { output, filter: filter.clone(), paused: AtomicU32::new(0) })
        };
        if spec.row_limit == 0 { spec.runtime_filters.iter().filter_map(bind).collect() } else { Vec::new() }
    }

    fn skips_block(&self) -> bool {
        let paused = self.paused.load(Ordering::Relaxed);
        self.paused.store(paused.saturating_sub(1), Ordering::Relaxed);
        paused > 0
    }

    /// Whether it pays to drop all but `kept` of so many rows. If so, they are counted as dropped.
    fn drops(&self, rows: usize, kept: usize) -> bool {
        if kept * 100 > rows * MAX_KEPT_PERCENT {
            self.paused.store(if rows >= MIN_ROWS_TO_PAUSE { PAUSED_BLOCKS } else { 0 }, Ordering::Relaxed);
            return false;
        }
        self.filter.dropped.inc_by((rows - kept) as u64);
        true
    }
}

impl BlockState {
    /// The rows that pass both the predicates and the runtime filters. `None`: all.
    pub(super) async fn after_runtime_filters(&self, wide: &impl ReadWide) -> Option<BooleanBuffer> {
        let (mut passing, all) = (self.passing.clone(), self.block.rows());
        for filter in &self.shape.runtime_filters {
            let count = passing.as_ref().map_or(all, BooleanBuffer::count_set_bits);
            if count == 0 || filter.skips_block() {
                continue;
            }
            // Where most rows pass, testing all costs less than picking those.
            let rows = passing.as_ref().filter(|_| count * 2 < all).and_then(Rows::marked).unwrap_or(Rows::Range(0..all));
            let Some(values) = self.output(filter.output, &rows, wide).await else { continue };
            let Some(found) = filter.filter.keys.mask(values.as_ref()) else { continue };
            let mut kept = rows.spread(found.values(), all);
            if let Some(before) = &passing {
                kept = &kept & before;
            }
            if filter.drops(count, kept.count_set_bits()) {
                passing = Some(kept);
            }
        }
        passing
    }

    /// These rows of a key part or a declared column. `None` after an error: the scan reports it if it returns the row.
    async fn output(&self, place: usize, rows: &Rows, wide: &impl ReadWide) -> Option<ArrayRef> {
        let form = match self.shape.needs.outputs[place] {
            Output::Column(at) => self.form(place, at, rows, wide).await.ok()?,
            _ => self.loaded_form(place, rows)?,
        };
        let (column, ty) = (Column::sound(form), self.shape.projection.schema().field(place).data_type());
        gather_compact(ty, &[Piece { column: &column, rows: 0..rows.len() }], rows.len()).ok()
    }
}
