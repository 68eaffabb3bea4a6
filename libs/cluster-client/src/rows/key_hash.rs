//! Key hashes: the start of the tie-break of a table that is laid out by an inferred key.
//!
//! | Layout | Tie-break |
//! |---|---|
//! | None | Row hash (16 bytes), ordinal (4) |
//! | By an inferred key | Key hash (16), row hash (8), ordinal (4) |
//!
//! The rows of one key are therefore a key range. Rows that share a key still have different tie-breaks, so no layout can fail a run.

use bytes::Bytes;
use common::Result;
use common::key::KeyRange;
use common::schema::{Column, Table};
use common::value::Value;
use protocol::catalog::Catalog;
use ring::digest::{SHA256, digest};

/// The length of the row hash that follows a key hash. It only tells the few rows of one key apart.
pub const ROW_HASH_BYTES: usize = 8;

/// The first `N` bytes of a SHA-256, at most 32. On a processor without SHA instructions, `ring` takes 60% of the time of `sha2`.
#[must_use]
pub fn sha256<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let hash = digest(&SHA256, bytes);
    std::array::from_fn(|at| hash.as_ref()[at])
}

/// The first 16 bytes of the SHA-256 of a key's values, as cells hold them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyHash(pub [u8; 16]);

impl KeyHash {
    /// The hash of stored cell values; `None` stands for null.
    pub fn of_cells(values: impl IntoIterator<Item = Option<impl AsRef<[u8]>>>) -> Self {
        let mut input = Vec::with_capacity(64);
        values.into_iter().for_each(|value| Self::append(value.as_ref().map(AsRef::as_ref), &mut input));
        Self(sha256(&input))
    }

    /// Appends one value to the bytes whose [`sha256`] is the hash.
    pub fn append(value: Option<&[u8]>, input: &mut Vec<u8>) {
        input.extend_from_slice(&value.map_or(0, |value| value.len() as u64 + 1).to_be_bytes());
        input.extend_from_slice(value.unwrap_or_default());
    }

    /// The hash of values that have the types of the key's columns.
    #[must_use]
    pub fn of_values(values: &[Option<Value>]) -> Self {
        Self::of_cells(values.iter().map(|value| value.as_ref().map(Value::to_cell)))
    }

    /// The row keys that start with it, in a table whose only key part is the tie-break. Ranges sort like their hashes.
    ///
    /// # Errors
    /// `InvalidArgument` for a table with another key.
    pub fn range(self, table: &Table) -> Result<KeyRange> {
        let key = |rest: &[u8]| table.key_schema().encode(&[Some(Value::Bytes(Bytes::from([&self.0[..], rest].concat())))]);
        // The end is longer than any tie-break.
        Ok(KeyRange::new(key(&[])?, Some(key(&[u8::MAX; 2 * ROW_HASH_BYTES])?)))
    }
}

/// The columns of the inferred key by which a table's rows are stored. `None` if it has no such layout.
#[must_use]
pub fn inferred_key<'t>(catalog: &Catalog, table: &'t Table) -> Option<Vec<&'t Column>> {
    let names = &catalog.published(table.id)?.delta.as_ref()?.key_layout;
    names.iter().map(|name| table.column(name)).collect::<Option<Vec<_>>>().filter(|columns| !columns.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_that_stored_keys_have() {
        let hash = KeyHash::of_cells([Some(&b"ab"[..]), None, Some(&b""[..])]);
        assert_eq!(u128::from_be_bytes(hash.0), 0x96B9_8736_AD60_A90D_6733_E1AB_ED5E_5B0E);
    }
}
