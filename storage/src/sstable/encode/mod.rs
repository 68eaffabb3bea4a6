//! Page encodings: pure functions between arrays and bytes. `FORMAT.md` specifies the bytes.
//!
//! An encoder analyses its values once, estimates the size of each encoding, and writes the smallest after a one-byte tag.
//! Encodings are self-delimiting, so a page can hold several in sequence. They do not store the value count, which is in the block header.
//! Compression is applied afterwards, to whole pages.
//!
//! Decoders use branch-free loops, validate every length before allocating, and never panic on any input.
//! Integers and strings can also be decoded for a range of rows alone.
//!
//! - `integers`, `decimals`, `booleans`, `strings`: encodings by value type. The first two build on `whole`.
//! - `flat`, `patched`, `symbols`: frame of reference and delta, PFOR, and FSST.
//! - `choice`: statistics for choosing an encoding.
//! - `pack`, `words`: bit packing, and packed integers with random access.
//! - `presence`, `spread`: record which rows have a value, and align values with rows.
//! - `keys`, `prefix_compare`: prefix-compressed keys and their comparison.
//! - `columnar_keys`, `key_column`: keys stored as one column per key part.

mod booleans;
mod choice;
mod columnar_keys;
mod decimals;
mod flat;
mod integers;
mod key_column;
mod keys;
mod pack;
mod patched;
mod prefix_compare;
mod presence;
mod spread;
mod strings;
mod symbols;
#[cfg(test)]
mod tests;
mod whole;
mod words;

pub(super) use booleans::{decode_bools, encode_bools};
pub(super) use columnar_keys::{ColumnarKeys, MAX_PARTS};
pub(super) use integers::{decode_int_range, decode_ints, encode_ints, encode_ints_as};
pub(crate) use key_column::KeyColumn;
pub(super) use keys::{FrontCoded, decode_keys, encode_keys, front_coded_bytes};
pub(super) use presence::{decode_presence, encode_presence};
pub(super) use spread::{spread, spread_offsets};
pub(super) use strings::{ByteColumn, decode_byte_range, decode_bytes, encode_bytes};
pub(super) use symbols::Symbols;
pub(crate) use whole::all_below;

use crate::codec::{Damaged, Input, Result};

/// The most values that one encoding holds. Decoders refuse a larger count before they take memory for it: some encodings
/// say any number of values in a few bytes.
pub(super) const MAX_VALUES: usize = 1 << 20;
/// The most bytes that the keys of one page take when decoded: a long prefix that many keys share takes few bytes encoded.
pub(super) const MAX_KEYS_BYTES: usize = 64 << 20;

fn check_count(count: usize) -> Result<()> {
    if count <= MAX_VALUES { Ok(()) } else { Err(Damaged("more values than a page may hold")) }
}

/// A number of distinct values, runs or exceptions: at most one a value.
pub(super) fn take_distinct(input: &mut Input<'_>, count: usize) -> Result<usize> {
    match usize::try_from(input.u64()?) {
        Ok(distinct) if distinct <= count => Ok(distinct),
        _ => Err(Damaged("more distinct values than there are values")),
    }
}

/// Decodes `bytes` with one of the decoders.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn fuzz(which: u8, count: usize, bytes: &::bytes::Bytes) {
    let input = &mut Input::new(bytes, 0, bytes.len());
    let part = count / 3..count / 2;
    match which % 8 {
        0 => drop(decode_ints(input, count)),
        1 => drop(decode_bytes(input, count)),
        2 => drop(decode_keys(input, count).map(|keys| keys.full())),
        3 => drop(decode_bools(input, count)),
        4 => drop(decode_presence(input, count)),
        6 => drop(decode_int_range(input, count, &part)),
        7 => drop(decode_byte_range(input, count, &part)),
        _ => drop(ColumnarKeys::decode(input, count).map(|keys| (keys.full(), keys.may_meet(&keys)))),
    }
}
