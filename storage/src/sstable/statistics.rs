//! Bounds of the values of declared columns in a block.

use super::block::cells::CellValues;
use super::block::column::Values;
use super::index::{ColumnBounds, PREFIX_BYTES, ValueBounds};
use super::layout::Kind;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;

/// Gathers the bounds of one block.
#[derive(Debug, Default)]
pub(super) struct BlockBounds {
    columns: BTreeMap<u32, Gathered>,
}

#[derive(Debug)]
struct Gathered {
    rows: usize,
    values: Option<ValueBounds>,
}

impl BlockBounds {
    /// Sees the entries of a column's page.
    pub(super) fn see_page(&mut self, place: u32, kind: Kind, values: &CellValues, entries: Range<usize>) {
        let rows = entries.len();
        let found = match (values, kind) {
            (CellValues::Fixed8(list), Kind::Float) => floats(&list[entries]),
            (CellValues::Fixed8(list), _) => ints(&list[entries]),
            (CellValues::Bool(list), _) => {
                let list = &list[entries];
                list.iter()
                    .copied()
                    .reduce(|a, b| a & b)
                    .zip(list.iter().copied().reduce(|a, b| a | b))
                    .map(|(a, b)| ValueBounds::Bool(a, b))
            }
            (CellValues::Decimal(list), _) => {
                extremes(list[entries].iter().copied()).map(|(low, high)| prefixes(&Values::decimal_cell(low), &Values::decimal_cell(high)))
            }
            (CellValues::Var(..), _) => strings(values, entries),
        };
        self.add(place, rows, found);
    }

    /// Sees a cell of the overflow. `new`: no other cell of that row and column was seen.
    pub(super) fn see_cell(&mut self, place: u32, kind: Kind, value: Option<&[u8]>, new: bool) {
        let found = value.and_then(|value| of_one(kind, value));
        self.add(place, usize::from(new), Some(found.unwrap_or(ValueBounds::Unknown)));
    }

    fn add(&mut self, place: u32, rows: usize, found: Option<ValueBounds>) {
        let column = self.columns.entry(place).or_insert(Gathered { rows: 0, values: None });
        column.rows += rows;
        column.values = match (column.values.take(), found) {
            (Some(a), Some(b)) => Some(join(a, b)),
            (a, b) => a.or(b),
        };
    }

    /// The bounds in a block of so many rows.
    pub(super) fn finish(self, rows: usize) -> Vec<ColumnBounds> {
        let bounds = |(place, g): (u32, Gathered)| ColumnBounds {
            place,
            nulls: rows.saturating_sub(g.rows) as u32,
            values: g.values.unwrap_or(ValueBounds::Unknown),
        };
        self.columns.into_iter().map(bounds).collect()
    }
}

/// The least and the greatest value.
fn extremes(mut values: impl Iterator<Item = i64>) -> Option<(i64, i64)> {
    let first = values.next()?;
    Some(values.fold((first, first), |(low, high), value| (low.min(value), high.max(value))))
}

fn ints(values: &[i64]) -> Option<ValueBounds> {
    extremes(values.iter().copied()).map(|(low, high)| ValueBounds::Int(low, high))
}

/// Doubles by their bits, compared as integers: the total order. It is its own inverse.
fn ordered(bits: i64) -> i64 {
    bits ^ (((bits >> 63) as u64) >> 1) as i64
}

fn floats(values: &[i64]) -> Option<ValueBounds> {
    let float = |key: i64| f64::from_bits(ordered(key) as u64);
    extremes(values.iter().map(|bits| ordered(*bits))).map(|(low, high)| ValueBounds::Float(float(low), float(high)))
}

/// The bounds of byte strings. A zero-padded prefix and its length sort as the prefix does, and compare without a call.
fn strings(values: &CellValues, entries: Range<usize>) -> Option<ValueBounds> {
    const WIDTH: usize = size_of::<u128>();
    const { assert!(PREFIX_BYTES <= WIDTH) };
    let CellValues::Var(ends, data) = values else { return None };
    let mut start = entries.start.checked_sub(1).map_or(0, |before| ends[before] as usize);
    let mut keys = ends[entries].iter().map(|end| {
        let (rest, length) = (&data[start..], (*end as usize - start).min(WIDTH));
        start = *end as usize;
        let bytes = rest.first_chunk().copied().unwrap_or_else(|| std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0)));
        (u128::from_be_bytes(bytes) & !u128::MAX.unbounded_shr(8 * length as u32), length)
    });
    let first = keys.next()?;
    let (low, high) =
        keys.fold((first, first), |(low, high), key| (if key < low { key } else { low }, if key > high { key } else { high }));
    Some(prefixes(&low.0.to_be_bytes()[..low.1], &high.0.to_be_bytes()[..high.1]))
}

fn prefixes(lowest: &[u8], highest: &[u8]) -> ValueBounds {
    let cut = |value: &[u8]| Bytes::copy_from_slice(&value[..value.len().min(PREFIX_BYTES)]);
    ValueBounds::Prefix(cut(lowest), cut(highest))
}

fn of_one(kind: Kind, value: &[u8]) -> Option<ValueBounds> {
    let int = || <[u8; 8]>::try_from(value).ok().map(i64::from_be_bytes);
    match (kind, value) {
        (Kind::Int, _) => ints(&[int()?]),
        (Kind::Float, _) => floats(&[int()?]),
        (Kind::Bool, [byte @ (0 | 1)]) => Some(ValueBounds::Bool(*byte == 1, *byte == 1)),
        (Kind::Bool, _) => None,
        (Kind::Bytes, _) => Some(prefixes(value, value)),
    }
}

fn join(a: ValueBounds, b: ValueBounds) -> ValueBounds {
    use ValueBounds::{Bool, Float, Int, Prefix, Unknown};
    match (a, b) {
        (Int(a, b), Int(c, d)) => Int(a.min(c), b.max(d)),
        (Float(a, b), Float(c, d)) => Float(if a.total_cmp(&c).is_le() { a } else { c }, if b.total_cmp(&d).is_ge() { b } else { d }),
        (Bool(a, b), Bool(c, d)) => Bool(a & c, b | d),
        (Prefix(a, b), Prefix(c, d)) => Prefix(a.min(c), b.max(d)),
        _ => Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn string_bounds_are_the_prefixes_of_the_extremes(all in prop::collection::vec(prop::collection::vec(0_u8..2, 0..20), 2..12)) {
            let mut values = CellValues::Var(Vec::new(), Vec::new());
            prop_assert!(all.iter().all(|value| values.push(value)));
            let expected = prefixes(all[1..].iter().min().unwrap(), all[1..].iter().max().unwrap());
            prop_assert_eq!(strings(&values, 1..all.len()), Some(expected));
        }
    }
}
