//! Parallel scans: divides a scan into key ranges with about equal numbers of blocks. It uses only metadata that is in memory.

use crate::tablet::state::read_view::SstHandle;
use bytes::Bytes;
use common::key::KeyRange;
use common::schema::Table;

/// A part has at least this many index partitions, of 64 blocks each.
const MIN_PARTITIONS_PER_PART: usize = 2;
/// In a metrics table, this many blocks count as one partition.
const SERIES_BLOCKS_PER_PARTITION: usize = 16;

/// Up to `max_parts` disjoint ranges that cover `tablet`. `wanted` are the scan's ranges, sorted and disjoint.
pub(super) fn part_ranges(
    table: &Table,
    sstables: &[SstHandle],
    wanted: &[KeyRange],
    tablet: &KeyRange,
    max_parts: usize,
) -> Vec<KeyRange> {
    let is_read = |sstable: &&SstHandle| sstable.entry().keys.as_ref().is_some_and(|(first, last)| meets(wanted, first, last));
    let read: Vec<&SstHandle> = sstables.iter().filter(is_read).collect();
    let mut keys: Vec<Bytes> = if table.is_metrics() {
        read.iter().flat_map(|s| series_boundaries(s)).filter(|key| meets(wanted, key, key)).collect()
    } else {
        read.iter().flat_map(|s| s.partition_boundaries()).filter(|key| meets(wanted, key, key)).cloned().collect()
    };
    keys.sort_unstable();
    keys.dedup();
    // Each part seeks in every SSTable that overlaps it. With many small SSTables, that would cost more than the split saves.
    let parts = max_parts.min((keys.len() + 1) / read.len().max(MIN_PARTITIONS_PER_PART));
    let (mut ranges, mut start) = (Vec::new(), tablet.start.clone());
    for part in 1..parts {
        let end = keys[part * keys.len() / parts].clone();
        ranges.push(KeyRange { start: std::mem::replace(&mut start, end.clone()), end: Some(end) });
    }
    ranges.push(KeyRange { start, end: tablet.end.clone() });
    ranges
}

fn series_boundaries(file: &SstHandle) -> Vec<Bytes> {
    let Some(directory) = file.cached_directory() else { return Vec::new() };
    let blocks = (0..directory.blocks().len() as u32).step_by(SERIES_BLOCKS_PER_PARTITION).skip(1);
    blocks.map(|block| Bytes::copy_from_slice(directory.start_key(block))).collect()
}

/// Whether one of the sorted ranges has a key from `first` to `last`, inclusive.
fn meets(ranges: &[KeyRange], first: &Bytes, last: &Bytes) -> bool {
    let at = ranges.partition_point(|range| range.end.as_ref().is_some_and(|end| end <= first));
    ranges.get(at).is_some_and(|range| range.start <= *last)
}
