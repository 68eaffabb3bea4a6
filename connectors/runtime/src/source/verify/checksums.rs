//! Checksums of key ranges. Stele's rows define the ranges, and are added. The source's rows come in any order, and are subtracted.

use bytes::Bytes;
use common::key::KeyRange;

/// With more ranges, or more bytes in their bounds, neighbours are merged.
const MAX_RANGES: usize = 1 << 16;
const MAX_BOUND_BYTES: usize = 8 << 20;
const FIRST_RANGE_ROWS: u64 = 64;
/// An estimate of the memory that an inspection needs for a row, beside its key.
pub(super) const ENTRY_BYTES: usize = 96;

struct Range {
    start: Bytes,
    rows: u64,
    /// The memory that an inspection needs for its stored rows.
    bytes: usize,
    /// The wrapping sum of the row hashes. It is 0 if both sides have the same rows.
    balance: u64,
}

pub(super) struct Checksums {
    /// Never empty. Each ends at the start of the next.
    ranges: Vec<Range>,
    /// The end of the last range.
    pub end: Option<Bytes>,
    range_rows: u64,
    bound_bytes: usize,
}

impl Checksums {
    pub fn new(start: Bytes) -> Self {
        Self { ranges: vec![Range { start, rows: 0, bytes: 0, balance: 0 }], end: None, range_rows: FIRST_RANGE_ROWS, bound_bytes: 0 }
    }

    pub fn count(&self) -> u64 {
        self.ranges.len() as u64
    }

    /// Adds a stored row. Keys must ascend.
    pub fn add(&mut self, key: &[u8], hash: u64) {
        if self.ranges.len() >= MAX_RANGES || self.bound_bytes > MAX_BOUND_BYTES {
            self.merge_neighbours();
        }
        let bytes = key.len() + ENTRY_BYTES;
        match self.ranges.last_mut().filter(|last| last.rows < self.range_rows) {
            Some(last) => (last.rows, last.bytes, last.balance) = (last.rows + 1, last.bytes + bytes, last.balance.wrapping_add(hash)),
            None => {
                self.bound_bytes += key.len();
                self.ranges.push(Range { start: Bytes::copy_from_slice(key), rows: 1, bytes, balance: hash });
            }
        }
    }

    fn merge_neighbours(&mut self) {
        let merge = |pair: &[Range]| Range {
            start: pair[0].start.clone(),
            rows: pair.iter().map(|range| range.rows).sum(),
            bytes: pair.iter().map(|range| range.bytes).sum(),
            balance: pair.iter().fold(0, |sum, range| range.balance.wrapping_add(sum)),
        };
        self.ranges = self.ranges.chunks(2).map(merge).collect();
        self.bound_bytes = self.ranges.iter().map(|range| range.start.len()).sum();
        self.range_rows = self.range_rows.saturating_mul(2);
    }

    pub fn covers(&self, key: &[u8]) -> bool {
        self.ranges[0].start[..] <= *key && self.end.as_ref().is_none_or(|end| *key < end[..])
    }

    /// Subtracts a source row whose key is covered.
    pub fn subtract(&mut self, key: &[u8], hash: u64) {
        let at = self.ranges.partition_point(|range| range.start[..] <= *key).saturating_sub(1);
        self.ranges[at].balance = self.ranges[at].balance.wrapping_sub(hash);
    }

    /// The ranges that differ, in order, in groups whose stored rows need about `group_bytes`.
    pub fn suspects(&self, group_bytes: usize) -> Vec<Vec<KeyRange>> {
        let (mut groups, mut bytes) = (Vec::<Vec<KeyRange>>::new(), 0);
        for (at, range) in self.ranges.iter().enumerate().filter(|(_, range)| range.balance != 0) {
            let end = self.ranges.get(at + 1).map_or_else(|| self.end.clone(), |next| Some(next.start.clone()));
            let suspect = KeyRange::new(range.start.clone(), end);
            bytes += range.bytes;
            match groups.last_mut().filter(|_| bytes <= group_bytes) {
                Some(group) => group.push(suspect),
                None => {
                    groups.push(vec![suspect]);
                    bytes = range.bytes;
                }
            }
        }
        groups
    }
}

/// Whether one of some ranges contains a key. They are in order, and do not overlap.
pub(super) fn is_within(ranges: &[KeyRange], key: &[u8]) -> bool {
    ranges[..ranges.partition_point(|range| range.start[..] <= *key)].last().is_some_and(|range| range.contains(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_stay_in_their_ranges_when_neighbours_merge() {
        let key = |n: u64| [&n.to_be_bytes()[..], &[0; 2000]].concat();
        let (mut checksums, rows) = (Checksums::new(Bytes::new()), 300_000);
        (1..=rows).for_each(|n| checksums.add(&key(n), n));
        assert!(checksums.range_rows > FIRST_RANGE_ROWS && checksums.bound_bytes <= MAX_BOUND_BYTES);
        (1..=rows + 1).filter(|n| *n != 7).for_each(|n| checksums.subtract(&key(n), n + u64::from(n == 150_000)));
        let suspects = checksums.suspects(usize::MAX).concat();
        assert_eq!(suspects.len(), 3);
        assert!([0, 7, 150_000, rows + 1].iter().all(|n| is_within(&suspects, &key(*n))) && !is_within(&suspects, &key(1000)));
        assert_eq!(checksums.suspects(1).len(), 3);
    }
}
