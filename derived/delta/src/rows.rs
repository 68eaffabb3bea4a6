//! Rows as comparable bytes, and the batch operations that must also work without columns.

use crate::error::Result;
use datafusion::arrow::array::{ArrayRef, NullArray, RecordBatch, RecordBatchOptions, UInt32Array};
use datafusion::arrow::compute::{cast, take};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::utils::normalize_float_zero;
use foldhash::{HashMap, HashMapExt};
use std::sync::Arc;

/// One byte string for each row. Two strings are equal only if the values are identical, so `-0` differs from `0`.
#[derive(Debug)]
pub(crate) struct Encoded(Rows);

impl Encoded {
    /// Encodes `count` rows. Without columns, all rows are equal.
    pub fn new(columns: &[ArrayRef], count: usize) -> Result<Self> {
        if columns.is_empty() {
            return Self::new(&[Arc::new(NullArray::new(count)) as ArrayRef], count);
        }
        let converter = RowConverter::new(columns.iter().map(|column| SortField::new(column.data_type().clone())).collect())?;
        Ok(Self(converter.convert_columns(columns)?))
    }

    /// Encodes rows as joins and groups compare them: `-0` equals `0`, and null equals null.
    pub fn keys(columns: &[ArrayRef], count: usize) -> Result<Self> {
        Self::new(&columns.iter().map(normalize_float_zero).collect::<Vec<_>>(), count)
    }

    pub fn get(&self, row: usize) -> &[u8] {
        self.0.row(row).data()
    }

    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().map(|row| row.data())
    }

    /// Numbers the distinct rows in the order of their first appearance. Returns the number of each row, and the first row of each number.
    pub fn numbered(&self) -> (Vec<u32>, Vec<u32>) {
        let (mut known, mut firsts) = (HashMap::with_capacity(self.0.num_rows()), Vec::new());
        let mut numbers = Vec::with_capacity(self.0.num_rows());
        for (row, bytes) in (0..).zip(self.iter()) {
            let number = *known.entry(bytes).or_insert(firsts.len() as u32);
            if number as usize == firsts.len() {
                firsts.push(row);
            }
            numbers.push(number);
        }
        (numbers, firsts)
    }

    /// The positions of equal rows, for each distinct row in the order of its first appearance.
    pub fn groups(&self) -> Vec<Vec<u32>> {
        let (numbers, firsts) = self.numbered();
        let mut groups = vec![Vec::new(); firsts.len()];
        (0..).zip(numbers).for_each(|(row, number)| groups[number as usize].push(row));
        groups
    }
}

/// A batch of `count` rows. A column whose type differs from the schema's, as in the name of a list's item, is cast.
pub(crate) fn batch_of(schema: &SchemaRef, columns: Vec<ArrayRef>, count: usize) -> Result<RecordBatch> {
    let mut columns = columns;
    for (column, field) in columns.iter_mut().zip(schema.fields()) {
        if column.data_type() != field.data_type() {
            *column = cast(column, field.data_type())?;
        }
    }
    Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &RecordBatchOptions::new().with_row_count(Some(count)))?)
}

/// The values of each column at these positions.
pub(crate) fn take_columns(columns: &[ArrayRef], rows: &[u32]) -> Result<Vec<ArrayRef>> {
    let rows = UInt32Array::from(rows.to_vec());
    columns.iter().map(|column| Ok(take(column, &rows, None)?)).collect()
}

/// The rows at these positions.
pub(crate) fn take_rows(batch: &RecordBatch, rows: &[u32]) -> Result<RecordBatch> {
    batch_of(batch.schema_ref(), take_columns(batch.columns(), rows)?, rows.len())
}

/// The columns at these positions.
pub(crate) fn pick(batch: &RecordBatch, columns: &[usize]) -> Vec<ArrayRef> {
    columns.iter().map(|&column| batch.column(column).clone()).collect()
}
