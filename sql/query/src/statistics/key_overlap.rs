//! Key range overlap: estimates a join with a table that has far more keys than its partner uses.
//!
//! A calendar of 200 years joins five years of sales. A filter on one of those years keeps 0.5% of the calendar, but 20% of the sales.
//! The filter's selectivity is therefore taken only from the sampled rows whose key lies in the partner's range.

use super::selectivity::Selectivity;
use cluster_client::TableSample;
use datafusion::arrow::array::{Array, AsArray, Int64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A column counts as unique if it has at least this many distinct values for each row.
const UNIQUE_SHARE: f64 = 0.9;
/// Fewer sampled rows in the partner's range say too little.
const MIN_ROWS_WITHIN: usize = 8;

/// The sampled values of an integer or date column of one scan.
#[derive(Debug)]
pub(super) struct SampledKeys {
    values: Int64Array,
    range: RangeInclusive<i64>,
    is_unique: bool,
    table_rows: f64,
    /// Of the scan's filters.
    selectivity: Arc<Selectivity>,
}

impl SampledKeys {
    /// `None` for a column of another type, or without sampled values.
    pub(super) fn of(sample: &TableSample, column: &str, table_rows: f64, selectivity: &Arc<Selectivity>) -> Option<Self> {
        let values =
            sample.rows.column_by_name(column).filter(|values| matches!(values.data_type(), DataType::Int64 | DataType::Date32))?;
        let values = cast(values.as_ref(), &DataType::Int64).ok()?.as_primitive::<Int64Type>().clone();
        let summary = sample.column(column)?;
        let (min, max) = summary.extremes?;
        let (range, is_unique) = (values.value(min)..=values.value(max), summary.distinct >= table_rows * UNIQUE_SHARE);
        Some(Self { values, range, is_unique, table_rows, selectivity: Arc::clone(selectivity) })
    }

    /// The number of distinct values that stands for this key in the estimate of its join with a foreign key.
    ///
    /// `None` unless this key is unique, and the foreign key covers less than half of it.
    pub(super) fn distinct_for(&self, foreign: &Self) -> Option<f64> {
        let passing = self.selectivity.passing.as_ref().filter(|_| self.is_unique && !foreign.is_unique)?;
        let (mut within, mut matches) = (0_usize, 0_usize);
        for (value, passes) in self.values.iter().zip(passing.iter()) {
            if value.is_some_and(|value| foreign.range.contains(&value)) {
                within += 1;
                matches += usize::from(passes == Some(true));
            }
        }
        if within < MIN_ROWS_WITHIN || within * 2 > self.values.len() {
            return None;
        }
        let overlap = within as f64 / self.values.len() as f64;
        let share = match matches {
            0 => (0.5 / within as f64).min(self.selectivity.rows / overlap),
            _ => matches as f64 / within as f64 * self.selectivity.guessed,
        };
        Some((self.table_rows * self.selectivity.rows).max(1.0) / share.max(f64::MIN_POSITIVE))
    }
}
