//! Byte strings.
//!
//! | tag | then |
//! |---|---|
//! | 0 plain | lengths, as integers · the bytes of all, one after the other |
//! | 1 dictionary | number varint · the distinct values as in plain · width u8 · codes, packed |
//! | 2 FSST | [symbols](super::symbols) · bytes of all values when decoded varint · each value's codes, as in plain |
//! | 3 FSST dictionary | as dictionary, with the distinct values as in FSST |
//!
//! Tags 2 and 3 need SSTable version 5.

mod offsets;

use super::choice::{code_width, distinct};
use super::integers::{decode_ints, encode_ints};
use super::pack::packed_len;
use super::symbols::{SYMBOL_BYTES, SymbolTable, Symbols};
use super::whole::{decode_codes, encode_codes};
use super::{check_count, take_distinct};
use crate::codec::{Damaged, Input, Result, put_u64};
use bytes::Bytes;
use offsets::Offsets;
use std::ops::Range;

const PLAIN: u8 = 0;
/// The other tags are sums of these.
const DICTIONARY: u8 = 1;
const FSST: u8 = 2;

/// Fewer bytes do not pay for a symbol table.
const MIN_FSST_BYTES: usize = 4 << 10;
/// FSST must save 1/n of the bytes.
const MIN_SAVING_DIVISOR: usize = 8;

/// The room for the strings of a range, at first. It spares a few short ones three reallocations.
const FIRST_BYTES: usize = 64;

/// Byte strings as Arrow lays them out; string *i* is `data[offsets[i]..offsets[i + 1]]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::sstable) enum ByteColumn {
    /// One string a value.
    Plain {
        /// One more than there are strings; they rise from 0 to the length of `data`.
        offsets: Vec<i32>,
        /// A part of the page, unless it had to be decompressed.
        data: Bytes,
    },
    /// Each distinct string once.
    Dictionary {
        /// Which string each value is.
        codes: Vec<u32>,
        /// As in plain, of the distinct strings.
        offsets: Vec<i32>,
        /// As in plain.
        data: Bytes,
    },
}

/// Appends `values`, together below 2 GiB: as a dictionary if they come again often enough, and compressed with `symbols` if that pays.
/// Returns the decoded size of the strings that were compressed.
pub(in crate::sstable) fn encode_bytes(values: &[&[u8]], symbols: Option<&Symbols>, out: &mut Vec<u8>) -> usize {
    let (plain, tag_at) = (plain_bytes(values), out.len());
    let found =
        distinct(values).filter(|found| plain_bytes(&found.values) + packed_len(values.len(), code_width(found.values.len())) < plain);
    out.push(if found.is_some() { DICTIONARY } else { PLAIN });
    if let Some(found) = &found {
        put_u64(out, found.values.len() as u64);
    }
    let entries = found.as_ref().map_or(values, |found| found.values.as_slice());
    let compressed = symbols.and_then(|symbols| encode_compressed(entries, symbols, out));
    match compressed {
        Some(_) => out[tag_at] |= FSST,
        None => encode_plain(entries, out),
    }
    if let Some(found) = &found {
        encode_codes(&found.codes, found.values.len(), out);
    }
    compressed.unwrap_or(0)
}

/// Appends the values with FSST and returns their size. `None`, and nothing is appended, if that saves too little.
fn encode_compressed(values: &[&[u8]], symbols: &Symbols, out: &mut Vec<u8>) -> Option<usize> {
    let (from, total) = (out.len(), values.iter().map(|value| value.len()).sum::<usize>());
    if total < MIN_FSST_BYTES {
        return None;
    }
    let (codes, ends) = symbols.compress(values, out);
    put_u64(out, total as u64);
    let starts = std::iter::once(&0).chain(&ends);
    let lengths: Vec<i64> = ends.iter().zip(starts).map(|(end, start)| (end - start) as i64).collect();
    encode_ints(&lengths, out);
    if out.len() - from + codes.len() > total - total / MIN_SAVING_DIVISOR {
        out.truncate(from);
        return None;
    }
    out.extend_from_slice(&codes);
    Some(total)
}

/// The size of plain, about.
fn plain_bytes(values: &[&[u8]]) -> usize {
    values.iter().map(|v| v.len() + 1).sum()
}

pub(super) fn encode_plain(values: &[&[u8]], out: &mut Vec<u8>) {
    let lengths: Vec<i64> = values.iter().map(|v| v.len() as i64).collect();
    encode_ints(&lengths, out);
    values.iter().for_each(|v| out.extend_from_slice(v));
}

/// Reads `count` strings. Their bytes are not copied unless they are compressed.
///
/// # Errors
/// `Damaged` if the bytes end early or are no encoding, and for more than [`super::MAX_VALUES`].
pub(in crate::sstable) fn decode_bytes(input: &mut Input<'_>, count: usize) -> Result<ByteColumn> {
    let (entries, codes) = Entries::read(input, count, &(0..count))?;
    let (offsets, data) = entries.all()?;
    Ok(match codes {
        Some(codes) => ByteColumn::Dictionary { codes, offsets, data },
        None => ByteColumn::Plain { offsets, data },
    })
}

/// Reads a range of `count` strings into memory of their own.
///
/// # Errors
/// As [`decode_bytes`].
pub(in crate::sstable) fn decode_byte_range(input: &mut Input<'_>, count: usize, range: &Range<usize>) -> Result<ByteColumn> {
    let (entries, codes) = Entries::read(input, count, range)?;
    let Some(codes) = codes else {
        let (offsets, data) = entries.gather(range.clone(), FIRST_BYTES)?;
        return Ok(ByteColumn::Plain { offsets, data });
    };
    // It stays a dictionary, so that it is never larger than the whole page when decoded.
    let mut used = codes.clone();
    used.sort_unstable();
    used.dedup();
    let (offsets, data) = entries.gather(used.iter().map(|code| *code as usize), FIRST_BYTES)?;
    let codes = codes.iter().map(|code| used.partition_point(|other| other < code) as u32).collect();
    Ok(ByteColumn::Dictionary { codes, offsets, data })
}

/// The values of a page, or the distinct values of its dictionary, as they are stored.
struct Entries<'a> {
    count: usize,
    offsets: Offsets<'a>,
    data: Bytes,
    /// With the size of all entries when decoded.
    symbols: Option<(Box<SymbolTable>, u64)>,
}

impl<'a> Entries<'a> {
    /// Reads an encoding of `count` strings. If it is a dictionary, the codes in the range are returned too.
    fn read(input: &mut Input<'a>, count: usize, range: &Range<usize>) -> Result<(Self, Option<Vec<u32>>)> {
        check_count(count)?;
        let tag = input.u8()?;
        if tag > DICTIONARY + FSST {
            return Err(Damaged("an encoding of byte strings that this build does not know"));
        }
        let distinct = if tag & DICTIONARY == 0 { None } else { Some(take_distinct(input, count)?) };
        let symbols = if tag & FSST == 0 { None } else { Some((SymbolTable::read(input)?, input.u64()?)) };
        let entries = distinct.unwrap_or(count);
        let offsets = if range.len() < count { Offsets::read(input, entries)? } else { Offsets::Decoded(take_offsets(input, entries)?) };
        let data = input.take_bytes(offsets.bytes_of(0..entries))?;
        let codes = distinct.map(|distinct| decode_codes(input, count, distinct, range)).transpose()?;
        Ok((Self { count: entries, offsets, data, symbols }, codes))
    }

    fn all(self) -> Result<(Vec<i32>, Bytes)> {
        let Some(total) = self.symbols.as_ref().map(|(_, total)| *total) else {
            return match self.offsets {
                Offsets::Decoded(offsets) => Ok((offsets, self.data)),
                Offsets::Packed { .. } => self.gather(0..self.count, self.data.len()),
            };
        };
        let misfit = Damaged("compressed strings do not have their declared length");
        if total > (self.data.len() * SYMBOL_BYTES) as u64 {
            return Err(misfit);
        }
        let (offsets, data) = self.gather(0..self.count, total as usize + SYMBOL_BYTES)?;
        if data.len() as u64 == total { Ok((offsets, data)) } else { Err(misfit) }
    }

    /// Copies or decompresses some entries in ascending order, which take about `bytes`.
    fn gather(&self, entries: impl ExactSizeIterator<Item = usize>, bytes: usize) -> Result<(Vec<i32>, Bytes)> {
        let (mut offsets, mut data) = (Vec::with_capacity(entries.len() + 1), Vec::with_capacity(bytes));
        offsets.push(0);
        let (mut next, mut end) = (0, 0);
        for entry in entries {
            let start = if entry == next { end } else { end + self.offsets.bytes_of(next..entry) };
            (next, end) = (entry + 1, start + self.offsets.bytes_of(entry..entry + 1));
            let stored = &self.data[start..end];
            match &self.symbols {
                Some((table, _)) => table.expand(stored, &mut data)?,
                None => data.extend_from_slice(stored),
            }
            offsets.push(i32::try_from(data.len()).map_err(|_| Damaged("strings of more than 2 GiB"))?);
        }
        Ok((offsets, data.into()))
    }
}

pub(super) fn decode_plain(input: &mut Input<'_>, count: usize) -> Result<(Vec<i32>, Bytes)> {
    let offsets = take_offsets(input, count)?;
    let data = input.take_bytes(last(&offsets))?;
    Ok((offsets, data))
}

/// Lengths as offsets, which stay within what is left of `input`.
pub(super) fn take_offsets(input: &mut Input<'_>, count: usize) -> Result<Vec<i32>> {
    let lengths = decode_ints(input, count)?;
    to_offsets(&lengths, input.left())
}

pub(super) fn to_offsets(lengths: &[i64], limit: usize) -> Result<Vec<i32>> {
    let limit = limit.min(i32::MAX as usize) as u64;
    // With each length below 2^31 and at most 2^20 of them the sum cannot overflow.
    if lengths.iter().fold(0, |max, &length| max.max(length as u64)) > limit || lengths.iter().sum::<i64>() as u64 > limit {
        return Err(Damaged("string lengths exceed the available bytes"));
    }
    let mut end = 0;
    let ends = lengths.iter().map(|&length| {
        end += length as i32;
        end
    });
    Ok(std::iter::once(0).chain(ends).collect())
}

fn last(offsets: &[i32]) -> usize {
    offsets.last().map_or(0, |&end| end as usize)
}
