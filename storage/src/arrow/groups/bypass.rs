//! Adaptive bypass: where grouping merges few rows, each row is returned as its own group, without any hashing.

use crate::arrow::page::internal;
use arrow_array::cast::AsArray;
use arrow_array::types::{Decimal128Type, TimestampMicrosecondType};
use arrow_array::{Array, ArrayRef, Int64Array, RecordBatch};
use arrow_schema::{DataType, SchemaRef};
use common::partial_aggregate::{Function, Grouping};
use common::{Error, Result};
use std::sync::Arc;

/// Fewer rows than this say too little about the next ones.
const MIN_SAMPLE_ROWS: usize = 2048;
/// Grouping does not pay if it leaves more than this percentage of the rows.
const MAX_GROUPS_PERCENT: usize = 75;
/// Grouping is then tried again after this many times as many rows.
const BYPASS_FACTOR: usize = 32;

/// Groups are returned early if, after this many rows, they are more than [`FUTILE_GROUPS_PERCENT`] of the rows.
const TRIAL_ROWS: usize = 64 << 10;
const FUTILE_GROUPS_PERCENT: usize = 90;

/// Whether grouping should stop before its memory is full, after `rows` rows have become about `groups` groups.
pub(super) fn is_futile(groups: usize, rows: usize) -> bool {
    rows >= TRIAL_ROWS && groups * 100 > rows * FUTILE_GROUPS_PERCENT
}

/// How many of the next rows bypass grouping, after `rows` rows have become `groups` groups.
pub(super) fn rows_to_bypass(groups: usize, rows: usize) -> usize {
    if rows >= MIN_SAMPLE_ROWS && groups * 100 > rows * MAX_GROUPS_PERCENT { rows * BYPASS_FACTOR } else { 0 }
}

/// One group for each row of `batch`, which has the [columns](Grouping::columns) of the grouping. The result has `schema`.
pub(super) fn single_row_groups(grouping: &Grouping, schema: &SchemaRef, batch: &RecordBatch) -> Result<RecordBatch> {
    let mut columns: Vec<ArrayRef> = grouping.keys.iter().zip(batch.columns()).map(|(key, values)| truncated(values, key.grain)).collect();
    for measure in &grouping.measures {
        let values = batch.column_by_name(&measure.column).ok_or_else(|| Error::internal("a measured column was not read"))?;
        columns.push(measured(measure.function, values, schema.field(columns.len()).data_type()));
    }
    columns.push(Arc::new(Int64Array::from_value(1, batch.num_rows())));
    RecordBatch::try_new(schema.clone(), columns).map_err(|e| internal(&e))
}

fn truncated(values: &ArrayRef, grain: i64) -> ArrayRef {
    match values.as_primitive_opt::<TimestampMicrosecondType>() {
        Some(times) if grain > 1 => Arc::new(times.unary::<_, TimestampMicrosecondType>(|t| t.div_euclid(grain).saturating_mul(grain))),
        _ => values.clone(),
    }
}

fn measured(function: Function, values: &ArrayRef, ty: &DataType) -> ArrayRef {
    if function == Function::Count {
        return Arc::new(match values.nulls() {
            Some(nulls) => Int64Array::from_iter_values(nulls.iter().map(i64::from)),
            None => Int64Array::from_value(1, values.len()),
        });
    }
    match values.as_primitive_opt::<Decimal128Type>() {
        Some(decimals) => Arc::new(decimals.clone().with_data_type(ty.clone())),
        None => values.clone(),
    }
}
