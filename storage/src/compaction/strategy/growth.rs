//! Growth simulation: 25,000 events/s of random users until 500 TB are stored, under the real compaction picker and split threshold.
//!
//! SSTables are manifest entries without data. The users are uniform, so one tablet stands for all. The time between flushes is
//! calculated from the default budgets, and calibrated on the cluster of `bench/tablet_puts.py`.

use super::simulation::file;
use super::{Choice, PickerInput, Strategy, months_until};
use crate::EngineConfig;
use crate::format::{SliceKey, SstableRef};
use crate::procedures::split_bytes;
use crate::slice::Slicer;
use crate::tests::sized;
use common::ids::{Incarnation, Seq, ServerId, TableId};
use common::schema::{Table, TableKind};
use common::time::{ManualClock, Micros};
use object_store::memory::InMemory;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

const HOUR: i64 = 3_600_000_000;
const SERVERS: u64 = 6;
const EVENTS_PER_SECOND: u64 = 25_000;
const STORED_EVENT_BYTES: u64 = 200;
/// The bytes of `memtable_bytes` that an event takes. It fills that budget before the WAL's.
const MEMTABLE_EVENT_BYTES: u64 = 800;
/// Of one busy server at the default settings, on any store.
const WAL_PUTS_PER_SECOND: u64 = 20;
const UPLOAD_PART_BYTES: u64 = 16 << 20;
const DOLLARS_PER_PUT: f64 = 0.005 / 1000.0;
const DOLLARS_PER_BYTE_MONTH: f64 = 0.022 / (1u64 << 30) as f64;

struct Tablet {
    table: Arc<Table>,
    files: Vec<SstableRef>,
    next_number: u64,
    puts: u64,
}

impl Tablet {
    fn new(key: &serde_json::Value) -> Self {
        let spec = serde_json::from_value(serde_json::json!({"name": "raw.events", "time_column": "at", "key": key})).unwrap();
        Self { table: Arc::new(Table::create(TableId(1), TableKind::Raw, spec).unwrap()), files: Vec::new(), next_number: 0, puts: 0 }
    }

    fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.size).sum()
    }

    /// Cuts bytes with these event times into SSTables. Returns the puts, with that of the manifest.
    fn write(&mut self, rows: impl IntoIterator<Item = (Micros, u64)>, now: Micros, months: Micros) -> u64 {
        let slicer = Slicer::new(&self.table, now, months_until(self.files.iter().map(|file| &file.slice))).with_months_until(months);
        let mut sizes: BTreeMap<_, u64> = BTreeMap::new();
        rows.into_iter().for_each(|(time, bytes)| *sizes.entry(slicer.slice(time)).or_default() += bytes);
        for (slice, size) in &sizes {
            self.next_number += 1;
            self.files.push(SstableRef { slice: SliceKey { max_age: 0, slice: Some(*slice) }, ..file(self.next_number, *size) });
        }
        1 + sizes.values().map(|size| if *size < UPLOAD_PART_BYTES { 1 } else { 2 + size.div_ceil(UPLOAD_PART_BYTES) }).sum::<u64>()
    }

    fn compact(&mut self, now: Micros) {
        let strategy = Strategy::of(&self.table, 128 << 20, 64 << 20);
        loop {
            let (files, busy, before) = (Vec::from_iter(&self.files), HashSet::new(), self.files.len());
            let at = PickerInput { files: &files, busy: &busy, floor: Seq::MAX, removal: now, now };
            let Choice::Merge(plan) = strategy.choose(&at) else { return };
            let inputs = self.files.extract_if(.., |file| plan.inputs.contains(&file.name));
            let rows = Vec::from_iter(inputs.map(|file| (file.slice.slice.unwrap().times().start, file.size)));
            self.puts += self.write(rows, now, plan.months_until);
            assert!(self.files.len() < before, "the merge would be repeated forever");
        }
    }
}

fn by_user() -> serde_json::Value {
    serde_json::json!([{"user_id": "string"}, {"at": "timestamp"}])
}

/// One of so many tablets after the flushes and compactions of one hour.
fn one_hour(tablets: u64) -> Tablet {
    let config = EngineConfig::with_object_log(ServerId(1), Incarnation(1), Arc::new(InMemory::new()), ManualClock::at(Micros(0)));
    let by_wal = config.segment_budget(tablets.div_ceil(SERVERS) as usize) as u64 * 3 / 4 / WAL_PUTS_PER_SECOND;
    // The largest memtable is flushed when all hold half of the budget. It then has twice their mean size.
    let by_memory = config.memtable_bytes as u64 * SERVERS.min(tablets) / (EVENTS_PER_SECOND * MEMTABLE_EVENT_BYTES);
    // The flush across the end of an hour writes two SSTables.
    let (flushes, mut tablet) = (3600 / by_wal.min(by_memory) + 1, Tablet::new(&by_user()));
    for _ in 0..flushes {
        tablet.puts +=
            tablet.write([(Micros(0), 3600 * EVENTS_PER_SECOND * STORED_EVENT_BYTES / tablets / flushes)], Micros(0), Micros::MIN);
        tablet.compact(Micros(0));
    }
    tablet.compact(Micros(HOUR));
    tablet
}

#[test]
fn sstables_and_puts_stay_bounded_up_to_500_tb() {
    let (mut tablet, mut tablets, mut hour) = (Tablet::new(&by_user()), 1, one_hour(1));
    for month in 0..sized(2, 39) {
        let mut puts = 0;
        for day in month * 30..(month + 1) * 30 {
            let now = Micros((day + 1) * 24 * HOUR);
            for file in &hour.files {
                tablet.write((0..24).map(|n| (Micros((day * 24 + n) * HOUR), file.size)), now, Micros::MIN);
            }
            tablet.compact(now);
            puts += tablets * (24 * hour.puts + std::mem::take(&mut tablet.puts));
            while tablet.bytes() > split_bytes(&tablet.table, tablets, None) {
                tablets *= 2;
                tablet.files.iter_mut().for_each(|file| file.size /= 2);
                hour = one_hour(tablets);
            }
        }
        let (bytes, sstables) = ((tablets * tablet.bytes()) as f64, tablets * tablet.files.len() as u64);
        let [flushes, wal] = [puts, SERVERS * WAL_PUTS_PER_SECOND * 30 * 86_400].map(|puts| puts as f64 * DOLLARS_PER_PUT);
        let (terabytes, storage) = (bytes / 1e12, bytes * DOLLARS_PER_BYTE_MONTH);
        println!(
            "{terabytes:.0} TB, {tablets} tablets, {sstables} SSTables; storage ${storage:.0}, WAL ${wal:.0}, other puts ${flushes:.0}"
        );
        assert!(sstables <= 1_000_000 && flushes < wal / 2.0);
        assert!(terabytes < 500.0 || flushes + wal <= storage / 5.0);
    }
}

#[test]
fn the_simulated_puts_of_2000_tablets_are_a_little_above_the_measured_ones() {
    // Puts per second without those of the WAL, from bench/tablet-puts.md. That run lasts five minutes, and has few compactions.
    let (measured, simulated) = (51, one_hour(2000).puts * 2000 / 3600);
    println!("{simulated} puts/s of flushes and compactions");
    assert!((measured..=measured * 3 / 2).contains(&simulated));
}

#[test]
fn a_tablet_with_too_many_days_joins_them_into_months() {
    let (mut tablet, now) = (Tablet::new(&serde_json::json!([{"at": "timestamp"}])), Micros(2000 * 24 * HOUR));
    tablet.write((0..1001).map(|day| (Micros(day * 24 * HOUR), 1)), now, Micros::MIN);
    tablet.compact(now);
    assert_eq!(tablet.files.len(), 971);
}

#[test]
fn only_the_default_threshold_of_a_table_by_entity_grows() {
    let gib = |key, limit| [2, 128, 256, 1024, 9000].map(|tablets| split_bytes(&Tablet::new(&key).table, tablets, limit) >> 30);
    assert_eq!(gib(by_user(), None), [1, 8, 32, 512, 512]);
    assert_eq!(gib(by_user(), Some(16 << 30)), [1, 16, 16, 16, 16]);
    assert_eq!(gib(serde_json::json!([{"at": "timestamp"}]), None), [1, 8, 8, 8, 8]);
    let without_time_column = |key| {
        let spec = serde_json::from_value(serde_json::json!({"name": "raw.events", "key": key})).unwrap();
        split_bytes(&Table::create(TableId(1), TableKind::Raw, spec).unwrap(), 1024, None) >> 30
    };
    assert_eq!([by_user(), serde_json::json!([{"id": "int64"}])].map(without_time_column), [512, 8]);
}
