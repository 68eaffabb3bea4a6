//! The encodings of integers that keep each value whole: runs, dictionaries, and packing. `integers` has their layouts.

use super::choice::{Distinct, Shape, code_width, distinct};
use super::flat::{decode_flat, encode_flat, take_flat, take_packed};
use super::pack::pack;
use super::patched::{self, Patched};
use super::take_distinct;
use crate::codec::{Damaged, Input, Result, put_u64};
use crate::format::SstableVersion;
use std::ops::Range;

const RUNS: u8 = 4;
const DICTIONARY: u8 = 5;
const PATCHED: u8 = 7;

/// Dictionaries with fewer values are indexed by a single byte.
const SMALL_DICTIONARY_SIZE: usize = 1 << u8::BITS;

/// Runs up to this length are written as if they were this long, which needs neither a call nor a branch.
const SHORT_RUN: usize = 8;

/// Up to this width nothing but runs is worth a try.
const NARROW_BITS: u32 = 4;

/// Smaller encodings are not worth a second pass over their values.
const MIN_REFINED_BYTES: usize = 64;

/// Whether to try the encodings that version 5 adds.
pub(super) fn is_worth_refining(version: SstableVersion, shape: &Shape) -> bool {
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

/// Any encoding but decimals and scaled.
pub(super) fn take_whole(input: &mut Input<'_>, count: usize, range: &Range<usize>) -> Result<Vec<i64>> {
    let tag = input.u8()?;
    decode_whole(tag, input, count, range)
}

pub(super) fn decode_whole(tag: u8, input: &mut Input<'_>, count: usize, range: &Range<usize>) -> Result<Vec<i64>> {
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
