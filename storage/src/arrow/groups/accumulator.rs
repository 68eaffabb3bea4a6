//! The state of one aggregate for all groups, and the loops that update it.

use super::values::Values;
use crate::arrow::block::Summary;
use arrow_buffer::BooleanBuffer;
use common::partial_aggregate::{FloatPair, Function};

/// The groups of the rows that are added.
#[derive(Clone, Copy, Debug)]
pub(super) enum RowGroups<'a> {
    /// The group of each row.
    Each(&'a [u32]),
    /// So many rows of one group. With `selected`, only its rows count.
    One { group: u32, rows: usize, selected: Option<&'a BooleanBuffer> },
}

/// The state of one aggregate for all groups.
#[derive(Debug)]
pub(super) struct Accumulator {
    pub(super) function: Function,
    /// Among [`common::partial_aggregate::Grouping::columns`].
    pub(super) column: usize,
    /// By group: the result so far, and whether it has seen a value. A count holds the number of nulls, which are mostly few.
    numbers: Vec<(i64, bool)>,
    /// Sums that were set aside because the next value would have overflowed them, with their groups.
    pub(super) carries: Vec<(u32, i64)>,
    /// Whether the values are the bits of floats. `numbers` then has the bits of a sum, or the [`float_rank`] of an extreme.
    is_float: bool,
    /// By group: the rounding error of a sum of floats.
    errors: Vec<f64>,
}

impl Accumulator {
    pub(super) fn new(function: Function, column: usize, is_float: bool) -> Self {
        Self { function, column, numbers: Vec::new(), carries: Vec::new(), is_float, errors: Vec::new() }
    }

    /// Turns the rounding errors into carries, after the last row.
    pub(super) fn carry_errors(&mut self) {
        let errors = (0..).zip(self.errors.drain(..)).filter(|(_, error)| *error != 0.0);
        self.carries.extend(errors.map(|(group, error)| (group, error.to_bits().cast_signed())));
    }

    fn ranks_floats(&self) -> bool {
        self.is_float && matches!(self.function, Function::Min | Function::Max)
    }

    /// The result for a group of so many rows.
    pub(super) fn result(&self, group: u32, rows: i64) -> Option<i64> {
        let (number, any) = self.numbers[group as usize];
        let number = if self.ranks_floats() { flip_negative(number) } else { number };
        if self.function == Function::Count { Some(rows - number) } else { any.then_some(number) }
    }

    /// Adds the values of some rows. There are `all` groups. Rows of the group `all` are discarded.
    pub(super) fn add(&mut self, values: &Values, groups: RowGroups<'_>, all: usize) {
        let start = match self.function {
            Function::Count | Function::Sum | Function::Rollup => 0,
            Function::Min => i64::MAX,
            Function::Max => i64::MIN,
        };
        self.numbers.resize(all + 1, (start, false));
        let carries = self.carries.len();
        let ranks = self.ranks_floats().then(|| float_ranks(values)).flatten();
        let values = ranks.as_ref().unwrap_or(values);
        match groups {
            _ if self.is_float && self.function == Function::Sum => {
                self.errors.resize(all + 1, 0.0);
                self.add_floats(values, groups);
                self.errors.truncate(all);
            }
            RowGroups::Each(groups) => self.add_each(values, groups),
            RowGroups::One { group, rows, selected } => {
                let partials = self.reduce(values, rows, selected);
                self.fold(partials.into_iter().map(|partial| (group, partial)));
            }
        }
        self.numbers.truncate(all);
        if self.carries.len() > carries {
            self.carries.retain(|(group, _)| (*group as usize) < all);
        }
    }

    fn add_floats(&mut self, values: &Values, groups: RowGroups<'_>) {
        // In any other form, a summed column has only nulls.
        let Values::Numbers(floats) = values else { return };
        let (bits, valid): (&[i64], _) = (floats.values(), values.nulls(floats.len()).map(|nulls| nulls.into_inner()));
        match (groups, valid) {
            (RowGroups::Each(groups), None) => self.fold_floats(groups.iter().copied().zip(bits.iter().copied())),
            (RowGroups::Each(groups), Some(valid)) => self.fold_floats(valid.set_indices().map(|row| (groups[row], bits[row]))),
            (RowGroups::One { group, selected, .. }, valid) => match valid.into_iter().chain(selected.cloned()).reduce(|a, b| &a & &b) {
                None => self.fold_floats(bits.iter().map(|bits| (group, *bits))),
                Some(valid) => self.fold_floats(valid.set_indices().map(|row| (group, bits[row]))),
            },
        }
    }

    /// A value that cannot be added exactly becomes a carry.
    fn fold_floats(&mut self, floats: impl Iterator<Item = (u32, i64)>) {
        let (sums, errors) = (self.numbers.as_mut_slice(), self.errors.as_mut_slice());
        for (group, bits) in floats {
            let (sum, error) = (&mut sums[group as usize], &mut errors[group as usize]);
            let mut pair = FloatPair { high: f64::from_bits(sum.0.cast_unsigned()), low: *error };
            if !pair.try_add(f64::from_bits(bits.cast_unsigned())) {
                self.carries.push((group, bits));
            }
            (*sum, *error) = ((pair.high.to_bits().cast_signed(), true), pair.low);
        }
    }

    fn add_each(&mut self, values: &Values, groups: &[u32]) {
        match (values, values.nulls(groups.len())) {
            (_, nulls) if self.function == Function::Count => {
                if let Some(nulls) = nulls {
                    self.fold((!nulls.inner()).set_indices().map(|row| (groups[row], 1)));
                }
            }
            (Values::Numbers(numbers), None) => self.fold(groups.iter().copied().zip(numbers.values().iter().copied())),
            (Values::Numbers(numbers), Some(nulls)) => {
                let numbers: &[i64] = numbers.values();
                self.fold(nulls.valid_indices().map(|row| (groups[row], numbers[row])));
            }
            (Values::Same(Some(number)), _) => self.fold(groups.iter().map(|group| (*group, *number))),
            // Strings are only counted, and a summary is only made for one group.
            (Values::Same(None) | Values::Texts { .. } | Values::Summary(_), _) => {}
        }
    }

    /// A few numbers that change a group as all these rows do.
    fn reduce(&self, values: &Values, rows: usize, selected: Option<&BooleanBuffer>) -> Vec<i64> {
        if let Values::Summary(Summary { nulls, extremes }) = *values {
            return match (self.function, extremes) {
                (Function::Count, _) => vec![nulls as i64],
                (_, extremes) => extremes.map_or_else(Vec::new, |(lowest, highest)| vec![lowest, highest]),
            };
        }
        let valid = match (values.nulls(rows), selected) {
            (Some(nulls), Some(selected)) => Some(nulls.inner() & selected),
            (Some(nulls), None) => Some(nulls.into_inner()),
            (None, selected) => selected.cloned(),
        };
        let count = valid.as_ref().map_or(rows, BooleanBuffer::count_set_bits);
        match (self.function, values) {
            (Function::Count, _) => vec![(selected.map_or(rows, BooleanBuffer::count_set_bits) - count) as i64],
            _ if count == 0 => Vec::new(),
            (Function::Sum, Values::Numbers(numbers)) => terms(sum(numbers.values(), valid.as_ref(), count)),
            (Function::Sum, Values::Same(Some(number))) => terms(i128::from(*number) * count as i128),
            (Function::Min, Values::Numbers(numbers)) => vec![extreme(numbers.values(), valid.as_ref(), i64::MAX, i64::min)],
            (Function::Max, Values::Numbers(numbers)) => vec![extreme(numbers.values(), valid.as_ref(), i64::MIN, i64::max)],
            (_, Values::Same(Some(number))) => vec![*number],
            _ => Vec::new(),
        }
    }

    fn fold(&mut self, numbers: impl Iterator<Item = (u32, i64)>) {
        match self.function {
            Function::Count | Function::Sum => self.fold_with(numbers, i64::checked_add),
            Function::Min => self.fold_with(numbers, |a, b| Some(a.min(b))),
            Function::Max => self.fold_with(numbers, |a, b| Some(a.max(b))),
            // Groupings with a roll-up never use a hash table.
            Function::Rollup => {}
        }
    }

    fn fold_with(&mut self, numbers: impl Iterator<Item = (u32, i64)>, with: impl Fn(i64, i64) -> Option<i64>) {
        let (so_far, carries) = (self.numbers.as_mut_slice(), &mut self.carries);
        numbers.for_each(|(group, number)| {
            let before = so_far[group as usize].0;
            let after = with(before, number).unwrap_or_else(|| {
                carries.push((group, before));
                number
            });
            so_far[group as usize] = (after, true);
        });
    }
}

/// Maps the bits of floats to integers in the same order, and back.
fn flip_negative(bits: i64) -> i64 {
    bits ^ ((bits >> 63) & i64::MAX)
}

/// An integer in the order of [`Function::Max`].
fn float_rank(bits: i64) -> i64 {
    if f64::from_bits(bits.cast_unsigned()).is_nan() { f64::NAN.to_bits().cast_signed() } else { flip_negative(bits) }
}

/// `None` if there are only nulls.
fn float_ranks(values: &Values) -> Option<Values> {
    match values {
        Values::Numbers(bits) => Some(Values::Numbers(bits.unary(float_rank))),
        Values::Summary(summary) => {
            let extremes = summary.extremes.map(|(lowest, highest)| (float_rank(lowest), float_rank(highest)));
            Some(Values::Summary(Summary { extremes, ..*summary }))
        }
        Values::Same(_) | Values::Texts { .. } => None,
    }
}

/// The exact sum of the `count` valid numbers.
fn sum(numbers: &[i64], valid: Option<&BooleanBuffer>, count: usize) -> i128 {
    let sum_at = |rows: &BooleanBuffer| rows.set_indices().map(|row| i128::from(numbers[row])).sum::<i128>();
    match valid {
        None => sum_all(numbers),
        Some(valid) if count * 2 < numbers.len() => sum_at(valid),
        Some(valid) => sum_all(numbers) - sum_at(&!valid),
    }
}

/// The exact sum of fewer than 2^32 numbers. Their halves are added apart, which needs no overflow check and is vectorized.
fn sum_all(numbers: &[i64]) -> i128 {
    let (high, low) = numbers.iter().fold((0_u64, 0_u64), |(high, low), number| {
        let biased = (number ^ i64::MIN).cast_unsigned();
        (high + (biased >> 32), low + (biased & 0xFFFF_FFFF))
    });
    (i128::from(high) << 32) + i128::from(low) + numbers.len() as i128 * i128::from(i64::MIN)
}

/// At least one number of 64 bits, and as many as it takes to add up to `sum`.
fn terms(mut sum: i128) -> Vec<i64> {
    let mut terms = Vec::new();
    while terms.is_empty() || sum != 0 {
        let term = sum.clamp(i128::from(i64::MIN), i128::from(i64::MAX));
        terms.push(term as i64);
        sum -= term;
    }
    terms
}

fn extreme(numbers: &[i64], valid: Option<&BooleanBuffer>, start: i64, better: impl Fn(i64, i64) -> i64) -> i64 {
    match valid {
        None => numbers.iter().copied().fold(start, better),
        Some(valid) if valid.count_set_bits() * 16 > numbers.len() * 15 => {
            valid.set_slices().fold(start, |best, (from, to)| numbers[from..to].iter().copied().fold(best, &better))
        }
        Some(valid) => valid.set_indices().map(|row| numbers[row]).fold(start, better),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn sums_are_exact_whatever_lies_under_nulls(
            rows in prop::collection::vec((prop_oneof![any::<i64>(), Just(i64::MIN), Just(i64::MAX)], any::<bool>()), 0..100),
        ) {
            let (numbers, valid): (Vec<i64>, Vec<bool>) = rows.iter().copied().unzip();
            let valid = BooleanBuffer::from(valid);
            let expected: i128 = rows.iter().filter(|(_, is_valid)| *is_valid).map(|(number, _)| i128::from(*number)).sum();
            let found = terms(sum(&numbers, Some(&valid), valid.count_set_bits()));
            prop_assert_eq!(found.into_iter().map(i128::from).sum::<i128>(), expected);
        }
    }
}
