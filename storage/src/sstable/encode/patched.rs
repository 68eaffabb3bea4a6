//! Patched frame of reference (PFOR): packs the low bits of every value, and stores the high bits only of the values that have any.
//! After Zukowski, Héman, Nes, Boncz: "Super-Scalar RAM-CPU Cache Compression", 2006.
//!
//! It suits outliers, and columns in which most values equal the minimum, such as discounts of 0.
//!
//! ```text
//! least value svarint · width u8 · the low bits of each value above the least, packed
//! number of patches varint · their positions: a bitmap if more than an eighth of the values have one, else flat · their high bits, flat
//! ```

use super::booleans::{bitmap_bytes, put_bitmap, take_bitmap};
use super::choice::{Shape, span};
use super::flat::{encode_flat, take_above, take_flat};
use super::pack::{pack, packed_len, width_of};
use super::take_distinct;
use crate::codec::{Damaged, Input, Result, put_i64, put_u64};
use arrow_buffer::BooleanBuffer;
use std::ops::Range;

/// The bytes beside packed values and positions, about.
const HEAD_BYTES: usize = 32;
/// The widest packing below 64 bits.
const MAX_LOW_BITS: u32 = 57;

/// The best split of some values into low and high bits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patched {
    least: i64,
    width: u32,
    /// The size of the encoding, about.
    pub(super) bytes: usize,
}

fn has_bitmap(patches: usize, count: usize) -> bool {
    patches * 8 > count
}

impl Patched {
    /// Chooses the width from a histogram of the values' bit lengths.
    pub(super) fn plan(values: &[i64], shape: &Shape) -> Self {
        let mut of_length = [0_usize; 65];
        for &value in values {
            of_length[(u64::BITS - span(shape.min, value).leading_zeros()) as usize] += 1;
        }
        let (count, full) = (values.len(), shape.width());
        let (mut best, mut patches) = (Self { least: shape.min, width: 0, bytes: usize::MAX }, count);
        for width in 0..=full.min(MAX_LOW_BITS) {
            patches -= of_length[width as usize];
            let gap_bits = width_of((count / patches.max(1)) as u64) + 3;
            let positions = if has_bitmap(patches, count) { bitmap_bytes(count) } else { packed_len(patches, gap_bits) };
            let bytes = HEAD_BYTES + packed_len(count, width) + positions + packed_len(patches, full - width);
            if bytes < best.bytes {
                best = Self { width, bytes, ..best };
            }
        }
        best
    }

    /// Appends the values of the plan.
    pub(super) fn encode(self, values: &[i64], out: &mut Vec<u8>) {
        let Self { least, width, .. } = self;
        put_i64(out, least);
        out.push(width as u8);
        pack(values.iter().map(|&value| span(least, value) & ((1_u64 << width) - 1)), width, out);
        let high = |at: usize| span(least, values[at]) >> width;
        let patched = BooleanBuffer::collect_bool(values.len(), |at| high(at) != 0);
        let patches: Vec<i64> = patched.set_indices().map(|at| high(at) as i64).collect();
        put_u64(out, patches.len() as u64);
        if has_bitmap(patches.len(), values.len()) {
            put_bitmap(&patched, out);
        } else {
            let positions: Vec<i64> = patched.set_indices().map(|at| at as i64).collect();
            encode_flat(&positions, &Shape::of(&positions), out);
        }
        encode_flat(&patches, &Shape::of(&patches), out);
    }
}

/// Reads a range of `count` values.
pub(super) fn decode(input: &mut Input<'_>, count: usize, range: &Range<usize>) -> Result<Vec<i64>> {
    let least = input.i64()?;
    let mut ahead = *input;
    let width = u32::from(ahead.u8()?);
    let mut out = take_above(input, least, count, range)?;
    let patches = take_distinct(input, count)?;
    let (first, positions) = take_positions(input, (patches, count), range)?;
    let high = take_flat(input, patches, &(first..first + positions.len()))?;
    for (at, high) in positions.into_iter().zip(high) {
        out[at] = out[at].wrapping_add(high.unbounded_shl(width));
    }
    Ok(out)
}

/// The number of patches before the range, and the positions of those in it, counted from its start.
fn take_positions(input: &mut Input<'_>, (patches, count): (usize, usize), range: &Range<usize>) -> Result<(usize, Vec<usize>)> {
    let misfit = Damaged("the patches of integers do not fit their values");
    if has_bitmap(patches, count) {
        let patched = take_bitmap(input, count)?;
        if patched.count_set_bits() != patches {
            return Err(misfit);
        }
        let inside = patched.slice(range.start, range.len());
        return Ok((patched.slice(0, range.start).count_set_bits(), inside.set_indices().collect()));
    }
    let all = take_flat(input, patches, &(0..patches))?;
    if !all.is_sorted_by(|a, b| a < b) || all.iter().any(|at| !(0..count as i64).contains(at)) {
        return Err(misfit);
    }
    let before = |end: usize| all.partition_point(|at| (*at as usize) < end);
    let first = before(range.start);
    Ok((first, all[first..before(range.end)].iter().map(|at| *at as usize - range.start).collect()))
}
