//! Page encodings: pure functions between arrays and bytes. `FORMAT.md` specifies the bytes.
//!
//! An encoder analyses its values once, estimates the size of each encoding, and writes the smallest after a one-byte tag.
//! Encodings are self-delimiting, so a page can hold several in sequence. They do not store the value count, which is in the block header.
//! Compression is applied afterwards, to whole pages.
//!
//! Decoders use branch-free loops, validate every length before allocating, and never panic on any input.
//!
//! - `integers`, `decimals`, `booleans`, `strings`: encodings by value type.
//! - `choice`: statistics for choosing an encoding.
//! - `pack`, `words`: bit packing, and packed integers with random access.
//! - `presence`, `spread`: record which rows have a value, and align values with rows.
//! - `keys`, `prefix_compare`: prefix-compressed keys and their comparison.
//! - `columnar_keys`, `key_column`: keys stored as one column per key part.

mod booleans;
mod choice;
mod columnar_keys;
mod decimals;
mod integers;
mod key_column;
mod keys;
mod pack;
mod prefix_compare;
mod presence;
mod spread;
mod strings;
#[cfg(test)]
mod tests;
mod words;

pub(super) use booleans::{decode_bools, encode_bools};
pub(super) use columnar_keys::{ColumnarKeys, MAX_PARTS};
pub(crate) use integers::all_below;
pub(super) use integers::{decode_ints, encode_ints};
pub(crate) use key_column::KeyColumn;
pub(super) use keys::{FrontCoded, decode_keys, encode_keys, front_coded_bytes};
pub(super) use presence::{decode_presence, encode_presence};
pub(super) use spread::{spread, spread_offsets};
pub(super) use strings::{ByteColumn, decode_bytes, encode_bytes};

use crate::codec::{Damaged, Result};

/// The most values that one encoding holds. Decoders refuse a larger count before they take memory for it: some encodings
/// say any number of values in a few bytes.
pub(super) const MAX_VALUES: usize = 1 << 20;
/// The most bytes that the keys of one page take when decoded: a long prefix that many keys share takes few bytes encoded.
pub(super) const MAX_KEYS_BYTES: usize = 64 << 20;

fn check_count(count: usize) -> Result<()> {
    if count <= MAX_VALUES { Ok(()) } else { Err(Damaged("more values than a page may hold")) }
}

/// Decodes `bytes` with one of the decoders.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn fuzz(which: u8, count: usize, bytes: &::bytes::Bytes) {
    let input = &mut crate::codec::Input::new(bytes, 0, bytes.len());
    match which % 6 {
        0 => drop(decode_ints(input, count)),
        1 => drop(decode_bytes(input, count)),
        2 => drop(decode_keys(input, count).map(|keys| keys.full())),
        3 => drop(decode_bools(input, count)),
        4 => drop(decode_presence(input, count)),
        _ => drop(ColumnarKeys::decode(input, count).map(|keys| (keys.full(), keys.may_meet(&keys)))),
    }
}
