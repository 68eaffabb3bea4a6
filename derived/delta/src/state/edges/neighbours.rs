//! Neighbours: reads the rows around changes in the middle of large partitions, as for late, updated or expired rows.
//!
//! Each change gets a span of the sort column. A side of it widens until it has enough rows, or passes the partition's end.

use super::calls::{Calls, EncodedItems};
use super::segment::{Items, Segment};
use crate::error::Result;
use crate::spans::Spans;
use crate::upstream::Upstream;
use foldhash::HashMap;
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

/// For each of the sorted partitions, the new rows that changed, with `wanted` unchanged rows on each side of every change where there are as many.
///
/// Rows between two such stretches may be missing. A local call gives them the same wrong values before and after the changes.
pub(super) async fn read(
    calls: &Calls<'_>,
    column: usize,
    wanted: usize,
    partitions: &[(&[u8], &Items<'_>, Segment<'_>)],
    upstream: &dyn Upstream,
) -> Result<Vec<EncodedItems>> {
    let (mut searches, mut found) = (Vec::new(), Vec::new());
    for (partition, changes, segment) in partitions {
        let extent = segment.extent.unwrap_or((i64::MIN, i64::MAX));
        let width = (extent.1.saturating_sub(extent.0) / segment.total().max(1)).max(1).saturating_mul(wanted as i64 + 2);
        let values: BTreeSet<i64> = changes.iter().filter_map(|(item, _)| item.value).collect();
        searches.extend(values.into_iter().map(|value| Search { partition, value, extent, below: width, above: width }));
    }
    while !searches.is_empty() {
        let keys = calls.partitions.decode(searches.iter().map(|search| search.partition))?;
        let ranges = searches.iter().map(|search| search.start()..=search.end()).collect();
        let rows =
            upstream.lookup_spans(calls.window.input, &Spans { columns: calls.window.partition.clone(), keys, column, ranges }).await?;
        let (rows, mut unchanged) = (calls.encode(&rows)?, HashMap::default());
        for (partition, items) in rows.by_partition()? {
            let changes = partitions.binary_search_by_key(&partition, |(key, ..)| key).map_or(&[][..], |at| partitions[at].1);
            let others = items.iter().filter(|(item, _)| changes.binary_search_by(|(changed, _)| changed.cmp(item)).is_err());
            let mut values: Vec<i64> = others.filter_map(|(item, _)| item.value).collect();
            values.sort_unstable();
            unchanged.insert(partition, values);
        }
        searches.retain_mut(|search| search.widen(unchanged.get(search.partition).map_or(&[], Vec::as_slice), wanted));
        found.push(rows);
    }
    Ok(found)
}

/// The rows that [`read`] has found, each once. A wider span finds those of a narrower one again.
pub(super) fn by_partition(found: &[EncodedItems]) -> Result<HashMap<&[u8], Items<'_>>> {
    let mut all = HashMap::<_, Items<'_>>::default();
    for rows in found {
        rows.by_partition()?.into_iter().for_each(|(partition, items)| all.entry(partition).or_default().extend(items));
    }
    for items in all.values_mut() {
        items.sort();
        items.dedup();
    }
    Ok(all)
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
