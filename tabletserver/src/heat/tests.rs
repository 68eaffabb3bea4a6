//! Seeded tests of sampling, hot key detection, buckets and the message limit.

use super::buckets::{MAX_BUCKETS, total};
use super::keys::{LeadingParts, shorten};
use super::recorder::{RangeTraffic, TabletSample};
use super::sampler::{MAX_SAMPLE_ROWS, MAX_SERVER_ROWS, Sample, SampleBudget, Sampler, hash_position};
use super::summary::{MAX_MESSAGE_BYTES, Summarizer};
use bytes::Bytes;
use common::ids::{TableId, TabletId};
use common::key::{KeyRange, PartCodec};
use common::schema::{KeyPart, KeySchema, PartRole, Table, TableKind};
use common::time::Micros;
use common::value::{Value, ValueType};
use protocol::rpc::master::telemetry::{Activity, KeyBucket, MAX_BOUND_BYTES, TabletHeat};
use std::sync::Arc;

const HOT_USER: u64 = 54_321;
const ROW_BYTES: usize = 100;

/// A key of [`events`].
type Key = [u8; 16];

fn events() -> Arc<Table> {
    let spec = serde_json::json!({"name": "raw.events", "key": [{"user": "int64"}, {"at": "timestamp"}], "columns": {"n": "int64"}});
    Arc::new(Table::create(TableId(1), TableKind::Raw, serde_json::from_value(spec).unwrap()).unwrap())
}

fn key(user: u64, at: u64) -> Key {
    ((u128::from(user ^ (1 << 63)) << 64) | u128::from(at ^ (1 << 63))).to_be_bytes()
}

fn user(user: u64) -> Vec<u8> {
    key(user, 0)[..8].to_vec()
}

/// Distinct rows of `users` equally active users, and of [`HOT_USER`], who is as active as `hot` of them.
fn workload(seed: u64, rows: u64, users: u64, hot: u64) -> Vec<Key> {
    let row = |at: u64| {
        let drawn = hash_position(at) % (users + hot);
        key(if drawn < users { drawn } else { HOT_USER }, at)
    };
    (0..rows).map(|at| row(((seed + 1) << 32) + at)).collect()
}

fn sample<K: AsRef<[u8]>>(keys: &[K]) -> Sample {
    let (sampler, budget) = (Sampler::default(), SampleBudget::default());
    for batch in keys.chunks(500) {
        sampler.record(&budget, batch.iter().map(|key| (key.as_ref(), ROW_BYTES)));
    }
    sampler.take(&budget)
}

fn written<K: AsRef<[u8]>>(keys: &[K]) -> TabletSample {
    TabletSample { tablet: TabletId(1), table: events(), range: KeyRange::ALL, reads: Sample::default(), writes: sample(keys), scans: None }
}

fn range_of(bucket: &KeyBucket) -> KeyRange {
    KeyRange::new(bucket.start.0.clone(), bucket.end.clone().map(|end| end.0))
}

/// Summarizes one interval of one tablet, and checks the invariants of its buckets.
async fn heat(summarizer: &mut Summarizer, sample: TabletSample) -> TabletHeat {
    let (range, exact) = (sample.range.clone(), sample.activity());
    let heat = summarizer.summarize(vec![sample]).await.1.remove(0);
    assert_eq!(total(heat.buckets.iter().map(|bucket| bucket.activity)), exact);
    for bucket in heat.buckets.iter().map(range_of) {
        assert!(!bucket.is_empty() && range.covers(&bucket), "{bucket:?}");
        assert!(bucket.start.len() <= MAX_BOUND_BYTES && bucket.end.is_none_or(|end| end.len() <= MAX_BOUND_BYTES));
    }
    assert!(heat.buckets.windows(2).all(|pair| pair[0].end.as_ref().is_some_and(|end| *end <= pair[1].start)));
    heat
}

fn named(heat: &TabletHeat) -> Vec<Vec<u8>> {
    heat.hot_keys.iter().map(|hot| hot.key.0.to_vec()).collect()
}

#[tokio::test]
async fn a_user_with_one_percent_of_100_000_rows_a_second_is_named_and_has_a_bucket() {
    let heat = heat(&mut Summarizer::default(), written(&workload(1, 500_000, 100_000, 1000))).await;
    assert_eq!(named(&heat), [user(HOT_USER)]);
    assert!((1500..10_000).contains(&heat.hot_keys[0].activity.writes), "{:?}", heat.hot_keys);
    let own = heat.buckets.iter().find(|bucket| range_of(bucket) == KeyRange::prefix(&user(HOT_USER))).unwrap();
    assert_eq!(own.activity, heat.hot_keys[0].activity);
    assert!((MAX_BUCKETS - 4..=MAX_BUCKETS).contains(&heat.buckets.len()), "{}", heat.buckets.len());
}

/// The number of 40 workloads at 50 rows/s in which [`HOT_USER`] is named within three intervals, and the number of other names.
async fn names_at_a_low_rate(hot: u64) -> (usize, usize) {
    let (mut found, mut others) = (0, 0);
    for seed in 0..40 {
        let (mut summarizer, mut names) = (Summarizer::default(), Vec::new());
        for interval in workload(seed, 750, 100_000, hot).chunks(250) {
            names.extend(named(&heat(&mut summarizer, written(interval)).await));
        }
        found += usize::from(names.contains(&user(HOT_USER)));
        others += names.iter().filter(|name| **name != user(HOT_USER)).count();
    }
    (found, others)
}

#[tokio::test]
async fn a_user_with_one_percent_of_50_rows_a_second_is_named_within_three_intervals() {
    let (found, others) = names_at_a_low_rate(1000).await;
    assert!(found >= 36 && others <= 2, "{found} found, {others} others");
}

#[tokio::test]
async fn uniform_traffic_names_no_key() {
    assert_eq!(names_at_a_low_rate(0).await, (0, 0));
    for users in [50, 1000, 100_000] {
        let mut summarizer = Summarizer::default();
        for seed in 0..3 {
            assert!(heat(&mut summarizer, written(&workload(seed, 10_000, users, 0))).await.hot_keys.is_empty(), "{users} users");
        }
    }
}

#[test]
fn periodic_traffic_is_sampled_in_proportion() {
    for period in [2_u32, 8, 64, 100] {
        let keys: Vec<Key> = (0..50_000_u32).map(|at| key(u64::from(at % period == 0), 0)).collect();
        let hits = sample(&keys).sampled.iter().filter(|row| row.key == key(1, 0)).count() as f64;
        let expected = MAX_SAMPLE_ROWS as f64 / f64::from(period);
        assert!((hits - expected).abs() < 4.0 * expected.sqrt(), "period {period}: {hits}");
    }
}

#[tokio::test]
async fn a_row_that_is_read_often_is_named_despite_heavy_writes() {
    let mut reads = workload(2, 200, 100_000, 0);
    reads.extend([key(7, 7); 20]);
    let tablet = TabletSample { reads: sample(&reads), ..written(&workload(3, 50_000, 100_000, 0)) };
    let heat = heat(&mut Summarizer::default(), tablet).await;
    assert_eq!(named(&heat), [user(7), key(7, 7).to_vec()]);
    assert_eq!(heat.hot_keys[1].activity, Activity { reads: 20, read_bytes: 2000, ..Activity::default() });
    assert!(heat.buckets.iter().any(|bucket| range_of(bucket) == KeyRange::single(&key(7, 7))));
}

#[tokio::test]
async fn equally_hot_users_do_not_mask_each_other() {
    let mut keys = workload(4, 500, 100_000, 0);
    keys.extend((0..1200).map(|at| key(at % 12, at)));
    assert_eq!(heat(&mut Summarizer::default(), written(&keys)).await.hot_keys.len(), 12);
}

#[tokio::test]
async fn scans_are_spread_over_their_range() {
    let range = KeyRange::new(user(10), Some(user(90_000).into()));
    let scans = Some(RangeTraffic { range: range.clone(), activity: Activity { reads: 999, read_bytes: 7, ..Activity::default() } });
    let keys: Vec<Key> = (0..100).map(|at| key(100 + at, at)).collect();
    let heat = heat(&mut Summarizer::default(), TabletSample { scans, ..written(&keys) }).await;
    assert!(heat.buckets.iter().all(|bucket| bucket.activity.reads > 0));
    assert!(heat.buckets.windows(2).all(|pair| pair[0].end.as_ref() == Some(&pair[1].start)));
    assert_eq!((heat.buckets[0].start.0.clone(), range_of(heat.buckets.last().unwrap()).end), (range.start, range.end));
}

#[tokio::test]
async fn long_keys_are_truncated_and_buckets_stay_inside_the_tablet() {
    let long = |first: u8| vec![first; 300];
    let range = KeyRange::new(long(10), Some(long(20).into()));
    let keys: Vec<Vec<u8>> = (0..250).map(|at| long(at % 25)).collect();
    heat(&mut Summarizer::default(), TabletSample { range: range.clone(), ..written(&keys) }).await;
    let outside = heat(&mut Summarizer::default(), TabletSample { range: range.clone(), ..written(&[long(99)]) }).await;
    assert_eq!(outside.buckets.iter().map(range_of).collect::<Vec<_>>(), [shorten(&range)]);
}

#[test]
fn the_samples_of_a_server_are_bounded_and_late_traffic_is_sampled() {
    let (budget, row) = (SampleBudget::default(), key(1, 1));
    let samplers: Vec<Sampler> = (0..120).map(|_| Sampler::default()).collect();
    for round in 1..=2 {
        samplers.iter().for_each(|sampler| sampler.record(&budget, std::iter::repeat_n((&row[..], 1), 3000)));
        let samples: Vec<Sample> = samplers.iter().map(|sampler| sampler.take(&budget)).collect();
        assert!(samples.iter().all(|sample| (sample.rows, sample.bytes) == (3000, 3000)), "round {round}");
        assert_eq!(samples.iter().map(|sample| sample.sampled.len()).sum::<usize>(), MAX_SERVER_ROWS);
        assert_eq!((samples[0].sampled.len(), samples[60].sampled.len()), (MAX_SAMPLE_ROWS, 256));
    }
}

#[tokio::test]
async fn a_message_is_bounded_and_favours_the_busiest_tablets() {
    let table = events();
    let tablet = |id: u64| {
        let writes = sample(&workload(id, if id == 9000 { 1000 } else { 8 }, 100_000, 0));
        TabletSample { tablet: TabletId(id), table: table.clone(), range: KeyRange::ALL, reads: Sample::default(), writes, scans: None }
    };
    let samples: Vec<TabletSample> = (0..10_000).map(tablet).collect();
    let (activity, tablets) = Summarizer::default().summarize(samples).await;
    assert_eq!(activity.writes, 9999 * 8 + 1000, "tablets that are left out count too");
    assert!((MAX_MESSAGE_BYTES - 1000..=MAX_MESSAGE_BYTES + 1).contains(&serde_json::to_vec(&tablets).unwrap().len()));
    assert!(tablets[0].tablet == TabletId(9000) && tablets[0].buckets.len() > 16);
    let coldest = tablets.last().unwrap();
    assert_eq!((coldest.buckets.len(), coldest.buckets[0].activity.writes), (1, 8));
}

#[test]
fn a_prefix_ends_after_the_first_part_that_is_visible_and_not_a_time() {
    let part = |ty, hidden| {
        let codec = PartCodec { ty, descending: false, nullable: false };
        KeyPart { name: "p".into(), codec, hidden, role: PartRole::Declared }
    };
    let parts =
        [part(ValueType::Int64, true), part(ValueType::Date, false), part(ValueType::String, false), part(ValueType::Timestamp, false)];
    let values = [Value::Int64(3), Value::Date(4), Value::String("ann".into()), Value::Timestamp(Micros(5))].map(Some);
    let schema = KeySchema::new(&parts, true);
    let (row, prefix) = (schema.encode(&values).unwrap(), schema.encode_prefix(&values[..3]).unwrap());
    let leading = LeadingParts::new(schema);
    assert_eq!(leading.prefix(&row), Some(&prefix[..]));
    assert_eq!(leading.prefix(&prefix[..prefix.len() - 1]), None);
    assert!(leading.is_row_key(&row) && !leading.is_row_key(&prefix) && !leading.is_row_key(b"\0hidden"));
    assert_eq!(leading.common_key(&KeyRange::prefix(&prefix)), Some(&prefix[..]));
    assert_eq!(leading.common_key(&KeyRange::new(Bytes::from(prefix.clone()), None)), None);
    assert_eq!(LeadingParts::new(KeySchema::new(&parts[..3], true)).prefix(&prefix), None, "it would be the whole key");
    let raw = LeadingParts::new(KeySchema::new(&[], false));
    assert_eq!((raw.prefix(b"ann#1#2"), raw.prefix(b"ann")), (Some(&b"ann#"[..]), None));
}
