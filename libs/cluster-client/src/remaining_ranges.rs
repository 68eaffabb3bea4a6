//! Resume state of a read or scan: the key ranges that are still to be covered, and the tablet that serves the next one.

use super::view::View;
use crate::rows::ranges::merged;
use bytes::Bytes;
use common::ids::TabletId;
use common::key::KeyRange;
use common::schema::Table;
use common::version::VersionMap;
use common::{Error, Result};
use std::collections::VecDeque;

/// The most ranges in one request. A read of more keys asks a tablet several times.
const MAX_RANGES_PER_REQUEST: usize = 4096;

/// Sorted, disjoint ranges. A reverse read consumes them from the end.
#[derive(Debug)]
pub(super) struct RemainingRanges {
    ranges: VecDeque<KeyRange>,
    reverse: bool,
}

impl RemainingRanges {
    /// The parts of `ranges` within `bounds`.
    pub(super) fn new(ranges: Vec<KeyRange>, bounds: &KeyRange, reverse: bool) -> Self {
        Self { ranges: merged(ranges.into_iter().filter_map(|range| range.intersect(bounds)).collect()).into(), reverse }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub(super) fn within(&self, bounds: &KeyRange) -> Vec<KeyRange> {
        self.ranges.range(self.meeting(bounds)).filter_map(|range| range.intersect(bounds)).collect()
    }

    /// The positions of the ranges that meet `bounds`.
    fn meeting(&self, bounds: &KeyRange) -> std::ops::Range<usize> {
        let first = self.ranges.partition_point(|range| range.end.as_ref().is_some_and(|end| *end <= bounds.start));
        first..self.ranges.partition_point(|range| bounds.end.as_ref().is_none_or(|end| range.start < *end)).max(first)
    }

    /// Drops all keys outside `bounds`, in time proportional to the dropped ranges.
    fn keep(&mut self, bounds: &KeyRange) {
        let kept = self.meeting(bounds);
        self.ranges.truncate(kept.end);
        self.ranges.drain(..kept.start);
        if let Some(first) = self.ranges.pop_front().and_then(|range| range.intersect(bounds)) {
            self.ranges.push_front(first);
        }
        if let Some(last) = self.ranges.pop_back().and_then(|range| range.intersect(bounds)) {
            self.ranges.push_back(last);
        }
    }

    /// Keys that include the next ranges, as many as one request may have.
    fn next_request(&self) -> KeyRange {
        let Some(excess) = self.ranges.len().checked_sub(MAX_RANGES_PER_REQUEST).filter(|excess| *excess > 0) else { return KeyRange::ALL };
        match self.reverse {
            true => KeyRange::new(self.ranges[excess].start.clone(), None),
            false => KeyRange::new(Bytes::new(), Some(self.ranges[MAX_RANGES_PER_REQUEST].start.clone())),
        }
    }

    /// Drops `key` and all keys before it in the order of the read.
    pub(super) fn skip_through(&mut self, key: &Bytes) {
        self.keep(&beyond(key, self.reverse));
    }

    /// Drops `range` and all keys before it in the order of the read.
    pub(super) fn skip_range(&mut self, range: &KeyRange) {
        let rest = if self.reverse { before(&range.start) } else { after(range.end.clone()) };
        match rest {
            Some(rest) => self.keep(&rest),
            None => self.ranges.clear(),
        }
    }

    /// The tablet to ask next, and the part of its range to ask for.
    ///
    /// The part has a single seq in `at`. Tablets that were merged after `at` was taken have one seq for each parent.
    pub(super) fn next_part(&self, view: &View, table: &Table, at: Option<&VersionMap>) -> Result<(TabletId, KeyRange)> {
        let next = if self.reverse { self.ranges.back() } else { self.ranges.front() };
        let next = next.ok_or_else(|| Error::internal("a read continued after its last range"))?;
        let tablet = if self.reverse { view.tablet_before(table, next.end.as_deref())? } else { view.tablet_at(table, &next.start)? };
        let holds_next = |range: &&KeyRange| match (self.reverse, &next.end) {
            (false, _) => range.contains(&next.start),
            (true, None) => range.end.is_none(),
            (true, Some(end)) => range.start < *end && range.end.as_ref().is_none_or(|last| end <= last),
        };
        let entry = at.and_then(|at| at.entries().iter().map(|(range, _)| range).find(holds_next));
        let part = entry.and_then(|entry| entry.intersect(&tablet.range)).unwrap_or_else(|| tablet.range.clone());
        Ok((tablet.id, part.intersect(&self.next_request()).unwrap_or(part)))
    }
}

/// All keys that come after `key` in the order of the read.
fn beyond(key: &Bytes, reverse: bool) -> KeyRange {
    if reverse {
        KeyRange::new(Bytes::new(), Some(key.clone()))
    } else {
        KeyRange { start: KeyRange::single(key).end.unwrap_or_default(), end: None }
    }
}

fn before(start: &Bytes) -> Option<KeyRange> {
    (!start.is_empty()).then(|| KeyRange::new(Bytes::new(), Some(start.clone())))
}

fn after(end: Option<Bytes>) -> Option<KeyRange> {
    end.map(|end| KeyRange::new(end, None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_ranges_are_requested_in_bounded_batches_and_each_once() {
        let all: Vec<_> = (0..2 * MAX_RANGES_PER_REQUEST as u32 + 5).map(|n| KeyRange::single(&n.to_be_bytes())).collect();
        for reverse in [false, true] {
            let (mut remaining, mut batches) = (RemainingRanges::new(all.clone(), &KeyRange::ALL, reverse), Vec::new());
            while !remaining.is_empty() {
                let part = remaining.next_request();
                batches.push(remaining.within(&part));
                remaining.skip_range(&part);
            }
            assert_eq!(batches.iter().map(Vec::len).collect::<Vec<_>>(), [MAX_RANGES_PER_REQUEST, MAX_RANGES_PER_REQUEST, 5]);
            if reverse {
                batches.reverse();
            }
            assert!(batches.concat() == all);
        }
    }
}
