//! Composite streams: the composite values of a chunk, transposed into one float stream for each key.
//!
//! A bucket of a histogram thus compresses like a counter, and a new bucket does not start a new chunk.

use super::{floats, integers};
use series_model::binary::{Reader, put_varint};
use series_model::{Composite, CompositeBuilder, Error, Result};
use std::collections::BTreeMap;

/// The versions that have a key, and their numbers.
#[derive(Default)]
struct Column {
    positions: Vec<i64>,
    numbers: Vec<f64>,
}

/// Appends the stream of a chunk of `count` versions. It is empty if no version has a composite value.
pub(crate) fn encode(composites: &[Option<Composite>], count: usize, out: &mut Vec<u8>) {
    let mut columns: BTreeMap<u64, Column> = BTreeMap::new();
    for (position, composite) in (0..).zip(composites) {
        for (key, number) in composite.iter().flat_map(Composite::fields) {
            let column = columns.entry(key).or_default();
            column.positions.push(position);
            column.numbers.push(number);
        }
    }
    let mut previous = 0;
    for (key, mut column) in columns {
        put_varint(out, key - std::mem::replace(&mut previous, key));
        put_varint(out, (count - column.numbers.len()) as u64);
        if column.numbers.len() < count {
            integers::encode(&mut column.positions, out);
        }
        floats::encode(&column.numbers, out);
    }
}

/// Appends the values of `count` versions, which must be at least one. The caller bounds `count`.
pub(crate) fn decode(stream: &[u8], count: usize, out: &mut Vec<Option<Composite>>) -> Result<()> {
    let (mut reader, mut builders) = (Reader(stream), vec![CompositeBuilder::default(); count]);
    let (mut key, mut numbers) = (0u64, Vec::new());
    while !reader.is_empty() {
        key = key.wrapping_add(reader.varint()?);
        let present = count - reader.at_most(count - 1)?;
        let positions = if present < count { integers::decode_vec(&mut reader, present)? } else { (0..count as i64).collect() };
        floats::decode(&mut reader, present, &mut numbers)?;
        for (position, number) in positions.into_iter().zip(numbers.drain(..)) {
            let pushed = builders.get_mut(position as usize).and_then(|builder| builder.push(key, number).ok());
            pushed.ok_or_else(|| Error::corrupt("a field of a composite value is out of order or out of range"))?;
        }
    }
    out.extend(builders.into_iter().map(CompositeBuilder::finish));
    Ok(())
}
