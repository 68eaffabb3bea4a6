//! The contents of heat maps, hot keys and the history.

use super::{EPOCH, Node, OTHER, TABLE, assert_covers, assert_near, bucket, column_sums, even, key, reads, tablet};
use crate::policy::StorageTotal;
use common::ErrorKind;
use protocol::rpc::master::telemetry::{
    Activity, GatewayReport, HeatQuery, HotKey, HotKeyQuery, HotKeyView, Latency, Metric, RequestStats, TabletHeat,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::time::Duration;

fn hot_keys(node: &Node, metric: Metric) -> Vec<HotKeyView> {
    node.telemetry.hot_keys(&HotKeyQuery { table: None, metric, window_seconds: 60, limit: 10 }, node.context()).unwrap()
}

/// 10,000 users with one read a second each, and `user` with 1,000 more.
fn with_hot_user(user: u32) -> TabletHeat {
    let mut heat = even(0, 100);
    heat.buckets[user as usize / 100].activity += reads(5_000);
    heat.hot_keys = vec![HotKey { key: key(user), activity: reads(5_000) }];
    heat
}

#[test]
fn random_ranges_keep_their_total_in_rows_that_cover_each_table() {
    for seed in 0..12 {
        let (mut rng, mut node, mut total) = (StdRng::seed_from_u64(seed), Node::new(), 0_u64);
        for _ in 0..6 {
            node.millis += rng.random_range(4_000..6_000_u64);
            let mut tablets = vec![tablet(TABLE, Vec::new()), tablet(OTHER, Vec::new())];
            for heat in &mut tablets {
                for _ in 0..rng.random_range(1..150_u32) {
                    let (start, count) = (rng.random_range(0..100_000_u32), 1_u64 << rng.random_range(0..16_u32));
                    heat.buckets.push(bucket(start, start + rng.random_range(1..2_000_u32), count));
                    total += count;
                }
                heat.hot_keys.push(HotKey { key: heat.buckets[0].start.clone(), activity: reads(100_000) });
            }
            node.report(1, tablets);
        }
        node.millis += 20_000;
        let limit = rng.random_range(4..200_u32);
        let map = node.map(None, 300, limit);
        assert_covers(&map);
        assert!(map.rows.len() <= limit as usize, "seed {seed}");
        assert_eq!((map.rows[0].table, map.rows[map.rows.len() - 1].table), (OTHER, TABLE), "ordered by name");
        assert_near(column_sums(&map).iter().sum::<f64>() * 5.0, total as f64, 1e-3);
        assert_near(node.points(300).iter().map(|point| point.reads).sum::<f64>() * 5.0, total as f64, 1e-9);
        assert_eq!(node.map(None, 300, 1).rows.len(), 1);
    }
}

#[test]
fn a_steady_load_has_no_stripes_despite_phases_and_jitter() {
    for seed in 0..4 {
        let (mut rng, mut node) = (StdRng::seed_from_u64(seed), Node::new());
        let mut arrivals: Vec<(u64, u32)> = Vec::new();
        for server in 0..3_u32 {
            let phase = rng.random_range(0..5_000_u64);
            arrivals.extend((1..=30_u64).map(|round| (round * 5_000 + phase + rng.random_range(0..1_000_u64), server)));
        }
        arrivals.sort_unstable();
        for (at, server) in arrivals {
            node.millis = at;
            node.report(u64::from(server), vec![even(server * 400, 4)]);
            if at > 90_000 {
                let sums = column_sums(&node.map(Some(TABLE), 60, 50));
                assert_eq!(sums.len(), 12);
                sums.into_iter().for_each(|sum| assert_near(sum, 1_200.0, 0.03));
            }
        }
    }
}

#[test]
fn a_hot_user_is_one_bright_line_over_an_even_background_within_15_seconds() {
    for seed in 0..4 {
        let user = StdRng::seed_from_u64(seed).random_range(0..10_000_u32);
        let mut node = Node::new();
        node.millis = seed * 1_300;
        node.run(4, &[even(0, 100)]);
        node.run(3, &[with_hot_user(user)]);
        assert_eq!(hot_keys(&node, Metric::Rows)[0].key, key(user));
        node.run(14, &[with_hot_user(user)]);
        let map = node.map(Some(TABLE), 60, 40);
        assert_covers(&map);
        let mut rows: Vec<_> = map.rows.iter().collect();
        rows.sort_by(|a, b| b.values[11].total_cmp(&a.values[11]));
        assert!(rows[0].start == key(user) && rows[0].end <= Some(key(user + 1)), "seed {seed}: {:?}", rows[0]);
        assert!(rows[0].values[11] > 2.0 * rows[1].values[11]);
        assert_near(f64::from(rows[1].values[11]), f64::from(rows[rows.len() / 2].values[11]), 0.4);
        let hottest = hot_keys(&node, Metric::Rows).remove(0);
        assert_near(hottest.reads, 1_000.0, 1e-6);
        assert_near(hottest.share, 1.0 / 11.0, 1e-6);
    }
}

#[test]
fn gaps_between_the_buckets_of_a_tablet_are_not_dark_rows() {
    let mut node = Node::new();
    node.run(5, &[tablet(TABLE, (1..=10).map(|i| bucket(i * 100, i * 100 + 90, 500)).collect())]);
    let map = node.map(Some(TABLE), 60, 100);
    assert_eq!(map.rows.iter().filter(|row| row.values[11] <= 0.0).count(), 2, "only before the first and after the last bucket");
}

#[test]
fn a_split_keeps_the_history_and_a_drop_removes_it() {
    let mut node = Node::new();
    node.run(8, &[even(0, 8)]);
    node.run(8, &[even(0, 3), with_hot_user(350)]);
    let sums = column_sums(&node.map(Some(TABLE), 300, 20));
    assert_near(sums[0], 800.0, 1e-4);
    assert_near(sums[sums.len() - 1], 11_300.0, 1e-4);
    node.state.tables.remove(&TABLE);
    assert!(node.map(None, 300, 20).rows.is_empty() && node.map(Some(TABLE), 300, 20).rows.is_empty());
    assert!(hot_keys(&node, Metric::Rows).is_empty());
    assert_eq!(node.map(Some(OTHER), 300, 20).rows.len(), 1, "an idle table is one cold row");
}

#[test]
fn every_tier_has_the_same_rates_and_includes_the_newest_steps() {
    let mut node = Node::new();
    node.run(4, &[even(0, 2)]);
    assert_eq!(node.map(Some(TABLE), 604_800, 10).recorded.last(), Some(&true));
    node.run(860, &[even(0, 2)]);
    for (window, step, columns) in [(900, 5, 180), (3_600, 60, 60), (86_400, 600, 144), (604_800, 3_600, 168)] {
        let map = node.map(Some(TABLE), window, 10);
        assert_eq!((map.step_seconds, map.recorded.len(), map.recorded.last()), (step, columns, Some(&true)));
        column_sums(&map).into_iter().for_each(|sum| assert_near(sum, 200.0, 1e-4));
        node.points(window).into_iter().for_each(|point| assert_near(point.reads, 200.0, 1e-9));
    }
}

#[test]
fn a_zoom_shows_only_its_keys_and_bad_queries_are_rejected() {
    let mut node = Node::new();
    node.run(5, &[even(0, 10)]);
    let zoom =
        HeatQuery { table: Some(TABLE), start: Some(key(200)), end: Some(key(500)), window_seconds: 60, rows: 9, metric: Metric::Reads };
    let map = node.telemetry.heat_map(&zoom, node.context()).unwrap();
    assert_eq!((map.rows.len(), &map.rows[0].start, &map.rows[2].end), (3, &key(200), &Some(key(500))));
    assert_near(column_sums(&map)[0], 300.0, 1e-4);
    for bad in [
        HeatQuery { table: None, ..zoom.clone() },
        HeatQuery { end: Some(key(200)), ..zoom.clone() },
        HeatQuery { rows: 0, ..zoom.clone() },
        HeatQuery { window_seconds: 0, ..zoom.clone() },
        HeatQuery { window_seconds: 604_801, ..zoom.clone() },
    ] {
        assert_eq!(node.telemetry.heat_map(&bad, node.context()).unwrap_err().kind, ErrorKind::InvalidArgument, "{bad:?}");
    }
}

#[test]
fn hot_keys_are_ranked_by_the_requested_metric() {
    let (mut node, mut heat) = (Node::new(), with_hot_user(7));
    let written = Activity { writes: 10, ..Activity::default() };
    heat.buckets[5].activity += written;
    heat.hot_keys.push(HotKey { key: key(505), activity: written });
    node.run(5, &[heat]);
    let keys = |metric| hot_keys(&node, metric).into_iter().map(|hot| hot.key).collect::<Vec<_>>();
    assert_eq!((keys(Metric::Rows), keys(Metric::Writes)), (vec![key(7), key(505)], vec![key(505)]));
}

#[test]
fn the_history_merges_the_latencies_of_gateways_and_bridges_missing_tablets() {
    let histogram = |millis: u64, count: u64| {
        let mut counts = vec![0; Latency::BUCKETS];
        counts[Latency::bucket(Duration::from_millis(millis))] = count;
        Latency(counts)
    };
    let mut node = Node::new();
    for second in 1..=40 {
        node.millis += 1_000;
        node.storage = if second < 20 { StorageTotal { bytes: 900, complete: true } } else { StorageTotal { bytes: 300, complete: false } };
        for (id, reads) in [("fast", histogram(1, 95)), ("slow", histogram(400, 5))] {
            let requests = RequestStats { interval_ms: 1_000, reads, errors: 2, ..RequestStats::default() };
            node.telemetry.report_gateway(GatewayReport { id: id.into(), requests, ..GatewayReport::default() }, node.context()).unwrap();
        }
        node.telemetry.advance(node.context());
    }
    let point = node.points(60).pop().unwrap();
    let latency = point.read_latency.unwrap();
    assert!(latency.p50 < 2.0 && latency.p99 > 300.0 && point.write_latency.is_none());
    assert_near(point.errors, 4.0, 1e-9);
    assert_eq!((point.at.0, point.storage_bytes), (EPOCH + 25_000_000, 900));
}

#[test]
fn a_wall_clock_that_goes_back_loses_nothing_and_a_suspend_leaves_a_gap() {
    let mut node = Node::new();
    node.run(6, &[even(0, 1)]);
    node.epoch -= 3_600_000_000;
    node.run(6, &[even(0, 1)]);
    let points = node.points(300);
    assert_eq!((points.len(), points[0].at.0), (10, node.epoch));
    node.epoch += 7_200_000_000;
    assert!(node.points(300).is_empty() && !node.points(10_800).is_empty());
}
