//! Tests of the telemetry with a manual clock.

mod bounds;
mod copies;
mod pictures;
mod registries;

use super::{Context, Telemetry};
use crate::policy::{Now, StorageTotal};
use crate::state::ClusterState;
use bytes::Bytes;
use common::delta_sync::Changes;
use common::ids::{Incarnation, ServerId, TableId, TabletId};
use common::schema::{Table, TableKind, TableSpec};
use common::time::Micros;
use protocol::config::LogKind;
use protocol::rpc::master::Report;
use protocol::rpc::master::telemetry::{
    Activity, HeatMap, HeatQuery, HexKey, HistoryPoint, KeyBucket, ServerStats, ServerTelemetry, TabletHeat, TelemetryReply,
};
use std::sync::Arc;
use std::time::Duration;

const TABLE: TableId = TableId(1);
const OTHER: TableId = TableId(2);
/// A whole hour, in microseconds.
const EPOCH: i64 = 1_800_000_000_000_000;

/// A master whose clocks move only when told to.
struct Node {
    telemetry: Telemetry,
    state: ClusterState,
    term: u64,
    storage: StorageTotal,
    millis: u64,
    /// The wall time when `millis` is 0.
    epoch: i64,
}

impl Node {
    /// [`TABLE`] precedes [`OTHER`] by id, and follows it by name.
    fn new() -> Self {
        let mut state = ClusterState::default();
        for (id, name) in [(TABLE, "raw.users"), (OTHER, "raw.events")] {
            state.tables.insert(id, Arc::new(Table::create(id, TableKind::Raw, TableSpec::named(name)).unwrap()));
        }
        Self { telemetry: Telemetry::default(), state, term: 1, storage: StorageTotal::default(), millis: 0, epoch: EPOCH }
    }

    fn now(&self) -> Now {
        Now { monotonic: Duration::from_millis(self.millis), wall: Micros(self.epoch + self.millis as i64 * 1000) }
    }

    fn context(&self) -> Context<'_> {
        Context { term: self.term, state: &self.state, storage: self.storage, now: self.now() }
    }

    fn heartbeat(&self, server: u64, leaving: bool, telemetry: Option<ServerTelemetry>) {
        let report = Report {
            server: ServerId(server),
            incarnation: Incarnation(1),
            address: String::new(),
            rpc_version: 2,
            keeps_history: true,
            holds_ages: true,
            claim: None,
            scrubs: true,
            sstable_version: 5,
            log: LogKind::Disk,
            sequence: 1,
            order_version: 0,
            tablets: Changes::whole(1, Vec::new()),
            requests: 0,
            wall: self.now().wall,
            leaving,
            telemetry: None,
            stage_worker: None,
            store: Default::default(),
            wal: Default::default(),
        };
        self.telemetry.record_heartbeat(&report, telemetry.map(Box::new), self.now());
    }

    /// A server reports the last five seconds.
    fn report(&self, server: u64, tablets: Vec<TabletHeat>) {
        let mut stats = ServerStats { interval_ms: 5_000, ..ServerStats::default() };
        tablets.iter().flat_map(|tablet| &tablet.buckets).for_each(|bucket| stats.activity += bucket.activity);
        self.heartbeat(server, false, Some(ServerTelemetry { stats, tablets }));
        self.telemetry.advance(self.context());
    }

    /// Server 1 sends the same report `count` times.
    fn run(&mut self, count: usize, tablets: &[TabletHeat]) {
        for _ in 0..count {
            self.millis += 5_000;
            self.report(1, tablets.to_vec());
        }
    }

    fn map(&self, table: Option<TableId>, window_seconds: u64, rows: u32) -> HeatMap {
        self.telemetry.heat_map(&HeatQuery { table, window_seconds, rows, ..HeatQuery::default() }, self.context()).unwrap()
    }

    fn points(&self, window_seconds: u64) -> Vec<HistoryPoint> {
        let TelemetryReply::History { points, .. } = self.telemetry.history(window_seconds, self.context()).unwrap() else { panic!() };
        points
    }
}

fn key(user: u32) -> HexKey {
    HexKey(Bytes::copy_from_slice(&user.to_be_bytes()))
}

fn reads(reads: u64) -> Activity {
    Activity { reads, ..Activity::default() }
}

fn bucket(start: u32, end: u32, count: u64) -> KeyBucket {
    KeyBucket { start: key(start), end: Some(key(end)), activity: reads(count) }
}

fn tablet(table: TableId, buckets: Vec<KeyBucket>) -> TabletHeat {
    TabletHeat { tablet: TabletId(1), table, buckets, hot_keys: Vec::new() }
}

/// A tablet of [`TABLE`] with `count` buckets of 100 users from user `first` on. Each has 100 reads a second.
fn even(first: u32, count: u32) -> TabletHeat {
    tablet(TABLE, (0..count).map(|i| bucket(first + i * 100, first + (i + 1) * 100, 500)).collect())
}

/// The rate of all rows in each recorded column.
fn column_sums(map: &HeatMap) -> Vec<f64> {
    let recorded = (0..map.recorded.len()).filter(|column| map.recorded[*column]);
    recorded.map(|column| map.rows.iter().map(|row| f64::from(row.values[column])).sum::<f64>()).collect()
}

#[track_caller]
fn assert_near(actual: f64, expected: f64, tolerance: f64) {
    assert!((actual - expected).abs() <= tolerance * expected, "{actual} is not within {tolerance} of {expected}");
}

/// The rows of each table are adjacent, and cover its whole key space.
#[track_caller]
fn assert_covers(map: &HeatMap) {
    for rows in map.rows.chunk_by(|a, b| a.table == b.table) {
        assert!(rows[0].start.0.is_empty() && rows[rows.len() - 1].end.is_none());
        assert!(rows.windows(2).all(|pair| pair[0].start < pair[1].start && pair[0].end.as_ref() == Some(&pair[1].start)));
    }
}
