//! Flat integer encodings: plain, constant, frame of reference and delta. They contain no other encoding.
//!
//! [`super::integers`] lists their bytes.

use super::choice::{Shape, span};
use super::pack::{check_width, pack, packed_len, unpack, unpack_one, width_of};
use crate::codec::{Damaged, Input, Result, put_i64};
use std::ops::Range;

const PLAIN: u8 = 0;
const CONSTANT: u8 = 1;
pub(super) const PACKED: u8 = 2;
const STEPS: u8 = 3;

/// Up to so many values are unpacked one by one.
const FEW_VALUES: usize = 16;

/// Appends `values` with their tag.
pub(super) fn encode_flat(values: &[i64], shape: &Shape, out: &mut Vec<u8>) {
    match values {
        [] => out.push(PLAIN),
        [first, ..] if shape.min == shape.max => {
            out.push(CONSTANT);
            put_i64(out, *first);
        }
        [first, ..] if shape.steps_bytes() < shape.packed_bytes() => encode_steps(*first, values, shape, out),
        _ if shape.width() == u64::BITS => {
            out.push(PLAIN);
            values.iter().for_each(|v| out.extend_from_slice(&v.to_le_bytes()));
        }
        _ => {
            out.push(PACKED);
            put_i64(out, shape.min);
            out.push(shape.width() as u8);
            pack(values.iter().map(|&v| span(shape.min, v)), shape.width(), out);
        }
    }
}

fn encode_steps(first: i64, values: &[i64], shape: &Shape, out: &mut Vec<u8>) {
    let width = width_of(span(shape.min_step, shape.max_step));
    out.push(STEPS);
    put_i64(out, first);
    put_i64(out, shape.min_step);
    out.push(width as u8);
    let above = values.windows(2).map(|pair| span(shape.min_step, pair[1].wrapping_sub(pair[0])));
    pack(above, width, out);
}

/// Reads a tag, and a range of the `count` values that follow it.
pub(super) fn take_flat(input: &mut Input<'_>, count: usize, range: &Range<usize>) -> Result<Vec<i64>> {
    let tag = input.u8()?;
    decode_flat(tag, input, count, range)
}

pub(super) fn decode_flat(tag: u8, input: &mut Input<'_>, count: usize, range: &Range<usize>) -> Result<Vec<i64>> {
    match tag {
        PLAIN => {
            let (words, _) = input.take(count * 8)?.as_chunks::<8>();
            Ok(words[range.clone()].iter().map(|word| i64::from_le_bytes(*word)).collect())
        }
        CONSTANT => Ok(vec![input.i64()?; range.len()]),
        PACKED => {
            let least = input.i64()?;
            take_above(input, least, count, range)
        }
        STEPS => decode_steps(input, count, range),
        _ => Err(Damaged("an encoding of integers that this build does not know")),
    }
}

fn decode_steps(input: &mut Input<'_>, count: usize, range: &Range<usize>) -> Result<Vec<i64>> {
    let (first, least) = (input.i64()?, input.i64()?);
    let Some(steps) = count.checked_sub(1) else { return Ok(Vec::new()) };
    let steps = take_above(input, least, steps, &(0..range.end.saturating_sub(1)))?;
    if range.is_empty() {
        return Ok(Vec::new());
    }
    let (before, inside) = steps.split_at(range.start);
    let mut value = before.iter().fold(first, |value, step| value.wrapping_add(*step));
    let mut out = Vec::with_capacity(range.len());
    out.push(value);
    out.extend(inside.iter().map(|step| {
        value = value.wrapping_add(*step);
        value
    }));
    Ok(out)
}

/// [`take_packed`] of values that are stored as their distance from `least`.
pub(super) fn take_above(input: &mut Input<'_>, least: i64, count: usize, range: &Range<usize>) -> Result<Vec<i64>> {
    take_packed(input, count, range, move |above| least.wrapping_add(above as i64))
}

/// Reads a width and `count` packed values, and returns `map` of those in the range.
pub(super) fn take_packed<T: Copy + Default>(
    input: &mut Input<'_>,
    count: usize,
    range: &Range<usize>,
    map: impl Fn(u64) -> T + Copy,
) -> Result<Vec<T>> {
    let width = check_width(input.u8()?)?;
    let packed = input.take(packed_len(count, width))?;
    if range.len() <= FEW_VALUES {
        return Ok(range.clone().map(|at| map(unpack_one(packed, width, at))).collect());
    }
    // Every eighth value begins a byte.
    let from = range.start / 8 * 8;
    let mut out = vec![T::default(); range.end - from];
    unpack(&packed[packed_len(from, width)..packed_len(range.end, width)], width, &mut out, map);
    out.drain(..range.start - from);
    Ok(out)
}
