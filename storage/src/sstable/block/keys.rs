//! The keys of a columnar block, which are put together only for who needs them in full.

use super::super::encode::{ColumnarKeys, FrontCoded, decode_keys, encode_keys, front_coded_bytes};
use crate::codec::{self, Input};
use arrow_buffer::OffsetBuffer;
use bytes::Bytes;
use std::cmp::Ordering;
use std::sync::{Arc, OnceLock};

/// Sorted keys. Whoever but compares them with those of another block, or with few others, needs none in full.
#[derive(Debug)]
pub(super) struct BlockKeys {
    pub(super) coded: Arc<Coded>,
    full: OnceLock<Keys>,
}

/// Keys as their page has them.
#[derive(Debug)]
pub(super) enum Coded {
    Front(FrontCoded),
    Parted(ColumnarKeys),
}

/// Which of the two a page is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sstable) enum KeyCoding {
    Front,
    Parted,
}

impl KeyCoding {
    /// Appends keys: by their `parts` if they have some, unless that takes a quarter more, as it does of long texts that begin alike.
    pub(in crate::sstable) fn encode(keys: &[&[u8]], parts: Option<&[Vec<&[u8]>]>, out: &mut Vec<u8>) -> Self {
        let from = out.len();
        if let Some(parts) = parts {
            ColumnarKeys::encode(parts, out);
            if (out.len() - from) * 4 <= front_coded_bytes(keys) * 5 {
                return Self::Parted;
            }
        }
        out.truncate(from);
        encode_keys(keys, out);
        Self::Front
    }
}

/// Sorted keys, one behind the other.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    pub(crate) offsets: OffsetBuffer<i32>,
    pub(crate) data: Bytes,
}

impl BlockKeys {
    pub(super) fn decode(coding: KeyCoding, page: &Bytes, rows: usize) -> codec::Result<Self> {
        let input = &mut Input::new(page, 0, page.len());
        let coded = match coding {
            KeyCoding::Front => Coded::Front(decode_keys(input, rows)?),
            KeyCoding::Parted => Coded::Parted(ColumnarKeys::decode(input, rows)?),
        };
        Ok(Self { coded: Arc::new(coded), full: OnceLock::new() })
    }

    /// Sorted keys that are put together already.
    pub(super) fn of_full(keys: Keys) -> Self {
        let coded = Coded::Front(FrontCoded::of((0..keys.len()).map(|row| keys.get(row))));
        Self { coded: Arc::new(coded), full: OnceLock::from(keys) }
    }

    /// The same, not put together.
    pub(super) fn bare(&self) -> Self {
        Self { coded: self.coded.clone(), full: OnceLock::new() }
    }

    pub(super) fn len(&self) -> usize {
        match &*self.coded {
            Coded::Front(keys) => keys.len(),
            Coded::Parted(keys) => keys.len(),
        }
    }

    /// Bytes that it takes to put them together.
    pub(super) fn full_weight(&self) -> usize {
        let (Coded::Front(FrontCoded { total, .. }) | Coded::Parted(ColumnarKeys { total, .. })) = &*self.coded;
        4 * self.len() + total
    }

    /// Bytes in memory beside their page.
    pub(super) fn weight(&self) -> usize {
        match &*self.coded {
            Coded::Front(keys) => keys.weight(),
            Coded::Parted(keys) => keys.weight(),
        }
    }

    /// Puts a row's key in the place of what `out` holds.
    pub(super) fn copy<'a>(&self, row: usize, out: &'a mut Vec<u8>) -> &'a [u8] {
        out.clear();
        match (self.if_full(), &*self.coded) {
            (Some(keys), _) => out.extend_from_slice(keys.get(row)),
            (None, Coded::Front(keys)) => *out = keys.key(row),
            (None, Coded::Parted(keys)) => keys.put(row, out),
        }
        out
    }

    /// All keys in full.
    pub(super) fn full(&self) -> &Keys {
        self.full.get_or_init(|| {
            let (offsets, data) = match &*self.coded {
                Coded::Front(keys) => keys.full(),
                Coded::Parted(keys) => keys.full(),
            };
            Keys { offsets: OffsetBuffer::new(offsets.into()), data }
        })
    }

    /// The same, if they were put together already.
    pub(super) fn if_full(&self) -> Option<&Keys> {
        self.full.get()
    }
}

impl Keys {
    pub(crate) fn len(&self) -> usize {
        self.offsets.len() - 1
    }

    pub(crate) fn get(&self, row: usize) -> &[u8] {
        &self.data[self.offsets[row] as usize..self.offsets[row + 1] as usize]
    }

    pub(crate) fn get_bytes(&self, row: usize) -> Bytes {
        self.data.slice(self.offsets[row] as usize..self.offsets[row + 1] as usize)
    }

    /// The place of this key; as an error, how many come before it.
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            match self.get(middle).cmp(key) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }
}
