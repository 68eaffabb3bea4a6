//! DataFusion accumulators over any [`State`]. Partial results travel between stages as one binary column.

use super::states::{Call, State};
use super::words;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, LargeBinaryBuilder};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use std::collections::{BTreeSet, VecDeque};
use std::marker::PhantomData;
use std::sync::Arc;

/// A sliding frame of at most this many values is added up in row order, which rounds floats exactly as PostgreSQL does.
const SMALL_FRAME: usize = 32;
const WORD_BYTES: usize = size_of::<i128>();

fn fold<'a, S: State>(values: impl IntoIterator<Item = &'a i128>) -> S {
    let mut state = S::default();
    values.into_iter().for_each(|word| state.add(*word));
    state
}

fn result<S: State>(state: &S, call: &Call) -> Result<ScalarValue> {
    ScalarValue::try_from_array(words::to_array(vec![state.finish(call)?], &call.output).as_ref(), 0)
}

/// One aggregate over all rows, or over a frame that only grows.
#[derive(Debug)]
pub(super) struct Plain<S> {
    call: Call,
    state: S,
}

impl<S: State> Plain<S> {
    pub(super) fn new(call: Call) -> Self {
        Self { call, state: S::default() }
    }
}

impl<S: State> Accumulator for Plain<S> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let state = &mut self.state;
        words::for_each(&values[0], &self.call.input, |_, word| state.add(word))
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        result(&self.state, &self.call)
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let mut bytes = Vec::new();
        self.state.write(&mut bytes);
        Ok(vec![ScalarValue::LargeBinary(Some(bytes))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for bytes in states[0].as_binary::<i64>().iter().flatten() {
            self.state.merge(&S::read(bytes));
        }
        Ok(())
    }
}

/// One aggregate over the distinct values.
#[derive(Debug)]
pub(super) struct Distinct<S> {
    call: Call,
    /// Ordered, so that the sum of floats is repeatable.
    values: BTreeSet<i128>,
    state: PhantomData<S>,
}

impl<S: State> Distinct<S> {
    pub(super) fn new(call: Call) -> Self {
        Self { call, values: BTreeSet::new(), state: PhantomData }
    }
}

impl<S: State> Accumulator for Distinct<S> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let seen = &mut self.values;
        words::for_each(&values[0], &self.call.input, |_, word| {
            seen.insert(word);
        })
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        result(&fold::<S>(&self.values), &self.call)
    }

    fn size(&self) -> usize {
        // The nodes of the tree are at least half full.
        size_of::<Self>() + self.values.len() * 2 * WORD_BYTES
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::LargeBinary(Some(self.values.iter().flat_map(|word| word.to_le_bytes()).collect()))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for bytes in states[0].as_binary::<i64>().iter().flatten() {
            self.values.extend(bytes.as_chunks::<WORD_BYTES>().0.iter().map(|word| i128::from_le_bytes(*word)));
        }
        Ok(())
    }
}

/// One aggregate over a sliding window frame. It is the two-stack queue: a row costs amortized constant time, and no value is subtracted.
#[derive(Debug)]
pub(super) struct Sliding<S> {
    call: Call,
    /// The values of the frame, oldest first.
    values: VecDeque<i128>,
    /// One state for each of the oldest values, from that value to the newest of them. The last state is that of the oldest value.
    older: Vec<S>,
    /// The state of the values that `older` does not cover.
    newer: S,
}

impl<S: State> Sliding<S> {
    pub(super) fn new(call: Call) -> Self {
        Self { call, values: VecDeque::new(), older: Vec::new(), newer: S::default() }
    }

    fn remove_oldest(&mut self) {
        if self.older.is_empty() {
            let mut suffix = S::default();
            for word in self.values.iter().rev() {
                let mut state = fold::<S>([word]);
                state.merge(&suffix);
                self.older.push(state);
                suffix = state;
            }
            self.newer = S::default();
        }
        self.older.pop();
        self.values.pop_front();
    }
}

impl<S: State> Accumulator for Sliding<S> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let (frame, newer) = (&mut self.values, &mut self.newer);
        words::for_each(&values[0], &self.call.input, |_, word| {
            frame.push_back(word);
            newer.add(word);
        })
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for _ in 0..values[0].len() - values[0].logical_null_count() {
            self.remove_oldest();
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let state = if self.call.is_distinct {
            fold::<S>(self.values.iter().collect::<BTreeSet<&i128>>())
        } else if self.call.input.is_floating() && self.values.len() <= SMALL_FRAME {
            fold::<S>(&self.values)
        } else {
            let mut state = self.older.last().copied().unwrap_or_default();
            state.merge(&self.newer);
            state
        };
        result(&state, &self.call)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.values.capacity() * WORD_BYTES + self.older.capacity() * size_of::<S>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a window frame has no partial state")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        internal_err!("a window frame has no partial state")
    }
}

/// One aggregate for each group of a `GROUP BY`.
pub(super) struct Grouped<S> {
    call: Call,
    states: Vec<S>,
}

impl<S: State> Grouped<S> {
    pub(super) fn new(call: Call) -> Self {
        Self { call, states: Vec::new() }
    }
}

pub(super) fn passes(filter: Option<&BooleanArray>, row: usize) -> bool {
    filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row))
}

fn serialize<S: State>(states: &[S]) -> Vec<ArrayRef> {
    let (mut builder, mut bytes) = (LargeBinaryBuilder::with_capacity(states.len(), size_of_val(states)), Vec::new());
    for state in states {
        bytes.clear();
        state.write(&mut bytes);
        builder.append_value(&bytes);
    }
    vec![Arc::new(builder.finish())]
}

impl<S: State> GroupsAccumulator for Grouped<S> {
    fn update_batch(&mut self, values: &[ArrayRef], groups: &[usize], filter: Option<&BooleanArray>, group_count: usize) -> Result<()> {
        self.states.resize(group_count, S::default());
        let states = self.states.as_mut_slice();
        words::for_each(&values[0], &self.call.input, |row, word| {
            if passes(filter, row) {
                states[groups[row]].add(word);
            }
        })
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let states = emit_to.take_needed(&mut self.states);
        let results = states.iter().map(|state| state.finish(&self.call)).collect::<Result<Vec<_>>>()?;
        Ok(words::to_array(results, &self.call.output))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(serialize(&emit_to.take_needed(&mut self.states)))
    }

    fn merge_batch(&mut self, values: &[ArrayRef], groups: &[usize], group_count: usize) -> Result<()> {
        self.states.resize(group_count, S::default());
        for (bytes, group) in values[0].as_binary::<i64>().iter().zip(groups) {
            if let Some(bytes) = bytes {
                self.states[*group].merge(&S::read(bytes));
            }
        }
        Ok(())
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let mut states = vec![S::default(); values[0].len()];
        words::for_each(&values[0], &self.call.input, |row, word| {
            if passes(filter, row) {
                states[row].add(word);
            }
        })?;
        Ok(serialize(&states))
    }

    fn size(&self) -> usize {
        self.states.capacity() * size_of::<S>()
    }
}
