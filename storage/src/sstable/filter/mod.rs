//! Partitioned Bloom filter of an SSTable. It holds the row keys, and the key prefixes that end before the event-time part.
//!
//! The filter is split by key order into *partitions*, each loaded on first use. An *index* records where each partition starts.
//! A lookup hashes its key once for all SSTables. Keys and prefixes share the bits of a partition, but use different hash seeds.
//!
//! - `builder`: builds the filter from sorted keys.
//! - `index`: finds the partition for a key.
//! - `partition`: the bits of one partition.

mod builder;
mod index;
mod partition;

pub(super) use builder::FilterBuilder;
pub(super) use index::{FILTER_INDEX_MAGIC, FilterIndex, IndexProbe, PartitionHandle};
pub(super) use partition::FilterPartition;

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The seeds of the hashes: files must be the same wherever they are made.
const ROW: u64 = 3;
const PREFIX: u64 = 4;

/// What a filter knows of a row key or of a prefix: XXH3, 64 bits, of its bytes. Nothing is safe from a writer who chooses keys
/// that collide: lookups of them then read a block in vain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyHash(pub(in crate::sstable) u64);

impl KeyHash {
    /// Of a whole row key.
    pub(crate) fn of_row(key: &[u8]) -> Self {
        Self(xxh3_64_with_seed(key, ROW))
    }

    /// Of the parts of a row key before the time's, as [`common::schema::KeySchema::prefix_len`] cuts them.
    pub(crate) fn of_prefix(prefix: &[u8]) -> Self {
        Self(xxh3_64_with_seed(prefix, PREFIX))
    }
}

#[cfg(test)]
mod tests;
