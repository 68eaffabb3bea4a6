//! The groups that a scan has come upon, with their measures.

use super::keys::Keys;
use super::values::{Values, typed};
use crate::arrow::page::internal;
use arrow_array::{Array, Int64Array, RecordBatch};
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
}

/// The state of one aggregate for all groups.
#[derive(Debug)]
struct Accumulator {
    function: Function,
    /// Among [`Grouping::columns`].
    column: usize,
    /// By group: what it has come to, and whether that is of any value.
    numbers: Vec<(i64, bool)>,
    /// Sums that were set aside because the next value would have overflowed them, with their groups.
    carries: Vec<(u32, i64)>,
}

impl Groups {
    /// `first` as for [`Keys::new`].
    pub(super) fn new(grouping: &Grouping, first: Option<i64>) -> Self {
        let columns = grouping.columns();
        let measured = |Measure { function, column }: &Measure| {
            let column = columns.iter().position(|name| name == column).expect("a grouping reads what it measures");
            Accumulator { function: *function, column, numbers: Vec::new(), carries: Vec::new() }
        };
        Self {
            keys: Keys::new(grouping.keys.iter().map(|key| key.grain), first),
            measures: grouping.measures.iter().map(measured).collect(),
            rows: Vec::new(),
        }
    }

    /// Adds so many rows, of the [columns](Grouping::columns) of its grouping.
    pub(super) fn add(&mut self, columns: &[Values], rows: usize) {
        let groups = self.keys.groups(columns, rows);
        self.rows.resize(self.keys.len(), 0);
        let counts = self.rows.as_mut_slice();
        groups.iter().for_each(|group| counts[*group as usize] += 1);
        for measure in &mut self.measures {
            measure.add(&columns[measure.column], &groups, counts.len());
        }
    }

    /// Bytes in memory, about.
    pub(super) fn bytes(&self) -> usize {
        let carries: usize = self.measures.iter().map(|measure| measure.carries.len()).sum();
        self.keys.bytes() + (self.rows.len() * (1 + self.measures.len()) + carries) * size_of::<(i64, bool)>()
    }

    /// The number of groups, and the number of rows in them.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.rows.iter().filter(|rows| **rows > 0).count(), self.rows.iter().sum::<i64>() as usize)
    }

    /// All groups, at most `batch_rows` at a time.
    pub(super) fn into_batches(mut self, schema: SchemaRef, batch_rows: usize) -> impl Iterator<Item = Result<RecordBatch>> {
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
                let (number, any) = measure.numbers[*group as usize];
                any.then_some(match measure.function {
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
            let numbers = groups.iter().map(|group| measure.numbers[*group as usize]).map(|(number, any)| any.then_some(number));
            columns.push(typed(numbers.collect(), schema.field(columns.len()).data_type()));
        }
        columns.push(Arc::new(Int64Array::from_iter_values(groups.iter().map(|group| self.rows[*group as usize]))));
        RecordBatch::try_new(schema.clone(), columns).map_err(|e| internal(&e))
    }
}

impl Accumulator {
    /// Adds the values of rows of these groups, of which there are `all`.
    fn add(&mut self, values: &Values, groups: &[u32], all: usize) {
        let start = match self.function {
            Function::Count => (0, true),
            Function::Sum | Function::Rollup => (0, false),
            Function::Min => (i64::MAX, false),
            Function::Max => (i64::MIN, false),
        };
        self.numbers.resize(all, start);
        let nulls = values.nulls(groups.len());
        let numbers = match (values, self.function) {
            (_, Function::Count) | (Values::Texts { .. }, _) => &Int64Array::new(vec![1; groups.len()].into(), nulls),
            (Values::Same(value), _) => &Int64Array::new(vec![value.unwrap_or_default(); groups.len()].into(), nulls),
            (Values::Numbers(numbers), _) => numbers,
        };
        match self.function {
            Function::Count | Function::Sum => self.fold(numbers, groups, i64::checked_add),
            Function::Min => self.fold(numbers, groups, |a, b| Some(a.min(b))),
            Function::Max => self.fold(numbers, groups, |a, b| Some(a.max(b))),
            // Groupings with a roll-up never use a hash table.
            Function::Rollup => {}
        }
    }

    fn fold(&mut self, numbers: &Int64Array, groups: &[u32], with: impl Fn(i64, i64) -> Option<i64>) {
        let (so_far, carries) = (self.numbers.as_mut_slice(), &mut self.carries);
        let mut add = |group: u32, number: i64| {
            let before = so_far[group as usize].0;
            let after = with(before, number).unwrap_or_else(|| {
                carries.push((group, before));
                number
            });
            so_far[group as usize] = (after, true);
        };
        match numbers.nulls() {
            None => groups.iter().zip(numbers.values()).for_each(|(group, number)| add(*group, *number)),
            Some(nulls) => nulls.valid_indices().for_each(|row| add(groups[row], numbers.value(row))),
        }
    }
}
