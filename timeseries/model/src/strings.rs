//! String tables that keep all their text in one allocation.

use crate::binary::{Reader, put_compressed, put_varint};
use crate::error::{Error, Result};
use crate::labels::MAX_SERIES_BYTES;
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use std::hash::BuildHasher;

/// A list of strings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Strings {
    text: String,
    ends: Vec<usize>,
}

impl Strings {
    /// The number of strings.
    #[inline]
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether the list has no strings.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The string at `index`, which must be below [`Self::len`].
    #[inline]
    pub fn get(&self, index: u32) -> &str {
        let index = index as usize;
        let start = if index == 0 { 0 } else { self.ends[index - 1] };
        &self.text[start..self.ends[index]]
    }

    /// The strings in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &str> {
        (0..self.len() as u32).map(|index| self.get(index))
    }

    /// Appends a string and returns its index.
    #[inline]
    pub fn push(&mut self, text: &str) -> u32 {
        self.text.push_str(text);
        self.ends.push(self.text.len());
        self.ends.len() as u32 - 1
    }

    /// The bytes of memory in use.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        self.text.len() + size_of_val(&self.ends[..])
    }

    /// The strings at `indexes`.
    pub(crate) fn take(&self, indexes: &[u32]) -> Self {
        let bytes = indexes.iter().map(|index| self.get(*index).len()).sum();
        let mut taken = Self { text: String::with_capacity(bytes), ends: Vec::with_capacity(indexes.len()) };
        for index in indexes {
            taken.push(self.get(*index));
        }
        taken
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_compressed(out, self.text.as_bytes());
        put_varint(out, self.len() as u64);
        self.iter().for_each(|text| put_varint(out, text.len() as u64));
    }

    /// Decodes metric names or label sets, which are never empty and never contain NUL.
    pub(crate) fn decode(reader: &mut Reader, max_bytes: usize) -> Result<Self> {
        let text = String::from_utf8(reader.decompress(max_bytes)?).ok().filter(|text| memchr::memchr(0, text.as_bytes()).is_none());
        let text = text.ok_or_else(|| Error::corrupt("invalid text in a string table"))?;
        let count = reader.count()?;
        let (mut ends, mut end) = (Vec::with_capacity(count), 0);
        for _ in 0..count {
            let length = reader.at_most(MAX_SERIES_BYTES)?;
            end += length;
            if length == 0 || !text.is_char_boundary(end) {
                return Err(Error::corrupt("invalid length in a string table"));
            }
            ends.push(end);
        }
        Ok(Self { text, ends })
    }
}

/// Numbers distinct strings in order of first appearance.
#[derive(Debug, Default)]
pub struct Interner {
    strings: Strings,
    /// (hash, index). With the hash at hand, growing the table reads no text.
    table: HashTable<(u32, u32)>,
    hasher: RandomState,
}

/// The table takes its buckets from the low bits of a hash, and its tags from the high bits.
#[inline]
fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

impl Interner {
    /// The strings by index.
    #[inline]
    pub fn strings(&self) -> &Strings {
        &self.strings
    }

    /// The index of a string, if it is present.
    #[inline]
    pub fn find(&self, text: &[u8]) -> Option<u32> {
        self.find_hashed(self.hasher.hash_one(text) as u32, text)
    }

    #[inline]
    fn find_hashed(&self, hash: u32, text: &[u8]) -> Option<u32> {
        self.table.find(widen(hash), |entry| entry.0 == hash && self.strings.get(entry.1).as_bytes() == text).map(|entry| entry.1)
    }

    /// The index of a string, which is added if it is new.
    #[inline]
    pub fn intern(&mut self, text: &str) -> u32 {
        let hash = self.hasher.hash_one(text.as_bytes()) as u32;
        self.find_hashed(hash, text.as_bytes()).unwrap_or_else(|| {
            let index = self.strings.push(text);
            self.table.insert_unique(widen(hash), (hash, index), |entry| widen(entry.0));
            index
        })
    }

    /// Makes room for `count` more strings.
    pub(crate) fn reserve(&mut self, count: usize) {
        self.strings.ends.reserve(count);
        self.table.reserve(count, |entry| widen(entry.0));
    }

    /// Removes all strings and keeps the memory.
    pub fn clear(&mut self) {
        self.strings.text.clear();
        self.strings.ends.clear();
        self.table.clear();
    }

    /// The bytes of memory in use.
    pub fn memory_bytes(&self) -> usize {
        self.strings.memory_bytes() + self.table.allocation_size()
    }

    pub(crate) fn into_strings(self) -> Strings {
        self.strings
    }
}
