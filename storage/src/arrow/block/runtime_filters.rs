//! Runtime filters on blocks: tests the join keys of a block's rows before the other output columns are built.

use super::{BlockState, ReadWide};
use crate::arrow::gather::{Piece, gather};
use crate::arrow::key_parts::key_parts;
use crate::arrow::page::{Column, Rows};
use crate::arrow::projection::Projection;
use crate::arrow::required_columns::Output;
use crate::arrow::spec::{RuntimeFilter, ScanSpec};
use arrow_array::ArrayRef;
use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder};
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

    /// The positions of the values that pass. `None` if the filter drops too few.
    fn test(&self, values: &ArrayRef) -> Option<BooleanBuffer> {
        let (mask, _) = self.filter.keys.mask(values.as_ref())?.into_parts();
        let (rows, kept) = (mask.len(), mask.count_set_bits());
        if kept * 100 > rows * MAX_KEPT_PERCENT {
            self.paused.store(if rows >= MIN_ROWS_TO_PAUSE { PAUSED_BLOCKS } else { 0 }, Ordering::Relaxed);
            return None;
        }
        self.filter.dropped.inc_by((rows - kept) as u64);
        Some(mask)
    }
}

impl BlockState {
    /// The rows that pass both the predicates and the runtime filters. `None`: all.
    pub(super) async fn after_runtime_filters(&self, wide: &impl ReadWide) -> Option<BooleanBuffer> {
        let (mut passing, all) = (self.passing.clone(), self.block.rows());
        for filter in &self.shape.runtime_filters {
            let Some(rows) = passing.as_ref().map_or(Some(Rows::Range(0..all)), Rows::marked) else { break };
            if filter.skips_block() {
                continue;
            }
            let Some(values) = self.output(filter.output, &rows, wide).await else { continue };
            let Some(kept) = filter.test(&values) else { continue };
            let mut bits = BooleanBufferBuilder::new(all);
            bits.append_n(all, false);
            kept.set_indices().for_each(|at| bits.set_bit(rows.at(at), true));
            passing = Some(bits.finish());
        }
        passing
    }

    /// These rows of a key part or a declared column. `None` after an error: the scan reports it if it returns the row.
    async fn output(&self, place: usize, rows: &Rows, wide: &impl ReadWide) -> Option<ArrayRef> {
        let projection = &self.shape.projection;
        let form = match self.shape.needs.outputs[place] {
            Output::Column(at) => self.form(place, at, rows, wide).await.ok()?,
            Output::Part(at) => {
                let wanted: Vec<bool> = (0..=at).map(|part| part == at).collect();
                key_parts(projection, &self.block, rows, &wanted).ok()?.pop().flatten()?
            }
            Output::RowKey | Output::Map(_) => return None,
        };
        let column = Column::sound(form);
        gather(projection.schema().field(place).data_type(), &[Piece { column: &column, rows: 0..rows.len() }], rows.len()).ok()
    }
}
