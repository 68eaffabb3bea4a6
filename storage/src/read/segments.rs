//! Read planning by time slice: splits a read with a row limit into consecutive key ranges, each with only the SSTables that it needs.
//!
//! A merge reads the first block of every SSTable before it returns a row. For a user's newest row, that is one block per time slice.
//! Within one user, however, key order is time order. The read is therefore cut at the start times of slices, and stops at its limit.

use super::merge::{Sources, overlaps};
use crate::raw::{Scan, normalize};
use crate::sstable::{KeyHash, PrefetchLimits, Reader};
use bytes::Bytes;
use common::Result;
use common::key::{KeyRange, prefix_end};
use common::time::Micros;
use futures::FutureExt;
use futures::future::try_join_all;
use std::collections::VecDeque;
use std::ops::{Deref, RangeInclusive};
use std::sync::Arc;

/// Each segment has this many times the SSTables of the one before, so that a read takes few sequential steps.
const GROWTH: usize = 4;
/// One read may prefetch 1/n of the block cache, so that it does not evict its own data.
const PREFETCH_CACHE_DIVISOR: u64 = 4;

/// A part of a read that is merged on its own.
#[derive(Debug)]
pub(crate) struct Segment<R> {
    pub(crate) sources: Sources<R>,
    pub(crate) scan: Arc<Scan>,
}

impl<R: Deref<Target = Reader>> Segment<R> {
    /// Whether it has SSTables in a remote store, so that [`Self::prefetch`] can save round trips.
    pub(crate) fn is_remote(&self) -> bool {
        self.scan.fill_cache && self.sources.sstables.first().is_some_and(|table| table.is_remote())
    }

    /// Loads the first `rows` rows of the first range from all SSTables concurrently.
    ///
    /// # Errors
    /// `NotFound`, `Unavailable`.
    pub(crate) async fn prefetch(&self, rows: usize) -> Result<()> {
        let (scan, sstables) = (&*self.scan, &self.sources.sstables);
        let (Some(range), Some(first)) = (scan.range(0), sstables.first()) else { return Ok(()) };
        let limits = PrefetchLimits { rows, bytes: first.cache_bytes() / PREFETCH_CACHE_DIVISOR / sstables.len() as u64 };
        let mut loads = Vec::with_capacity(sstables.len());
        for table in sstables {
            let reader: &Reader = table;
            if overlaps(Some(reader.entry().seqs), scan) {
                loads.push(reader.prefetch(scan, range, limits).boxed());
            }
        }
        try_join_all(loads).await.map(drop)
    }
}

/// Plans a read of at most `limit` rows. Returns its first segment, and the further ones in scan order.
///
/// SSTables whose cached filter excludes the scan's key prefix are left out.
pub(crate) fn segments<R>(sources: &Sources<R>, scan: &Arc<Scan>, limit: usize) -> (Segment<R>, VecDeque<Segment<R>>)
where
    R: Deref<Target = Reader> + Clone,
{
    let prefix = scan.prefix.as_ref().map(|prefix| (prefix, KeyHash::of_prefix(prefix)));
    let needed = sources.sstables.iter().filter(|table| !prefix.is_some_and(|(prefix, hash)| table.lacks_prefix(prefix, hash)));
    let sources = Sources { memtables: sources.memtables.clone(), sstables: needed.cloned().collect() };
    let whole = Segment { sources, scan: scan.clone() };
    let mut parts = split(&whole, limit).unwrap_or_default();
    (parts.pop_front().unwrap_or(whole), parts)
}

/// Maps event times to *ranks*, which ascend in scan order.
#[derive(Clone, Copy)]
struct TimeOrder {
    newest_first: bool,
}

impl TimeOrder {
    fn time(self, rank: i64) -> Micros {
        Micros(if self.newest_first { !rank } else { rank })
    }

    /// The ranks of an SSTable's rows and tombstones. `None` if they may have any time.
    fn ranks(self, table: &Reader) -> Option<RangeInclusive<i64>> {
        let (low, high) = table.entry().event_times.filter(|_| !table.has_range_deletes())?;
        Some(if self.newest_first { !high.0..=!low.0 } else { low.0..=high.0 })
    }
}

/// Returns `None` if the read cannot be split, or would not gain from it.
fn split<R: Deref<Target = Reader> + Clone>(whole: &Segment<R>, limit: usize) -> Option<VecDeque<Segment<R>>> {
    let (scan, sstables) = (&whole.scan, &whole.sources.sstables);
    let times = scan.event_times.as_ref().filter(|_| limit < sstables.len())?;
    let prefix = scan.prefix.clone().or_else(|| times.table_prefix())?;
    let order = TimeOrder { newest_first: scan.reverse != times.part().1.descending };
    let mut starts: Vec<i64> = sstables.iter().filter_map(|table| Some(*order.ranks(table)?.start())).collect();
    starts.sort_unstable();
    let (mut parts, mut rest, mut from) = (VecDeque::new(), KeyRange::ALL, i64::MIN);
    for rank in cuts(&starts, limit) {
        let key = times.key_at(&prefix, order.time(rank))?;
        let key: Bytes = if scan.reverse { prefix_end(&key)? } else { key };
        let (below, above) = (KeyRange::new(rest.start, Some(key.clone())), KeyRange::new(key, rest.end));
        let (keys, later) = if scan.reverse { (above, below) } else { (below, above) };
        parts.extend(part(whole, &keys, order, from..=rank - 1));
        (rest, from) = (later, rank);
    }
    parts.extend(part(whole, &rest, order, from..=i64::MAX));
    Some(parts)
}

/// Picks the ranks at which segments start, from the sorted start ranks of the SSTables. All are above the first start.
/// The first segment gets `limit` SSTables, because each probably has at least one row.
fn cuts(starts: &[i64], limit: usize) -> Vec<i64> {
    let (mut cuts, mut count) = (Vec::new(), limit.max(1));
    let mut at = count;
    while let Some(&rank) = starts.get(at) {
        if rank > cuts.last().copied().unwrap_or(starts[0]) {
            cuts.push(rank);
        }
        count *= GROWTH;
        at += count;
    }
    cuts
}

/// The part of a read within `keys`, whose rows have these ranks. `None` if the read has no keys there.
fn part<R>(whole: &Segment<R>, keys: &KeyRange, order: TimeOrder, ranks: RangeInclusive<i64>) -> Option<Segment<R>>
where
    R: Deref<Target = Reader> + Clone,
{
    let ranges = normalize(&whole.scan.ranges, keys);
    if ranges.is_empty() {
        return None;
    }
    let meets = |table: &Reader| order.ranks(table).is_none_or(|own| own.start() <= ranks.end() && ranks.start() <= own.end());
    let sstables = whole.sources.sstables.iter().filter(|table| meets(table)).cloned().collect();
    let scan = Arc::new(whole.scan.of_ranges(ranges));
    Some(Segment { sources: Sources { memtables: whole.sources.memtables.clone(), sstables }, scan })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_grow_and_never_start_at_the_same_time() {
        let starts: Vec<i64> = (0..100).collect();
        assert_eq!(cuts(&starts, 1), [1, 5, 21, 85]);
        assert_eq!(cuts(&starts, 30), [30]);
        assert_eq!(cuts(&[3, 3, 4, 5, 6, 7], 1), [7]);
        assert!(cuts(&starts, 100).is_empty() && cuts(&[], 1).is_empty());
    }
}
