//! Columnar key encoding: stores each part of the row keys as a separate [column](KeyColumn).
//!
//! Decoding is lazy, so a scan pays only for the parts and rows that it reads. Key search works on the encoded form.
//!
//! ```text
//! parts varint · each part
//! ```

use super::key_column::KeyColumn;
use super::{MAX_KEYS_BYTES, check_count};
use crate::codec::{Damaged, Input, Result, put_u64};
use bytes::Bytes;

/// More parts are front-coded.
pub(in crate::sstable) const MAX_PARTS: usize = 16;

/// The row keys of a block, stored as one column per key part.
#[derive(Clone, Debug)]
pub(in crate::sstable) struct ColumnarKeys {
    pub(in crate::sstable) columns: Vec<KeyColumn>,
    rows: usize,
    /// Bytes of all keys.
    pub(in crate::sstable) total: usize,
}

impl ColumnarKeys {
    /// Appends at least one key: for each of its parts, the bytes that each row has there.
    pub(in crate::sstable) fn encode(parts: &[Vec<&[u8]>], out: &mut Vec<u8>) {
        put_u64(out, parts.len() as u64);
        parts.iter().for_each(|part| KeyColumn::encode(part, out));
    }

    /// # Errors
    /// As [`super::decode_keys`].
    pub(in crate::sstable) fn decode(input: &mut Input<'_>, rows: usize) -> Result<Self> {
        check_count(rows)?;
        let parts = Some(input.u64()?).filter(|parts| *parts <= MAX_PARTS as u64).ok_or(Damaged("keys of too many parts"))?;
        let columns = (0..parts).map(|_| KeyColumn::decode(input, rows)).collect::<Result<Vec<_>>>()?;
        let total = columns.iter().map(|column| column.full_bytes(rows)).sum();
        if total <= MAX_KEYS_BYTES { Ok(Self { columns, rows, total }) } else { Err(Damaged("more bytes of keys than a page may hold")) }
    }

    pub(in crate::sstable) fn len(&self) -> usize {
        self.rows
    }

    /// Bytes in memory beside its page.
    pub(in crate::sstable) fn weight(&self) -> usize {
        self.columns.iter().map(KeyColumn::weight).sum()
    }

    /// Appends the key of a row.
    pub(in crate::sstable) fn put(&self, row: usize, out: &mut Vec<u8>) {
        self.columns.iter().for_each(|column| column.put(column.entry_of(row), out));
    }

    /// All keys in full: offsets, one more than there are keys, and the bytes of all, one after the other.
    pub(in crate::sstable) fn full(&self) -> (Vec<i32>, Bytes) {
        let (mut data, mut entries) = (Vec::with_capacity(self.total), vec![0; self.columns.len()]);
        let ends = (0..self.rows).map(|row| {
            for (column, entry) in self.columns.iter().zip(&mut entries) {
                column.put(*entry, &mut data);
                *entry += usize::from(column.ends_with(*entry, row));
            }
            data.len() as i32
        });
        (std::iter::once(0).chain(ends).collect(), data.into())
    }

    /// False if some part has no number in both, so that no key is. Both are cut alike.
    pub(in crate::sstable) fn may_meet(&self, other: &Self) -> bool {
        let parts = self.columns.iter().zip(&other.columns).rev();
        parts.filter_map(|(mine, theirs)| mine.words().zip(theirs.words())).all(|(mine, theirs)| mine.meet(theirs))
    }
}
