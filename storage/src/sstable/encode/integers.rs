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

use super::choice::{Distinct, Shape, code_width, common_factor, distinct, span};
use super::flat::{decode_flat, encode_flat, take_flat, take_packed};
use super::pack::pack;
use super::patched::{self, Patched};
use super::{check_count, decimals, take_distinct};
use crate::codec::{Damaged, Input, Result, put_i64, put_u64};
use crate::format::SstableVersion;
use std::ops::Range;

const RUNS: u8 = 4;
const DICTIONARY: u8 = 5;
const DECIMALS: u8 = 6;
const PATCHED: u8 = 7;
const SCALED: u8 = 8;

/// Dictionaries with fewer values are indexed by a single byte.
const SMALL_DICTIONARY_SIZE: usize = 1 << u8::BITS;

/// Runs up to this length are written as if they were this long, which needs neither a call nor a branch.
const SHORT_RUN: usize = 8;

/// Up to this width nothing but runs is worth a try.
const NARROW_BITS: u32 = 4;

/// Smaller encodings are not worth a second pass over their values.
const MIN_REFINED_BYTES: usize = 64;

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

/// Whether to try the encodings that version 5 adds.
fn is_worth_refining(version: SstableVersion, shape: &Shape) -> bool {
    version >= SstableVersion::V5 && shape.width() > NARROW_BITS && whole_bytes(shape) >= MIN_REFINED_BYTES
}

/// Any encoding but decimals and scaled.
pub(super) fn encode_whole(version: SstableVersion, values: &[i64], shape: &Shape, out: &mut Vec<u8>) {
    let (flat, simple) = (flat_bytes(shape), whole_bytes(shape));
    // Patching takes a second pass to decode, so it must save an eighth.
    let patched = is_worth_refining(version, shape).then(|| Patched::plan(values, shape)).filter(|plan| plan.bytes * 8 <= simple * 7);
    let best = patched.map_or(simple, |plan| plan.bytes);
    if shape.width() > NARROW_BITS
        && best > shape.dictionary_bytes(2)
        && let Some(found) = distinct(values)
        && shape.dictionary_bytes(found.values.len()) < best
    {
        return encode_dictionary(&found, out);
    }
    match patched {
        Some(plan) => {
            out.push(PATCHED);
            plan.encode(values, out);
        }
        None if simple < flat => encode_runs(values, shape, out),
        None => encode_flat(values, shape, out),
    }
}

/// What [`encode_whole`] writes at most, about.
pub(super) fn whole_bytes(shape: &Shape) -> usize {
    flat_bytes(shape).min(shape.runs_bytes())
}

fn flat_bytes(shape: &Shape) -> usize {
    shape.packed_bytes().min(shape.steps_bytes())
}

fn encode_runs(values: &[i64], shape: &Shape, out: &mut Vec<u8>) {
    let (mut heads, mut lengths) = (Vec::with_capacity(shape.runs), Vec::with_capacity(shape.runs));
    for run in values.chunk_by(|a, b| a == b) {
        heads.push(run[0]);
        lengths.push(run.len() as i64);
    }
    out.push(RUNS);
    put_u64(out, heads.len() as u64);
    encode_flat(&heads, &Shape::of(&heads), out);
    encode_flat(&lengths, &Shape::of(&lengths), out);
}

fn encode_dictionary(found: &Distinct<i64>, out: &mut Vec<u8>) {
    out.push(DICTIONARY);
    put_u64(out, found.values.len() as u64);
    encode_flat(&found.values, &Shape::of(&found.values), out);
    encode_codes(&found.codes, found.values.len(), out);
}

/// Appends codes below `distinct`.
pub(super) fn encode_codes(codes: &[u32], distinct: usize, out: &mut Vec<u8>) {
    let width = code_width(distinct);
    out.push(width as u8);
    pack(codes.iter().map(|&code| u64::from(code)), width, out);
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

/// Any encoding but decimals and scaled.
pub(super) fn take_whole(input: &mut Input<'_>, count: usize, range: &Range<usize>) -> Result<Vec<i64>> {
    let tag = input.u8()?;
    decode_whole(tag, input, count, range)
}

fn decode_whole(tag: u8, input: &mut Input<'_>, count: usize, range: &Range<usize>) -> Result<Vec<i64>> {
    match tag {
        RUNS => decode_runs(input, count, range),
        DICTIONARY => decode_dictionary(input, count, range),
        PATCHED => patched::decode(input, count, range),
        tag => decode_flat(tag, input, count, range),
    }
}

fn decode_runs(input: &mut Input<'_>, count: usize, range: &Range<usize>) -> Result<Vec<i64>> {
    let runs = take_distinct(input, count)?;
    let heads = take_flat(input, runs, &(0..runs))?;
    let lengths = take_flat(input, runs, &(0..runs))?;
    let (mut out, mut start) = (Vec::with_capacity(range.len() + SHORT_RUN), 0);
    for (head, length) in heads.into_iter().zip(lengths) {
        let length = usize::try_from(length).map_err(|_| Damaged("a run of negative length"))?;
        if length > count - start {
            return Err(Damaged("runs of more values than there are"));
        }
        let inside = range.end.min(start + length).saturating_sub(range.start.max(start));
        let end = out.len() + inside;
        match inside {
            0 => {}
            1..=SHORT_RUN => {
                out.extend_from_slice(&[head; SHORT_RUN]);
                out.truncate(end);
            }
            _ => out.resize(end, head),
        }
        start += length;
    }
    if start == count { Ok(out) } else { Err(Damaged("runs of fewer values than there are")) }
}

fn decode_dictionary(input: &mut Input<'_>, count: usize, range: &Range<usize>) -> Result<Vec<i64>> {
    let distinct = take_distinct(input, count)?;
    let values = take_flat(input, distinct, &(0..distinct))?;
    if distinct >= SMALL_DICTIONARY_SIZE || range.len() < count {
        let codes = decode_codes(input, count, distinct, range)?;
        return Ok(codes.into_iter().map(|code| values[code as usize]).collect());
    }
    // Each byte has its value here: no look has to be checked.
    let mut all = [0; SMALL_DICTIONARY_SIZE];
    all[..distinct].copy_from_slice(&values);
    let codes = take_packed(input, count, range, |code| u8::try_from(code).unwrap_or(u8::MAX))?;
    let highest = codes.iter().fold(0, |max: u8, code| max.max(*code));
    if usize::from(highest) >= distinct && count > 0 {
        Err(Damaged("a code above the dictionary"))
    } else {
        Ok(codes.into_iter().map(|code| all[usize::from(code)]).collect())
    }
}

/// Reads a range of `count` codes, all below `distinct`.
pub(super) fn decode_codes(input: &mut Input<'_>, count: usize, distinct: usize, range: &Range<usize>) -> Result<Vec<u32>> {
    let codes = take_packed(input, count, range, |code| u32::try_from(code).unwrap_or(u32::MAX))?;
    if all_below(&codes, distinct) { Ok(codes) } else { Err(Damaged("a code above the dictionary")) }
}

/// Whether each code is below `end`, which is below 2^31.
pub(crate) fn all_below(codes: &[u32], end: usize) -> bool {
    // By the sign of a difference, and without an early end: every processor does that several at a time, few an unsigned maximum.
    let last = (end as u32).wrapping_sub(1);
    codes.iter().fold(0, |signs, code| signs | code | last.wrapping_sub(*code)).cast_signed() >= 0
}
