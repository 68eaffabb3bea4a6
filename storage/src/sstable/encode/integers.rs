//! Integers of 64 bits: also the bits of floats, and the lengths and codes of strings.
//!
//! | tag | then |
//! |---|---|
//! | 0 plain | 8 bytes a value |
//! | 1 constant | the value, svarint |
//! | 2 packed | least value svarint · width u8 · each value above the least, packed |
//! | 3 steps | first value svarint · least step svarint · width u8 · each step above the least, packed |
//! | 4 runs | number varint · values · lengths |
//! | 5 dictionary | number varint · values · width u8 · codes, packed |
//! | 6 decimals | see [`super::decimals`] |
//! | 7 patched | see [`super::patched`] |
//! | 8 scaled | least value svarint · factor varint · each value above the least, divided by the factor |
//!
//! Tags 0 to 3 are *flat*, and all but 6 and 8 are *whole*. The parts of 4, 5 and 7 are flat and those of 6 and 8 are whole, so that damage
//! cannot nest them without end. Tags 7 and 8 need SSTable version 5.
//!
//! Every decoder takes a range of the values, which lies within their count. It consumes the entire encoding.

use super::choice::{Shape, common_factor, span};
use super::whole::{decode_whole, encode_whole, is_worth_refining, take_whole, whole_bytes};
use super::{check_count, decimals};
use crate::codec::{Input, Result, put_i64, put_u64};
use crate::format::SstableVersion;
use std::ops::Range;

const DECIMALS: u8 = 6;
const SCALED: u8 = 8;

/// Appends `values` in the encoding that is smallest by estimate, of those that every version has.
pub(in crate::sstable) fn encode_ints(values: &[i64], out: &mut Vec<u8>) {
    encode_ints_as(SstableVersion::V4, values, out);
}

/// Appends `values` in the encoding of `version` that is smallest by estimate.
pub(in crate::sstable) fn encode_ints_as(version: SstableVersion, values: &[i64], out: &mut Vec<u8>) {
    let shape = Shape::of(values);
    if shape.width() > decimals::MIN_BITS
        && let Some(found) = decimals::find(values)
        && found.bytes() < whole_bytes(&shape)
    {
        out.push(DECIMALS);
        return found.encode(version, out);
    }
    if is_worth_refining(version, &shape)
        && let Some(factor) = common_factor(values, shape.min)
    {
        out.push(SCALED);
        put_i64(out, shape.min);
        put_u64(out, factor);
        let scaled: Vec<i64> = values.iter().map(|&value| (span(shape.min, value) / factor) as i64).collect();
        return encode_whole(version, &scaled, &Shape::of(&scaled), out);
    }
    encode_whole(version, values, &shape, out);
}

/// Reads `count` integers.
///
/// # Errors
/// `Damaged` if the bytes end early or are no encoding, and for more than [`super::MAX_VALUES`].
pub(in crate::sstable) fn decode_ints(input: &mut Input<'_>, count: usize) -> Result<Vec<i64>> {
    decode_int_range(input, count, &(0..count))
}

/// Reads a range of `count` integers. Damage outside the range may go unnoticed.
///
/// # Errors
/// As [`decode_ints`].
pub(in crate::sstable) fn decode_int_range(input: &mut Input<'_>, count: usize, range: &Range<usize>) -> Result<Vec<i64>> {
    check_count(count)?;
    match input.u8()? {
        DECIMALS => decimals::decode(input, count, range),
        SCALED => {
            let (least, factor) = (input.i64()?, input.u64()? as i64);
            let mut values = take_whole(input, count, range)?;
            for value in &mut values {
                *value = least.wrapping_add(value.wrapping_mul(factor));
            }
            Ok(values)
        }
        tag => decode_whole(tag, input, count, range),
    }
}
