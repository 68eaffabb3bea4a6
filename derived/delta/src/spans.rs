//! Spans: the ranges of one column that a lookup asks for, each within one key.

use crate::error::Result;
use crate::probe::Probe;
use crate::rows::{Encoded, pick};
use crate::weighted::Weighted;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type, TimeUnit};
use foldhash::HashMap;
use std::ops::RangeInclusive;

/// Whether spans can bound a column of this type.
pub(crate) fn is_ordinal(ty: &DataType) -> bool {
    matches!(ty, DataType::Int64 | DataType::Date32 | DataType::Timestamp(TimeUnit::Microsecond, None))
}

/// The values of such a column as numbers: integers, days or microseconds.
pub(crate) fn ordinals(values: &ArrayRef) -> Result<Int64Array> {
    Ok(cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
}

/// Selects the rows that have one of some keys in `columns`, and a value in the range of that key in `column`.
#[derive(Clone, Debug)]
pub(crate) struct Spans {
    pub columns: Vec<usize>,
    /// One array for each of `columns`, with one value for each range. Keys may repeat.
    pub keys: Vec<ArrayRef>,
    pub column: usize,
    pub ranges: Vec<RangeInclusive<i64>>,
}

impl Spans {
    pub fn without_keys(column: usize, ranges: Vec<RangeInclusive<i64>>) -> Self {
        Self { columns: Vec::new(), keys: Vec::new(), column, ranges }
    }

    /// The same for another relation, if `rename` finds all columns in it.
    pub fn renamed(&self, rename: impl Fn(usize) -> Option<usize>) -> Option<Self> {
        let columns = self.columns.iter().map(|column| rename(*column)).collect::<Option<_>>()?;
        Some(Self { columns, column: rename(self.column)?, ..self.clone() })
    }

    /// Its keys, without their ranges.
    pub fn probe(&self) -> Result<Probe> {
        Probe::new(self.columns.clone(), &self.keys, self.ranges.len())
    }

    /// The rows that it selects, or the others.
    pub fn partition(&self, rows: &Weighted, is_selected: bool) -> Result<Weighted> {
        if rows.is_empty() {
            return Ok(rows.clone());
        }
        let keys = Encoded::keys(&self.keys, self.ranges.len())?;
        // For each key, the starts in order, each with the highest end so far.
        let mut by_key = HashMap::<&[u8], Vec<(i64, i64)>>::default();
        keys.iter().zip(&self.ranges).for_each(|(key, range)| by_key.entry(key).or_default().push((*range.start(), *range.end())));
        for ranges in by_key.values_mut() {
            ranges.sort_unstable();
            (1..ranges.len()).for_each(|at| ranges[at].1 = ranges[at].1.max(ranges[at - 1].1));
        }
        let (found, values) = (Encoded::keys(&pick(rows.batch(), &self.columns), rows.len())?, ordinals(rows.batch().column(self.column))?);
        rows.retain(|row, _| {
            let (value, ranges) = (values.value(row), by_key.get(found.get(row)).map_or(&[][..], Vec::as_slice));
            let last = ranges[..ranges.partition_point(|(start, _)| *start <= value)].last();
            (values.is_valid(row) && last.is_some_and(|(_, end)| value <= *end)) == is_selected
        })
    }
}
