//! Heat summary: turns the samples of one interval into buckets and hot keys, within the size limit of one message.

use super::buckets::{WeightedKey, apportion, histogram, total, within};
use super::hot_keys::KeyWindow;
use super::keys::{LeadingParts, row_range, shorten};
use super::recorder::{RangeTraffic, TabletSample};
use super::sampler::Sample;
use common::ids::TabletId;
use common::key::KeyRange;
use protocol::rpc::master::telemetry::{Activity, HexKey, HotKey, KeyBucket, Metric, TabletHeat};
use std::cmp::Reverse;
use std::collections::HashMap;

/// The size of the JSON of all tablets in one message.
pub const MAX_MESSAGE_BYTES: usize = 256 << 10;
/// The part of a message that the busiest tablets may fill with details, even if colder tablets are then left out.
const GUARANTEED_DETAIL_BYTES: usize = MAX_MESSAGE_BYTES / 2;
/// The typical size of a tablet with a single bucket.
const COARSE_TABLET_BYTES: usize = 200;
/// The number of hot keys per tablet.
const MAX_HOT_KEYS: usize = 16;
/// The windows of a tablet are dropped after this many intervals without its traffic.
const MAX_IDLE_INTERVALS: u64 = 2;

/// The recent samples of one direction of a tablet's traffic.
#[derive(Debug, Default)]
struct Windows {
    prefixes: KeyWindow,
    rows: KeyWindow,
}

#[derive(Debug, Default)]
struct History {
    /// The number of the last interval in the windows.
    interval: u64,
    reads: Windows,
    writes: Windows,
}

/// Summarizes consecutive intervals.
#[derive(Debug, Default)]
pub struct Summarizer {
    /// The number of the current interval.
    interval: u64,
    histories: HashMap<TabletId, History>,
}

impl Summarizer {
    /// Returns the total traffic of `samples`, and the heat of as many tablets as fit, busiest first. It yields after each tablet.
    pub async fn summarize(&mut self, mut samples: Vec<TabletSample>) -> (Activity, Vec<TabletHeat>) {
        self.interval += 1;
        samples.sort_by_key(|sample| (Reverse(sample.activity().of(Metric::Rows)), sample.tablet));
        let (mut tablets, mut used) = (Vec::new(), 0);
        for (at, sample) in samples.iter().enumerate() {
            let history = self.histories.entry(sample.tablet).or_default();
            history.interval = self.interval;
            let mut heat = tablet_heat(sample, history);
            let reserved = (samples.len() - at - 1) * COARSE_TABLET_BYTES;
            if used + encoded_bytes(&heat) > MAX_MESSAGE_BYTES.saturating_sub(reserved).max(GUARANTEED_DETAIL_BYTES) {
                coarsen(&mut heat);
            }
            used += encoded_bytes(&heat);
            if used > MAX_MESSAGE_BYTES {
                break;
            }
            tablets.push(heat);
            tokio::task::yield_now().await;
        }
        let current = self.interval;
        self.histories.retain(|_, history| current - history.interval < MAX_IDLE_INTERVALS);
        (total(samples.iter().map(TabletSample::activity)), tablets)
    }
}

/// The size of `heat` as an element of a JSON array.
fn encoded_bytes(heat: &TabletHeat) -> usize {
    serde_json::to_vec(heat).map_or(MAX_MESSAGE_BYTES, |json| json.len()) + 1
}

/// Reduces `heat` to a single bucket.
fn coarsen(heat: &mut TabletHeat) {
    heat.hot_keys = Vec::new();
    if let (Some(first), Some(last)) = (heat.buckets.first(), heat.buckets.last()) {
        let activity = total(heat.buckets.iter().map(|bucket| bucket.activity));
        heat.buckets = vec![KeyBucket { start: first.start.clone(), end: last.end.clone(), activity }];
    }
}

fn tablet_heat(sample: &TabletSample, history: &mut History) -> TabletHeat {
    let (bounds, leading) = (shorten(&sample.range), LeadingParts::new(sample.table.key_schema()));
    let mut unsampled = sample.scans.clone();
    let read = |reads, read_bytes| Activity { reads, read_bytes, ..Activity::default() };
    let written = |writes, written_bytes| Activity { writes, written_bytes, ..Activity::default() };
    let mut rows = weigh(&sample.reads, &bounds, read, &mut unsampled);
    let writes = weigh(&sample.writes, &bounds, written, &mut unsampled);
    let hot = interleave([history.reads.advance(&rows, &leading), history.writes.advance(&writes, &leading)].concat());
    rows.extend(writes);
    rows.sort_unstable_by_key(|row| row.0);
    let name = |range: &KeyRange| {
        let activity = total(within(&rows, range).iter().map(|row| row.1));
        HotKey { key: HexKey(range.start.clone()), activity }
    };
    let mut hot_keys: Vec<HotKey> = hot.iter().map(name).collect();
    hot_keys.sort_by_key(|hot| Reverse(hot.activity.of(Metric::Rows)));
    TabletHeat { tablet: sample.tablet, table: sample.table.id, buckets: histogram(&rows, &hot, unsampled, &bounds), hot_keys }
}

/// Divides the totals of `sample` among its keys that lie in `bounds`. If there are none, the totals go to `unsampled`.
fn weigh<'s>(
    sample: &'s Sample,
    bounds: &KeyRange,
    activity: impl Fn(u64, u64) -> Activity,
    unsampled: &mut Option<RangeTraffic>,
) -> Vec<WeightedKey<'s>> {
    let kept: Vec<_> = sample.sampled.iter().filter(|row| bounds.contains(&row.key)).collect();
    if kept.is_empty() && (sample.rows > 0 || sample.bytes > 0) {
        RangeTraffic { range: bounds.clone(), activity: activity(sample.rows, sample.bytes) }.add_to(unsampled);
    }
    let sizes: Vec<u64> = kept.iter().map(|row| row.bytes.max(1) as u64).collect();
    let shares = apportion(sample.rows, &vec![1; kept.len()]).into_iter().zip(apportion(sample.bytes, &sizes));
    kept.into_iter().zip(shares).map(|(row, (rows, bytes))| (row.key.as_slice(), activity(rows, bytes))).collect()
}

impl Windows {
    /// Adds the sample of an interval. Returns the ranges of the hot prefixes and those of the hot rows, each hottest first.
    fn advance(&mut self, rows: &[WeightedKey<'_>], leading: &LeadingParts<'_>) -> [Vec<KeyRange>; 2] {
        let keys: Vec<&[u8]> = rows.iter().map(|row| row.0).collect();
        let prefixes: Vec<&[u8]> = rows.iter().filter_map(|row| leading.prefix(row.0)).collect();
        [
            self.prefixes.advance(&prefixes).into_iter().map(KeyRange::prefix).collect(),
            self.rows.advance(&keys).into_iter().filter(|key| leading.is_row_key(key)).map(row_range).collect(),
        ]
    }
}

/// Takes distinct keys from each ranking in turn, so that no ranking displaces another.
fn interleave(rankings: Vec<Vec<KeyRange>>) -> Vec<KeyRange> {
    let mut hot: Vec<KeyRange> = Vec::new();
    for rank in 0..MAX_HOT_KEYS {
        for range in rankings.iter().filter_map(|ranking| ranking.get(rank)) {
            if hot.len() < MAX_HOT_KEYS && hot.iter().all(|taken| taken.start != range.start) {
                hot.push(range.clone());
            }
        }
    }
    hot
}
