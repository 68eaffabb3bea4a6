//! Equi-depth histogram of a tablet's traffic: disjoint key ranges with about the same number of sampled rows, and one for each hot key.

use super::keys::row_range;
use super::recorder::RangeTraffic;
use bytes::Bytes;
use common::key::KeyRange;
use protocol::rpc::master::telemetry::{Activity, HexKey, KeyBucket};

/// The number of buckets that a sample yields at most. Scans add one for each gap that no bucket can absorb.
pub const MAX_BUCKETS: usize = 32;
/// The number of hot keys that get their own bucket. Each also cuts another bucket in two.
const MAX_HOT_BUCKETS: usize = 8;
/// Smaller buckets would mostly show sampling noise.
const MIN_BUCKET_ROWS: usize = 4;

/// A sampled key, and the traffic that it stands for.
pub type WeightedKey<'a> = (&'a [u8], Activity);

#[derive(Debug)]
struct Bucket {
    range: KeyRange,
    activity: Activity,
    hot: bool,
}

/// The buckets of `rows`, which are sorted and lie in `bounds`. `hot` has the ranges of the hot keys, most important first.
pub fn histogram(rows: &[WeightedKey<'_>], hot: &[KeyRange], unsampled: Option<RangeTraffic>, bounds: &KeyRange) -> Vec<KeyBucket> {
    let mut buckets = sampled_buckets(rows, hot);
    for bucket in &mut buckets {
        bucket.range = bucket.range.intersect(bounds).unwrap_or_else(|| bounds.clone());
    }
    if let Some(RangeTraffic { range, activity }) = unsampled {
        let range = range.intersect(bounds).unwrap_or_else(|| bounds.clone());
        buckets = cover(buckets, &range);
        spread(&mut buckets, &range, activity);
    }
    buckets.into_iter().map(|b| KeyBucket { start: HexKey(b.range.start), end: b.range.end.map(HexKey), activity: b.activity }).collect()
}

/// The part of the sorted `rows` that lies in `range`.
pub fn within<'r, 'k>(rows: &'r [WeightedKey<'k>], range: &KeyRange) -> &'r [WeightedKey<'k>] {
    let rest = &rows[rows.partition_point(|(key, _)| **key < range.start[..])..];
    &rest[..rest.partition_point(|(key, _)| range.contains(key))]
}

/// The sum of `activities`.
pub fn total(activities: impl Iterator<Item = Activity>) -> Activity {
    let mut sum = Activity::default();
    activities.for_each(|activity| sum += activity);
    sum
}

/// Divides `total` in proportion to `weights`, which must be positive. The shares add up to `total` exactly.
pub fn apportion(total: u64, weights: &[u64]) -> Vec<u64> {
    let all: u128 = weights.iter().map(|weight| u128::from(*weight)).sum();
    let (mut seen, mut given) = (0_u128, 0_u64);
    let share = |weight: &u64| {
        seen += u128::from(*weight);
        let due = (u128::from(total) * seen / all) as u64;
        due - std::mem::replace(&mut given, due)
    };
    weights.iter().map(share).collect()
}

fn sampled_buckets(rows: &[WeightedKey<'_>], hot: &[KeyRange]) -> Vec<Bucket> {
    // A prefix of all rows, such as the only tenant of a table, would leave a single bucket.
    let is_useful = |range: &&KeyRange| within(rows, range).len() < rows.len() || rows.first().map(|r| r.0) == rows.last().map(|r| r.0);
    let mut hot: Vec<&KeyRange> = hot.iter().filter(is_useful).take(MAX_HOT_BUCKETS).collect();
    // Innermost first, so that a hot row is cut out of its hot prefix.
    hot.sort_by_key(|range| std::cmp::Reverse(range.start.len()));
    let labels: Vec<Option<usize>> = rows.iter().map(|(key, _)| hot.iter().position(|range| range.contains(key))).collect();
    let ordinary = labels.iter().filter(|label| label.is_none()).count();
    let depth = ordinary.div_ceil(MAX_BUCKETS - 2 * hot.len()).max(MIN_BUCKET_ROWS);
    let (mut buckets, mut first) = (Vec::new(), 0);
    for next in 1..=rows.len() {
        let (label, members) = (labels[first], &rows[first..next]);
        let is_full = label.is_none() && members.len() >= depth;
        if next < rows.len() && labels[next] == label && (!is_full || rows[next].0 == rows[next - 1].0) {
            continue;
        }
        // A hot key has the same bounds in every interval, unless a hot row divides its range.
        let whole = label.map(|at| hot[at]).filter(|range| within(rows, range).len() == members.len());
        let range = whole.cloned().unwrap_or_else(|| KeyRange::new(rows[first].0.to_vec(), row_range(rows[next - 1].0).end));
        buckets.push(Bucket { range, activity: total(members.iter().map(|row| row.1)), hot: label.is_some() });
        first = next;
    }
    buckets
}

/// Widens and adds buckets until they cover `range`. Hot buckets keep their bounds.
fn cover(buckets: Vec<Bucket>, range: &KeyRange) -> Vec<Bucket> {
    let filler = |range: KeyRange| Bucket { range, activity: Activity::default(), hot: false };
    let (mut covered, mut rest) = (Vec::new(), Some(range.clone()));
    for mut bucket in buckets {
        let gap = rest.as_ref().and_then(|rest| rest.intersect(&KeyRange::new(Bytes::new(), Some(bucket.range.start.clone()))));
        match gap {
            Some(gap) if !bucket.hot && gap.end.as_ref() == Some(&bucket.range.start) => bucket.range.start = gap.start,
            Some(gap) => covered.push(filler(gap)),
            None => {}
        }
        rest = rest.zip(bucket.range.end.clone()).and_then(|(rest, end)| rest.intersect(&KeyRange::new(end, None)));
        covered.push(bucket);
    }
    covered.extend(rest.map(filler));
    covered
}

/// Divides `activity` evenly among the buckets that cover `range`. Hot buckets are narrow, and get a share only if there are no others.
fn spread(buckets: &mut [Bucket], range: &KeyRange, activity: Activity) {
    let mut targets: Vec<&mut Bucket> = buckets.iter_mut().filter(|bucket| bucket.range.intersect(range).is_some()).collect();
    if targets.iter().any(|bucket| !bucket.hot) {
        targets.retain(|bucket| !bucket.hot);
    }
    let weights = vec![1; targets.len()];
    let [reads, writes, read_bytes, written_bytes] =
        [activity.reads, activity.writes, activity.read_bytes, activity.written_bytes].map(|count| apportion(count, &weights));
    for (at, bucket) in targets.into_iter().enumerate() {
        bucket.activity += Activity { reads: reads[at], writes: writes[at], read_bytes: read_bytes[at], written_bytes: written_bytes[at] };
    }
}
