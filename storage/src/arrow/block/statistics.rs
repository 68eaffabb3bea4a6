//! Answers from block statistics: conditions that every row passes, and `count`, `min` and `max` of a whole block.
//!
//! Statistics cover all cells of a block. A merge-free row shows the newest cell of each column that it has there.

use super::BlockState;
use crate::arrow::check::{Check, total_order, wide};
use crate::arrow::key_parts::part_limits;
use crate::arrow::required_columns::Output;
use crate::sstable::{ColumnBounds, ValueBounds};
use common::value::{Value, ValueType};

/// What the statistics say of one column in all rows of a block.
#[derive(Clone, Copy, Debug)]
pub(in crate::arrow) struct Summary {
    pub(in crate::arrow) nulls: usize,
    /// The lowest and the highest integer, time, day, decimal units or float, the last as its bits. `None` for other types.
    pub(in crate::arrow) extremes: Option<(i64, i64)>,
}

impl BlockState {
    /// The statistics of the required column at `at`.
    pub(super) fn value_bounds(&self, at: usize) -> Option<&ColumnBounds> {
        self.block.value_bounds(self.binding.columns[at]?)
    }

    /// Whether every merge-free row passes a check of the required column at `at`.
    pub(super) fn is_proven(&self, check: &Check, at: usize) -> bool {
        self.value_bounds(at).is_some_and(|bounds| bounds.nulls == 0 && all_pass(check, &bounds.values))
    }

    /// The result of checks on the key part at `at`, if the bounds of that part show it to be the same for all rows.
    pub(super) fn key_verdict(&self, checks: &[Check], at: usize) -> Option<bool> {
        if checks.is_empty() {
            return Some(true);
        }
        let (lowest, highest) = part_limits(&self.shape.projection, &self.block, at)?;
        if checks.iter().any(|check| matches!(check, Check::Int(c) if !c.may_pass(|v| lowest.cmp(v), |v| highest.cmp(v)))) {
            return Some(false);
        }
        checks.iter().all(|check| all_pass(check, &ValueBounds::Int(lowest, highest))).then_some(true)
    }

    /// The summary of an output column, if it is exact. The caller must know that all rows are merge-free and pass the filter.
    pub(in crate::arrow) fn summary(&self, output: usize) -> Option<Summary> {
        let Output::Column(at) = self.shape.needs.outputs[output] else { return None };
        // The overflow page may hold older versions, which the statistics include.
        let bounds = self.value_bounds(at).filter(|_| !self.block.has_overflow() || self.block.overflow_is_sparse())?;
        let units = |cell: &[u8]| i64::try_from(Value::decimal_units(wide(cell)?.to_be_bytes())).ok();
        let day = |days: i64| i32::try_from(days).ok().map(i64::from);
        let extremes = match (&bounds.values, self.shape.needs.columns[at].ty) {
            (ValueBounds::Unknown, _) => return None,
            (ValueBounds::Int(lowest, highest), ValueType::Int64 | ValueType::Timestamp) => Some((*lowest, *highest)),
            (ValueBounds::Int(lowest, highest), ValueType::Date) => Some((day(*lowest)?, day(*highest)?)),
            (ValueBounds::Prefix(lowest, highest), ValueType::Decimal { .. }) => Some((units(lowest)?, units(highest)?)),
            // The statistics order a NaN by its sign.
            (ValueBounds::Float(lowest, highest), ValueType::Float64) if !lowest.is_nan() => {
                Some((lowest.to_bits().cast_signed(), highest.to_bits().cast_signed()))
            }
            (_, ValueType::Int64 | ValueType::Timestamp | ValueType::Date | ValueType::Float64 | ValueType::Decimal { .. }) => return None,
            _ => None,
        };
        Some(Summary { nulls: bounds.nulls as usize, extremes })
    }
}

/// Whether every value within the bounds passes.
fn all_pass(check: &Check, bounds: &ValueBounds) -> bool {
    match (check, bounds) {
        (_, ValueBounds::Unknown) => false,
        (Check::Null(wanted), _) => !*wanted,
        (Check::Int(c), ValueBounds::Int(lowest, highest)) => c.all_pass(lowest, highest),
        (Check::Float(c), ValueBounds::Float(lowest, highest)) => c.all_pass(&total_order(*lowest), &total_order(*highest)),
        (Check::Bool(c), ValueBounds::Bool(lowest, highest)) => c.all_pass(lowest, highest),
        (Check::Wide(c), ValueBounds::Prefix(lowest, highest)) => {
            wide(lowest).zip(wide(highest)).is_some_and(|(lowest, highest)| c.all_pass(&lowest, &highest))
        }
        _ => false,
    }
}
