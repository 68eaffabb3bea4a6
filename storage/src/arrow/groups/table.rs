//! The groups that a scan has come upon, with their measures.

use super::accumulator::{Accumulator, RowGroups};
use super::keys::Keys;
use super::values::{Values, typed};
use crate::arrow::page::internal;
use arrow_array::{Int64Array, RecordBatch};
use arrow_buffer::BooleanBuffer;
use arrow_schema::SchemaRef;
use common::Result;
use common::partial_aggregate::{Function, Grouping, Measure};
use std::sync::Arc;

/// Bytes of the texts of a batch at most, unless one group has more.
const BATCH_BYTES: usize = 4 << 20;

/// The groups that a scan has found, with their accumulators.
#[derive(Debug)]
pub(super) struct Groups {
    pub(super) keys: Keys,
    measures: Vec<Accumulator>,
    /// By group.
    rows: Vec<i64>,
    /// The rows of all groups.
    pub(super) added: usize,
}

impl Groups {
    /// `input` has the columns of the grouping. `first` as for [`Keys::new`].
    pub(super) fn new(grouping: &Grouping, input: &SchemaRef, first: Option<i64>) -> Self {
        let columns = grouping.columns();
        let measured = |Measure { function, column }: &Measure| {
            let column = columns.iter().position(|name| name == column).expect("a grouping reads what it measures");
            Accumulator::new(*function, column, input.field(column).data_type().is_floating())
        };
        Self {
            keys: Keys::new(grouping.keys.iter().map(|key| key.grain), first),
            measures: grouping.measures.iter().map(measured).collect(),
            rows: Vec::new(),
            added: 0,
        }
    }

    /// Adds so many rows, of the [columns](Grouping::columns) of its grouping. With `selected`, only its rows count.
    /// The others cost as much as these, so they should be few.
    pub(super) fn add(&mut self, columns: &[Values], rows: usize, selected: Option<&BooleanBuffer>) {
        let is_one_group = self.keys.are_constant(columns);
        let mut ids = self.keys.groups(columns, if is_one_group { 1 } else { rows });
        let (all, count) = (self.keys.len(), selected.map_or(rows, BooleanBuffer::count_set_bits));
        self.added += count;
        // The last slot takes the rows that are not selected.
        self.rows.resize(all + 1, 0);
        let counts = self.rows.as_mut_slice();
        let groups = if is_one_group {
            counts[ids[0] as usize] += count as i64;
            RowGroups::One { group: ids[0], rows, selected }
        } else {
            if let Some(selected) = selected {
                (!selected).set_indices().for_each(|row| ids[row] = all as u32);
            }
            ids.iter().for_each(|group| counts[*group as usize] += 1);
            RowGroups::Each(&ids)
        };
        self.rows.truncate(all);
        for measure in &mut self.measures {
            measure.add(&columns[measure.column], groups, all);
        }
    }

    /// Bytes in memory, about.
    pub(super) fn bytes(&self) -> usize {
        let carries: usize = self.measures.iter().map(|measure| measure.carries.len()).sum();
        self.keys.bytes() + (self.rows.len() * (1 + self.measures.len()) + carries) * size_of::<(i64, bool)>()
    }

    /// The number of groups, and the number of rows in them.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.rows.iter().filter(|rows| **rows > 0).count(), self.added)
    }

    /// All groups, at most `batch_rows` at a time.
    pub(super) fn into_batches(mut self, schema: SchemaRef, batch_rows: usize) -> impl Iterator<Item = Result<RecordBatch>> {
        self.measures.iter_mut().for_each(Accumulator::carry_errors);
        let (most, mut rest) = ((BATCH_BYTES / self.keys.widest().max(1)).clamp(1, batch_rows), 0..self.rows.len() as u32);
        std::iter::from_fn(move || {
            let groups: Vec<_> = rest.by_ref().filter(|group| self.rows[*group as usize] > 0).take(most).collect();
            if groups.is_empty() { self.take_carries(most, &schema) } else { Some(self.batch(&groups, &schema)) }
        })
    }

    /// A batch of at most `most` carries of one sum, if any are left.
    fn take_carries(&mut self, most: usize, schema: &SchemaRef) -> Option<Result<RecordBatch>> {
        let sum = self.measures.iter().position(|measure| !measure.carries.is_empty())?;
        let carries = &mut self.measures[sum].carries;
        let first = carries.len().saturating_sub(most);
        let (groups, values): (Vec<u32>, Vec<i64>) = carries.drain(first..).unzip();
        Some(self.carry_batch(sum, &groups, &values, schema))
    }

    /// Further rows of these groups, which add `values` to the measure at `sum` and change nothing else.
    fn carry_batch(&self, sum: usize, groups: &[u32], values: &[i64], schema: &SchemaRef) -> Result<RecordBatch> {
        let mut columns = self.keys.arrays(groups, schema)?;
        for (at, measure) in self.measures.iter().enumerate() {
            let numbers = groups.iter().zip(values).map(|(group, value)| {
                measure.result(*group, 0).map(|number| match measure.function {
                    _ if at == sum => *value,
                    Function::Count | Function::Sum | Function::Rollup => 0,
                    Function::Min | Function::Max => number,
                })
            });
            columns.push(typed(numbers.collect(), schema.field(columns.len()).data_type()));
        }
        columns.push(Arc::new(Int64Array::from(vec![0_i64; groups.len()])));
        RecordBatch::try_new(schema.clone(), columns).map_err(|e| internal(&e))
    }

    fn batch(&self, groups: &[u32], schema: &SchemaRef) -> Result<RecordBatch> {
        let mut columns = self.keys.arrays(groups, schema)?;
        for measure in &self.measures {
            let numbers = groups.iter().map(|group| measure.result(*group, self.rows[*group as usize]));
            columns.push(typed(numbers.collect(), schema.field(columns.len()).data_type()));
        }
        columns.push(Arc::new(Int64Array::from_iter_values(groups.iter().map(|group| self.rows[*group as usize]))));
        RecordBatch::try_new(schema.clone(), columns).map_err(|e| internal(&e))
    }
}
