//! Neighbours: reads the rows around changes in the middle of large partitions, as for late, updated or expired rows.
//!
//! Each change gets a span of the sort column. A side of it widens until it has enough rows, or passes the partition's end.

use super::calls::{ByPartition, Calls};
use super::segment::{Items, Segment};
use crate::error::Result;
use crate::spans::Spans;
use crate::upstream::Upstream;
use std::collections::BTreeSet;

/// The factor by which a side widens.
const GROWTH: i64 = 8;

/// The search around one changed value.
struct Search<'p> {
    partition: &'p [u8],
    value: i64,
    extent: (i64, i64),
    below: i64,
    above: i64,
}

/// For each partition, the new rows that changed, with `wanted` unchanged rows on each side of every change where there are as many.
///
/// Rows between two such stretches may be missing. A local call gives them the same wrong values before and after the changes.
pub(super) async fn read(
    calls: &Calls<'_>,
    column: usize,
    wanted: usize,
    partitions: &ByPartition<(&Items, Segment)>,
    upstream: &dyn Upstream,
) -> Result<ByPartition<Items>> {
    let (mut searches, mut found) = (Vec::new(), ByPartition::<Items>::new());
    for (partition, (changes, segment)) in partitions {
        let extent = segment.extent.unwrap_or((i64::MIN, i64::MAX));
        let width = (extent.1.saturating_sub(extent.0) / segment.total().max(1)).max(1).saturating_mul(wanted as i64 + 2);
        let values: BTreeSet<i64> = changes.keys().filter_map(|item| item.value).collect();
        searches.extend(values.into_iter().map(|value| Search { partition, value, extent, below: width, above: width }));
    }
    while !searches.is_empty() {
        let keys = calls.partitions.decode(searches.iter().map(|search| search.partition))?;
        let ranges = searches.iter().map(|search| search.start()..=search.end()).collect();
        let rows =
            upstream.lookup_spans(calls.window.input, &Spans { columns: calls.window.partition.clone(), keys, column, ranges }).await?;
        let mut unchanged = ByPartition::<Vec<i64>>::new();
        for (partition, items) in calls.by_partition(&rows)? {
            let is_changed = |item| partitions.get(&partition).is_some_and(|(changes, _)| changes.contains_key(item));
            let mut values: Vec<i64> = items.keys().filter(|item| !is_changed(*item)).filter_map(|item| item.value).collect();
            values.sort_unstable();
            unchanged.insert(partition.clone(), values);
            found.entry(partition).or_default().extend(items);
        }
        searches.retain_mut(|search| search.widen(unchanged.get(search.partition).map_or(&[], Vec::as_slice), wanted));
    }
    Ok(found)
}

impl Search<'_> {
    fn start(&self) -> i64 {
        if self.below == i64::MAX { self.extent.0 } else { self.value.saturating_sub(self.below).max(self.extent.0) }
    }

    fn end(&self) -> i64 {
        if self.above == i64::MAX { self.extent.1 } else { self.value.saturating_add(self.above).min(self.extent.1) }
    }

    /// Widens the sides that have too few of the sorted `unchanged` values. Returns whether there was one.
    fn widen(&mut self, unchanged: &[i64], wanted: usize) -> bool {
        let before = |value: i64| unchanged.partition_point(|other| *other < value);
        let up_to = |value: i64| unchanged.partition_point(|other| *other <= value);
        let lacks_below = self.start() > self.extent.0 && before(self.value) - before(self.start()) < wanted;
        let lacks_above = self.end() < self.extent.1 && up_to(self.end()) - up_to(self.value) < wanted;
        self.below = self.below.saturating_mul(if lacks_below { GROWTH } else { 1 });
        self.above = self.above.saturating_mul(if lacks_above { GROWTH } else { 1 });
        lacks_below || lacks_above
    }
}
