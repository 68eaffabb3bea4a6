//! Runtime filters on blocks: tests the join keys of a block's rows before the other output columns are built.

use super::{BlockState, ReadWide};
use crate::arrow::gather::{Piece, gather_compact};
use crate::arrow::key_parts::part_limits;
use crate::arrow::page::{Column, Rows};
use crate::arrow::projection::Projection;
use crate::arrow::required_columns::{Binding, Output, RequiredColumns};
use crate::arrow::spec::{RuntimeFilter, ScanSpec};
use crate::sstable::{IndexEntry, ValueBounds};
use arrow_array::ArrayRef;
use arrow_buffer::BooleanBuffer;
use common::value::ValueType;
use std::sync::atomic::{AtomicU32, Ordering};

/// A filter that keeps more than this percentage of the tested rows does not pay for its test.
const MAX_KEPT_PERCENT: usize = 90;
/// Such a filter is paused for this many blocks, if at least [`MIN_ROWS_TO_PAUSE`] rows were tested.
const PAUSED_BLOCKS: u32 = 16;
const MIN_ROWS_TO_PAUSE: usize = 64;
/// If fewer than 1/n of the rows are left, only those are tested.
const SPARSE_ROWS_DIVISOR: usize = 5;

/// A runtime filter, bound to an output column.
#[derive(Debug)]
pub(in crate::arrow) struct BoundFilter {
    output: usize,
    /// Its position among the required columns, if it is a declared column of integers, times or dates.
    pub(super) column: Option<usize>,
    filter: RuntimeFilter,
    /// Blocks that pass untested.
    paused: AtomicU32,
    /// A moving average of the rows that it keeps, in thousandths. The most selective filter is tested first.
    kept: AtomicU32,
}

impl BoundFilter {
    /// The filters of `spec` that apply.
    pub(in crate::arrow) fn all(spec: &ScanSpec, projection: &Projection, needs: &RequiredColumns) -> Vec<Self> {
        let bind = |filter: &RuntimeFilter| {
            let (output, _) = projection.schema().column_with_name(&filter.column)?;
            let column = match needs.outputs[output] {
                Output::Column(at) if matches!(needs.columns[at].ty, ValueType::Int64 | ValueType::Timestamp | ValueType::Date) => Some(at),
                _ => None,
            };
            Some(Self { output, column, filter: filter.clone(), paused: AtomicU32::new(0), kept: AtomicU32::new(0) })
        };
        if spec.row_limit == 0 { spec.runtime_filters.iter().filter_map(bind).collect() } else { Vec::new() }
    }

    /// Whether no row of a block can pass, by its index entry.
    pub(in crate::arrow) fn excludes(&self, binding: &Binding, entry: &IndexEntry) -> bool {
        let place = self.column.and_then(|at| binding.columns[at]);
        let bounds = place.and_then(|place| entry.values.iter().find(|bounds| bounds.place == place));
        bounds
            .is_some_and(|bounds| matches!(bounds.values, ValueBounds::Int(lowest, highest) if !self.filter.keys.may_meet(lowest, highest)))
    }

    fn skips_block(&self) -> bool {
        let paused = self.paused.load(Ordering::Relaxed);
        self.paused.store(paused.saturating_sub(1), Ordering::Relaxed);
        paused > 0
    }

    /// Whether it pays to drop all but `kept` of so many rows. If so, they are counted as dropped.
    fn drops(&self, rows: usize, kept: usize) -> bool {
        self.kept.store((self.kept.load(Ordering::Relaxed) * 7 + (kept * 1000 / rows) as u32) / 8, Ordering::Relaxed);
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
        let mut filters: Vec<&BoundFilter> = self.shape.runtime_filters.iter().collect();
        filters.sort_by_key(|filter| filter.kept.load(Ordering::Relaxed));
        let mut count = passing.as_ref().map_or(all, BooleanBuffer::count_set_bits);
        for filter in filters {
            if count == 0 || filter.skips_block() {
                continue;
            }
            if self.has_no_key_of(filter) && filter.drops(count, 0) {
                return Some(BooleanBuffer::new_unset(all));
            }
            // Where many rows pass, testing all costs less than picking those.
            let rows = passing.as_ref().filter(|_| count * SPARSE_ROWS_DIVISOR < all).and_then(Rows::marked).unwrap_or(Rows::Range(0..all));
            let Some(values) = self.output(filter.output, &rows, wide).await else { continue };
            let Some(found) = filter.filter.keys.mask(values.as_ref()) else { continue };
            let mut kept = rows.spread(found.values(), all);
            if let Some(before) = &passing {
                kept = &kept & before;
            }
            let left = kept.count_set_bits();
            if filter.drops(count, left) {
                (passing, count) = (Some(kept), left);
            }
        }
        passing
    }

    /// Whether a filter is on a key part whose bounds exclude all its keys.
    fn has_no_key_of(&self, filter: &BoundFilter) -> bool {
        let Output::Part(at) = self.shape.needs.outputs[filter.output] else { return false };
        part_limits(&self.shape.projection, &self.block, at).is_some_and(|(lowest, highest)| !filter.filter.keys.may_meet(lowest, highest))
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
