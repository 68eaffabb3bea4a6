//! Parallel scans: divides a scan into key ranges with about equal numbers of rows. It uses only metadata that is in memory.

use crate::overlap::Handle;
use crate::tablet::state::read_view::SstHandle;
use bytes::Bytes;
use common::key::KeyRange;
use common::schema::Table;

/// A stored SSTable, or a run of a memtable.
type Sstable = Handle<SstHandle>;

/// A part has at least this many index partitions, of 64 blocks each.
const MIN_PARTITIONS_PER_PART: usize = 2;
/// SSTables with at most so many index partitions together are divided at blocks, which is more even.
const MAX_PARTITIONS_FOR_BLOCKS: usize = 32;
/// A part then has at least this many rows.
const MIN_ROWS_PER_PART: u64 = 32 << 10;
/// Of more SSTables, at most this many decide the parts. A part then has at least [`MIN_ROWS_PER_SEEK`] rows of an average SSTable.
const SAMPLED_SSTABLES: usize = 8;
const MIN_ROWS_PER_SEEK: u64 = 8 << 10;
/// In a metrics table, this many blocks count as one partition.
const SERIES_BLOCKS_PER_PARTITION: usize = 16;

/// Up to `max_parts` disjoint ranges that cover `tablet`. `wanted` are the scan's ranges, sorted and disjoint.
pub(super) fn part_ranges(table: &Table, sstables: &[Sstable], wanted: &[KeyRange], tablet: &KeyRange, max_parts: usize) -> Vec<KeyRange> {
    let is_read = |sstable: &&Sstable| sstable.entry().keys.as_ref().is_some_and(|(first, last)| meets(wanted, first, last));
    let read: Vec<&Sstable> = sstables.iter().filter(is_read).collect();
    let has_series = table.is_metrics() || table.is_rollup();
    let mut keys: Vec<Bytes> = if has_series {
        read.iter().flat_map(|s| series_boundaries(s)).filter(|key| meets(wanted, key, key)).collect()
    } else {
        read.iter().flat_map(|s| s.partition_boundaries()).filter(|key| meets(wanted, key, key)).collect()
    };
    keys.sort_unstable();
    keys.dedup();
    // Each part seeks in every SSTable that overlaps it. With many small SSTables, that would cost more than the split saves.
    let parts = max_parts.min((keys.len() + 1) / read.len().max(MIN_PARTITIONS_PER_PART));
    let mut ends: Vec<Bytes> = (1..parts).map(|part| keys[part * keys.len() / parts].clone()).collect();
    // A scan that touches no end of an SSTable or of a partition is likely short, and is not worth a look at every block.
    let has_an_end = |sstable: &&Sstable| {
        sstable.entry().keys.as_ref().is_some_and(|(first, last)| meets(wanted, first, first) || meets(wanted, last, last))
    };
    if !has_series && (!keys.is_empty() || read.iter().any(has_an_end)) {
        let finer = ends_at_blocks(&read, wanted, max_parts);
        if finer.len() >= ends.len() {
            ends = finer;
        }
        if ends.is_empty() {
            ends = ends_of_sample(&read, wanted, max_parts);
        }
    }
    let (mut ranges, mut start) = (Vec::new(), tablet.start.clone());
    for end in ends {
        ranges.push(KeyRange { start: std::mem::replace(&mut start, end.clone()), end: Some(end) });
    }
    ranges.push(KeyRange { start, end: tablet.end.clone() });
    ranges
}

/// The rising end keys of all parts but the last. There are none if the SSTables are too small or too large.
fn ends_at_blocks(read: &[&Sstable], wanted: &[KeyRange], max_parts: usize) -> Vec<Bytes> {
    let stored_rows: u64 = read.iter().map(|s| s.entry().rows).sum();
    let partitions: usize = read.iter().map(|s| s.partition_boundaries().len() + 1).sum();
    if stored_rows < 2 * MIN_ROWS_PER_PART || partitions > MAX_PARTITIONS_FOR_BLOCKS {
        return Vec::new();
    }
    let mut blocks: Vec<(Bytes, u32)> = read.iter().flat_map(|s| s.block_boundaries()).filter(|(key, _)| meets(wanted, key, key)).collect();
    blocks.sort();
    let rows: u64 = blocks.iter().map(|(_, rows)| u64::from(*rows)).sum();
    let parts = (rows / MIN_ROWS_PER_PART).min(max_parts as u64);
    let (mut ends, mut before) = (Vec::<Bytes>::new(), 0);
    for (key, count) in blocks {
        let next = ends.len() as u64 + 1;
        if next < parts && before * parts >= rows * next && ends.last() != Some(&key) {
            ends.push(key);
        }
        before += u64::from(count);
    }
    ends
}

/// [`ends_at_blocks`] of some of many SSTables, such as time slices.
fn ends_of_sample(read: &[&Sstable], wanted: &[KeyRange], max_parts: usize) -> Vec<Bytes> {
    if read.len() <= SAMPLED_SSTABLES {
        return Vec::new();
    }
    let mean_rows = read.iter().map(|s| s.entry().rows).sum::<u64>() / read.len() as u64;
    let sample: Vec<&Sstable> = read.iter().copied().step_by(read.len().div_ceil(SAMPLED_SSTABLES)).collect();
    ends_at_blocks(&sample, wanted, max_parts.min((mean_rows / MIN_ROWS_PER_SEEK) as usize))
}

fn series_boundaries(file: &Sstable) -> Vec<Bytes> {
    let Some(directory) = file.cached_directory() else { return Vec::new() };
    let blocks = (0..directory.blocks().len() as u32).step_by(SERIES_BLOCKS_PER_PARTITION).skip(1);
    blocks.map(|block| Bytes::copy_from_slice(directory.start_key(block))).collect()
}

/// Whether one of the sorted ranges has a key from `first` to `last`, inclusive.
fn meets(ranges: &[KeyRange], first: &Bytes, last: &Bytes) -> bool {
    let at = ranges.partition_point(|range| range.end.as_ref().is_some_and(|end| end <= first));
    ranges.get(at).is_some_and(|range| range.start <= *last)
}
