//! Parallel scans: divides a scan into key ranges with about equal numbers of blocks. It uses only metadata that is in memory.

use crate::tablet::state::read_view::SstHandle;
use bytes::Bytes;
use common::key::KeyRange;

/// A part has at least this many index partitions, of 64 blocks each.
const MIN_PARTITIONS_PER_PART: usize = 2;

/// Up to `max_parts` disjoint ranges that cover `tablet`. `wanted` are the scan's ranges, sorted and disjoint.
pub(super) fn part_ranges(sstables: &[SstHandle], wanted: &[KeyRange], tablet: &KeyRange, max_parts: usize) -> Vec<KeyRange> {
    let is_read = |sstable: &&SstHandle| sstable.entry().keys.as_ref().is_some_and(|(first, last)| meets(wanted, first, last));
    let read: Vec<&SstHandle> = sstables.iter().filter(is_read).collect();
    let mut keys: Vec<&Bytes> = read.iter().flat_map(|s| s.partition_boundaries()).filter(|key| meets(wanted, key, key)).collect();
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

/// Whether one of the sorted ranges has a key from `first` to `last`, inclusive.
fn meets(ranges: &[KeyRange], first: &Bytes, last: &Bytes) -> bool {
    let at = ranges.partition_point(|range| range.end.as_ref().is_some_and(|end| end <= first));
    ranges.get(at).is_some_and(|range| range.start <= *last)
}
