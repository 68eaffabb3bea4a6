//! Weighted rows (Z-sets): relations whose rows have signed multiplicities.

use crate::error::{Abandoned, Result};
use crate::rows::{Encoded, batch_of, take_rows};
use datafusion::arrow::array::{Array, ArrayRef, RecordBatch};
use datafusion::arrow::compute::concat;
use datafusion::arrow::datatypes::SchemaRef;
use std::sync::Arc;

/// Rows with weights. In a change, +n inserts a row n times and −n deletes it n times. In a relation, all weights are positive.
///
/// It is *consolidated* if no two rows are identical and no weight is zero. A clone shares the rows.
#[derive(Clone, Debug)]
pub struct Weighted {
    batch: RecordBatch,
    /// One for each row.
    weights: Arc<[i64]>,
}

impl Weighted {
    /// Rows with one weight each.
    ///
    /// # Errors
    /// If the numbers of rows and weights differ.
    pub fn new(batch: RecordBatch, weights: Vec<i64>) -> Result<Self> {
        if batch.num_rows() != weights.len() {
            return Err(Abandoned::Failed(format!("{} rows have {} weights", batch.num_rows(), weights.len())));
        }
        Ok(Self { batch, weights: weights.into() })
    }

    /// Rows that all have the same weight.
    #[must_use]
    pub fn uniform(batch: RecordBatch, weight: i64) -> Self {
        Self { weights: vec![weight; batch.num_rows()].into(), batch }
    }

    /// No rows.
    #[must_use]
    pub fn empty(schema: SchemaRef) -> Self {
        Self::uniform(RecordBatch::new_empty(schema), 0)
    }

    /// The rows of all parts under `schema`, whose columns they must have by position. The result is not consolidated.
    ///
    /// # Errors
    /// If a part has other columns.
    pub fn concat(schema: &SchemaRef, parts: impl IntoIterator<Item = Self>) -> Result<Self> {
        let parts = parts.into_iter().filter(|part| !part.is_empty()).map(|part| part.with_schema(schema));
        let mut parts = parts.collect::<Result<Vec<_>>>()?;
        if parts.len() <= 1 {
            return Ok(parts.pop().unwrap_or_else(|| Self::empty(schema.clone())));
        }
        let column = |at: usize| concat(&parts.iter().map(|part| part.batch.column(at).as_ref()).collect::<Vec<&dyn Array>>());
        let columns = (0..schema.fields().len()).map(column).collect::<Result<Vec<_>, _>>()?;
        let weights: Vec<i64> = parts.iter().flat_map(|part| part.weights.iter().copied()).collect();
        Self::new(batch_of(schema, columns, weights.len())?, weights)
    }

    /// The rows, without their weights.
    #[must_use]
    pub fn batch(&self) -> &RecordBatch {
        &self.batch
    }

    /// The weight of each row.
    #[must_use]
    pub fn weights(&self) -> &[i64] {
        &self.weights
    }

    /// The number of rows, whatever their weights.
    #[must_use]
    pub fn len(&self) -> usize {
        self.weights.len()
    }

    /// Whether there is no row.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.weights.is_empty()
    }

    /// The bytes of memory that the rows and weights need.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let size = |column: &ArrayRef| column.to_data().get_slice_memory_size().unwrap_or_else(|_| column.get_array_memory_size());
        self.batch.columns().iter().map(size).sum::<usize>() + size_of_val(self.weights())
    }

    /// The bytes that the rows would need if each were repeated as often as its weight says.
    pub(crate) fn expanded_bytes(&self) -> usize {
        let copies = self.weights.iter().fold(0_usize, |sum, weight| sum.saturating_add(weight.unsigned_abs() as usize));
        (self.bytes() / self.len().max(1)).saturating_mul(copies)
    }

    /// Adds the weights of identical rows, and drops the rows whose sum is zero.
    ///
    /// # Errors
    /// If a sum overflows.
    pub fn consolidate(&self) -> Result<Self> {
        if self.len() <= 1 {
            return self.retain(|_, weight| weight != 0);
        }
        let (numbers, firsts) = Encoded::new(self.batch.columns(), self.len())?.numbered();
        let mut sums = vec![0_i64; firsts.len()];
        for (number, &weight) in numbers.into_iter().zip(self.weights()) {
            sums[number as usize] = sums[number as usize].checked_add(weight).ok_or_else(overflow)?;
        }
        let (rows, weights): (Vec<u32>, Vec<i64>) = firsts.into_iter().zip(sums).filter(|(_, sum)| *sum != 0).unzip();
        if rows.len() == self.len() { Ok(self.clone()) } else { Self::new(take_rows(&self.batch, &rows)?, weights) }
    }

    /// The same rows with opposite weights.
    #[must_use]
    pub fn negated(&self) -> Self {
        Self { batch: self.batch.clone(), weights: self.weights.iter().map(|weight| weight.saturating_neg()).collect() }
    }

    /// The consolidated difference `self − other`.
    ///
    /// # Errors
    /// If the two have different columns.
    pub fn minus(&self, other: &Self) -> Result<Self> {
        Self::concat(self.batch.schema_ref(), [self.clone(), other.negated()])?.consolidate()
    }

    /// The rows for which `keep(position, weight)` holds.
    pub(crate) fn retain(&self, mut keep: impl FnMut(usize, i64) -> bool) -> Result<Self> {
        let rows: Vec<u32> = (0..).zip(self.weights()).filter(|&(row, &weight)| keep(row as usize, weight)).map(|(row, _)| row).collect();
        if rows.len() == self.len() { Ok(self.clone()) } else { self.take(&rows) }
    }

    /// The rows at these positions.
    pub(crate) fn take(&self, rows: &[u32]) -> Result<Self> {
        Self::new(take_rows(&self.batch, rows)?, rows.iter().map(|&row| self.weights[row as usize]).collect())
    }

    /// Other columns for the same rows and weights.
    pub(crate) fn with_columns(&self, schema: &SchemaRef, columns: Vec<ArrayRef>) -> Result<Self> {
        Ok(Self { batch: batch_of(schema, columns, self.len())?, weights: self.weights.clone() })
    }

    /// The same columns under the names and types of `schema`.
    pub(crate) fn with_schema(&self, schema: &SchemaRef) -> Result<Self> {
        if Arc::ptr_eq(self.batch.schema_ref(), schema) {
            Ok(self.clone())
        } else {
            self.with_columns(schema, self.batch.columns().to_vec())
        }
    }

    /// Fails if a weight is negative, which no relation can have.
    pub(crate) fn into_relation(self) -> Result<Self> {
        if self.weights.iter().any(|&weight| weight < 0) {
            return Err(Abandoned::Inconsistent("an inserted row is missing from the rows that were read".into()));
        }
        Ok(self)
    }
}

pub(crate) fn overflow() -> Abandoned {
    Abandoned::Failed("the count of a row exceeds 64 bits".into())
}
