//! The stored format of state entries.
//!
//! | Part | Bytes |
//! |---|---|
//! | Key | The node id (4, big-endian), the [`Kind`] (1), and the identifying values in Arrow's row format |
//! | Value | [`FORMAT_VERSION`] (1), the payload, and the low 4 bytes of the payload's XXH3, seeded with that of the key |
//!
//! In a table with windows, a key begins with the start of its window (8), and the aggregate's number stands for the node id.
//! Identifying values of more than [`MAX_PLAIN_BYTES`] are cut there, and followed by the 128-bit XXH3 of all of them.
//! A payload is a sequence of zigzag varints and of byte strings with a length in front.

use crate::error::{Abandoned, Result};
use crate::tree::NodeId;
use bytes::Bytes;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128};

/// Part of every stamp, so that a change rebuilds all state. The golden file fails if the bytes change, also in Arrow's format.
pub(crate) const FORMAT_VERSION: u8 = 1;
/// The bytes of identifying values that a key holds in order. It keeps keys well below the limit of a row key.
const MAX_PLAIN_BYTES: usize = 512;
const HEAD_BYTES: usize = 5;
const CHECKSUM_BYTES: usize = 4;

/// What an entry holds.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// The marker of an aggregate that stores only its large groups, or of an arrangement that is left out. It has no payload.
    Sparse,
    /// The partial results of one group, the edge of one partition, or one row of an arrangement.
    Group,
    /// The first rows of a top-k node.
    Candidates,
    /// How often one group has one value of a `DISTINCT` argument, which has this number.
    Value(u8),
}

impl Kind {
    /// The number of `DISTINCT` arguments that one aggregate can have.
    pub const MAX_VALUE_SETS: usize = 250;

    fn byte(self) -> u8 {
        match self {
            Self::Sparse => 0,
            Self::Group => 1,
            Self::Candidates => 2,
            Self::Value(set) => 3 + set,
        }
    }
}

/// The key of the entry with these identifying values.
pub(super) fn key(node: NodeId, kind: Kind, values: &[u8]) -> Bytes {
    let mut key = head(node, kind, values);
    if is_cut(values) {
        key.extend(xxh3_128(values).to_be_bytes());
    }
    key.into()
}

/// A prefix of the keys of all entries whose identifying values begin with `values`.
pub(super) fn prefix(node: NodeId, kind: Kind, values: &[u8]) -> Bytes {
    head(node, kind, values).into()
}

fn head(node: NodeId, kind: Kind, values: &[u8]) -> Vec<u8> {
    [&(node as u32).to_be_bytes()[..], &[kind.byte()], &values[..values.len().min(MAX_PLAIN_BYTES)]].concat()
}

/// Whether a key holds only a part of these values.
pub(super) fn is_cut(values: &[u8]) -> bool {
    values.len() > MAX_PLAIN_BYTES
}

/// The identifying values of a key that is not [cut](is_cut).
pub(super) fn values_of(key: &[u8]) -> &[u8] {
    key.get(HEAD_BYTES..).unwrap_or_default()
}

/// The stored value of a payload.
pub(super) fn seal(key: &[u8], payload: &[u8]) -> Bytes {
    [&[FORMAT_VERSION][..], payload, &checksum(key, payload)].concat().into()
}

/// The bytes of an entry's key and stored value.
pub(super) fn entry_bytes(key: &[u8], payload: &[u8]) -> usize {
    key.len() + 1 + payload.len() + CHECKSUM_BYTES
}

/// The payload of a stored value.
pub(super) fn unseal(key: &[u8], value: &Bytes) -> Result<Bytes> {
    match value.split_last_chunk::<CHECKSUM_BYTES>() {
        Some(([FORMAT_VERSION, payload @ ..], sum)) if *sum == checksum(key, payload) => Ok(value.slice_ref(payload)),
        _ => Err(damaged()),
    }
}

/// Whether a stored entry has a valid checksum, whatever its format version.
#[must_use]
pub fn is_intact(key: &[u8], value: &[u8]) -> bool {
    matches!(value.split_last_chunk::<CHECKSUM_BYTES>(), Some(([_, payload @ ..], sum)) if *sum == checksum(key, payload))
}

fn checksum(key: &[u8], payload: &[u8]) -> [u8; CHECKSUM_BYTES] {
    (xxh3_64_with_seed(payload, xxh3_64(key)) as u32).to_le_bytes()
}

pub(super) fn damaged() -> Abandoned {
    Abandoned::Inconsistent("a row of the stored state is damaged".into())
}

pub(super) fn unsorted() -> Abandoned {
    Abandoned::Failed("a sort has ordered rows otherwise than their stored form does".into())
}

/// Builds a payload.
pub(super) struct Writer(pub Vec<u8>);

impl Default for Writer {
    /// Most payloads then need no second allocation.
    fn default() -> Self {
        Self(Vec::with_capacity(256))
    }
}

impl Writer {
    pub fn number(&mut self, number: impl Into<i128>) {
        let number: i128 = number.into();
        let mut rest = ((number << 1) ^ (number >> 127)).cast_unsigned();
        while rest >= 0x80 {
            self.0.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.0.push(rest as u8);
    }

    pub fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }
}

/// Reads a payload.
pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn number<T: TryFrom<i128>>(&mut self) -> Result<T> {
        let length = self.0.iter().take(19).position(|byte| byte & 0x80 == 0).ok_or_else(damaged)? + 1;
        let zigzag = self.take(length)?.iter().rev().fold(0_u128, |sum, byte| (sum << 7) | u128::from(byte & 0x7F));
        T::try_from((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()).map_err(|_| damaged())
    }

    pub fn bytes(&mut self) -> Result<&'a [u8]> {
        let length = self.number()?;
        self.take(length)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        self.0.split_off(..length).ok_or_else(damaged)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_every_size_are_read_as_written() {
        let (numbers, mut writer) = ([0, -1, 63, 64, -65, i128::from(i64::MIN), i128::MAX, i128::MIN], Writer::default());
        numbers.into_iter().for_each(|number| writer.number(number));
        let mut reader = Reader(&writer.0);
        assert_eq!(numbers.map(|_| reader.number::<i128>().unwrap()), numbers);
        assert_eq!(reader.number::<i128>(), Err(damaged()));
    }

    #[test]
    fn a_changed_byte_or_key_is_noticed() {
        let value = seal(b"key", b"payload");
        assert_eq!(unseal(b"key", &value).unwrap(), "payload");
        assert_eq!(unseal(b"other", &value), Err(damaged()));
        for at in 0..value.len() {
            let mut changed = value.to_vec();
            changed[at] ^= 1;
            assert_eq!(unseal(b"key", &changed.into()), Err(damaged()));
            assert_eq!(unseal(b"key", &value.slice(..at)), Err(damaged()));
        }
    }

    #[test]
    fn long_values_give_short_distinct_keys_under_their_prefix() {
        let [a, b] = [1, 2].map(|last| [vec![7; 10_000], vec![last]].concat());
        let keys = [&a, &b].map(|values| key(1, Kind::Group, values));
        assert!(keys[0] != keys[1] && keys[0].len() < 600);
        assert!([3, 9_000].iter().all(|&length| keys[0].starts_with(&prefix(1, Kind::Group, &a[..length]))));
    }
}
