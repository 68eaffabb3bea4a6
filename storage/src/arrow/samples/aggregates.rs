//! The columns of a roll-up table in a scan, and the conditions on them.

use crate::arrow::filter::ColumnFilter;
use arrow_array::{ArrayRef, Float64Array, Int64Array, TimestampMicrosecondArray};
use arrow_schema::{DataType, Field};
use common::key::PartRef;
use common::schema::ROLLUP_COLUMNS;
use common::value::ValueType;
use series_model::Rollup;
use std::sync::Arc;

fn position(column: &str) -> Option<usize> {
    ROLLUP_COLUMNS.iter().position(|name| *name == column)
}

/// `None` unless the field is an aggregate.
pub(super) fn array(field: &Field, rollups: &[Rollup]) -> Option<ArrayRef> {
    let at = position(field.name())?;
    let words = rollups.iter().map(|rollup| rollup.to_words()[at]);
    Some(match field.data_type() {
        DataType::Float64 => Arc::new(Float64Array::from_iter_values(words.map(f64::from_bits))),
        DataType::Int64 => Arc::new(Int64Array::from_iter_values(words.map(u64::cast_signed))),
        _ => Arc::new(TimestampMicrosecondArray::from_iter_values(words.map(u64::cast_signed))),
    })
}

pub(super) fn passes(column: &ColumnFilter, rollup: &Rollup) -> bool {
    let value =
        |word: u64| if column.ty == ValueType::Float64 { PartRef::Float(f64::from_bits(word)) } else { PartRef::Int(word.cast_signed()) };
    column.check.passes(position(&column.name).map(|at| value(rollup.to_words()[at])))
}
