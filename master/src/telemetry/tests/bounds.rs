//! The memory limits of the history.

use super::{Node, TABLE, even, reads, tablet};
use crate::telemetry::archive::{Archive, Column, MAX_COLUMN_BYTES, MAX_COLUMNS, TIERS};
use crate::telemetry::heat::{Heat, MAX_HEAT_BYTES, MAX_HOT_KEYS, MAX_RANGES};
use crate::telemetry::inbox::MAX_INBOX_BYTES;
use crate::telemetry::recorder::MAX_HISTORY_BYTES;
use common::ids::TableId;
use protocol::rpc::master::telemetry::{HexKey, HotKey, KeyBucket, ServerTelemetry, TabletHeat};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;

/// `count` tablets of `tables` tables, each with one bucket and one hot key of `length` bytes.
fn tablets(rng: &mut StdRng, count: u64, tables: u64, length: usize) -> Vec<TabletHeat> {
    let mut all = Vec::new();
    for index in 0..count {
        let mut start = rng.random::<u64>().to_be_bytes().to_vec();
        start.resize(length, 7);
        let mut end = start.clone();
        end[length - 1] = u8::MAX;
        let (start, activity) = (HexKey(start.into()), reads(rng.random_range(1..1_000_u64)));
        let buckets = vec![KeyBucket { start: start.clone(), end: Some(HexKey(end.into())), activity }];
        all.push(TabletHeat { hot_keys: vec![HotKey { key: start, activity }], ..tablet(TableId(index % tables), buckets) });
    }
    all
}

#[test]
fn a_column_is_bounded_whatever_the_tables_tablets_and_keys() {
    let mut rng = StdRng::seed_from_u64(1);
    for (count, tables, length) in [(10_000, 10_000, 8), (3_000, 1, 8), (2_000, 3, 128), (2_000, 2_000, 4_096)] {
        let heat = Heat::of_report(&tablets(&mut rng, count, tables, length));
        assert!(heat.bytes() <= MAX_HEAT_BYTES && heat.keys.len() <= MAX_HOT_KEYS, "{count} {tables} {length}");
        assert!((20..=MAX_RANGES).contains(&heat.ranges.len()), "{count} {tables} {length}: {} ranges", heat.ranges.len());
        assert!(heat.ranges.windows(2).all(|pair| !pair[0].span().overlaps(pair[1].span())));
    }
}

#[test]
fn a_hot_range_survives_the_merge_of_thousands_of_cold_ones() {
    let mut report = even(0, 3_000);
    report.buckets[1_234].activity = reads(500_000);
    let heat = Heat::of_report(&[report]);
    assert!(heat.ranges.iter().any(|range| range.table == TABLE && (range.counts.0[0] - 500_000.0).abs() < 1.0));
}

#[test]
fn the_archive_never_holds_more_than_its_columns() {
    let (mut archive, column) = (Archive::default(), Arc::new(Column { steps: 1, ..Column::default() }));
    let (mut step, end) = (0_i64, 8 * 17_280_i64);
    while step < end {
        archive.insert(0, step, Arc::clone(&column));
        archive.seal(step + 1);
        // Only the steps that the finer tiers still hold at the end need to be dense.
        step += match end - step {
            0..=360 => 1,
            361..=2_880 => 12,
            _ => 120,
        };
    }
    let sizes: Vec<usize> = archive.since([i64::MIN; TIERS]).map(|(_, _, column)| column.bytes()).collect();
    assert_eq!((sizes.len(), sizes.iter().sum::<usize>()), (MAX_COLUMNS, archive.bytes()));
    assert!(sizes.len() * MAX_COLUMN_BYTES <= MAX_HISTORY_BYTES);
}

#[test]
fn a_flood_of_reports_is_bounded_in_the_queue_and_in_the_open_steps() {
    let (mut rng, node) = (StdRng::seed_from_u64(2), Node::new());
    let large = ServerTelemetry { tablets: tablets(&mut rng, 100, 1, 4_096), ..ServerTelemetry::default() };
    (0..100).for_each(|server| node.heartbeat(server, false, Some(large.clone())));
    assert!((MAX_INBOX_BYTES / 2..=MAX_INBOX_BYTES).contains(&node.telemetry.bytes()));
    (0..60).for_each(|server| node.report(server, tablets(&mut rng, 100, 1, 128)));
    assert!((1..=16 * MAX_HEAT_BYTES).contains(&node.telemetry.bytes()));
}
