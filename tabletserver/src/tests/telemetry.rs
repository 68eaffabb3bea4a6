//! Tests of the telemetry in heartbeats. A manual clock ends the intervals.

use super::harness::{Client, World, client, desired, key, read, scan, set, table, write};
use crate::TabletServer;
use common::ids::TabletId;
use common::key::KeyRange;
use common::row::ReadSpec;
use common::schema::{Table, TableKind};
use common::time::{ManualClock, Micros};
use protocol::rpc::master::TabletState;
use protocol::rpc::master::telemetry::{ServerTelemetry, TELEMETRY_INTERVAL};
use protocol::rpc::tablet::ReadAt;
use std::sync::Arc;

const START: Micros = Micros(1_000_000_000);

/// Serves tablet 7 of `t`, and the idle tablet 8.
async fn serve(world: &World, t: &Table) -> (TabletServer, Client, Arc<ManualClock>) {
    let (clock, idle) = (ManualClock::at(START), table(8, "raw.idle", TableKind::Raw));
    let server = world.start_with(clock.clone()).await;
    world.order(|said| (said.tables, said.desired) = (vec![t.clone(), idle.clone()], vec![desired(t, 1), desired(&idle, 1)]));
    world.until_tablet(7, |_, state| *state == TabletState::Open).await;
    let client = client(&server).await;
    (server, client, clock)
}

#[tokio::test]
async fn an_interval_reports_its_traffic_once_and_names_hot_keys() {
    let (world, t) = (World::new().await, table(7, "raw.t", TableKind::Raw));
    let (server, mut c, clock) = serve(&world, &t).await;
    let rows = (0..200).map(|n| set(&t, &if n % 10 == 3 { "hot".to_owned() } else { n.to_string() }, n)).collect();
    write(&mut c, &t, rows).await.unwrap();
    for n in 0..10 {
        let ranges = [(n * 10).to_string(), "absent".to_owned()].iter().map(|k| KeyRange::single(&key(&t, k))).collect();
        assert_eq!(read(&mut c, &t, ReadSpec { ranges, ..ReadSpec::default() }, ReadAt::newest()).await.unwrap().len(), 1);
    }
    assert!(read(&mut c, &t, ReadSpec::row(&key(&t, "absent")), ReadAt::newest()).await.unwrap().is_empty());
    assert_eq!(scan(&mut c, &t, &["k"], ReadAt::newest()).await.unwrap().len(), 181);
    clock.advance(TELEMETRY_INTERVAL);
    let ServerTelemetry { stats, tablets } = world.until_telemetry(|all| all.len() == 1).await.remove(0);
    assert_eq!((stats.interval_ms, stats.started_at, stats.activity.writes, stats.activity.reads), (5000, START, 200, 21 + 181));
    assert!(stats.memtable_bytes > 0 && stats.wal_bytes > 0 && stats.wal_written_bytes > 0, "{stats:?}");
    assert_eq!((stats.memtable_limit_bytes, stats.cache_limit_bytes), (64 << 20, 64 << 20));
    assert_eq!(tablets.iter().map(|heat| heat.tablet).collect::<Vec<_>>(), [TabletId(7)]);
    let hot: Vec<_> = tablets[0].hot_keys.iter().map(|hot| (hot.key.0.clone(), hot.activity.reads, hot.activity.writes)).collect();
    assert_eq!(hot, [(key(&t, "hot"), 0, 20), (key(&t, "absent"), 11, 0)]);

    clock.advance(TELEMETRY_INTERVAL);
    let ServerTelemetry { stats, tablets } = world.until_telemetry(|all| all.len() == 2).await.remove(1);
    assert_eq!((stats.sequence, stats.activity.writes, stats.wal_written_bytes, tablets.len()), (2, 0, 0, 0));
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn an_interval_that_the_leader_does_not_acknowledge_is_sent_on_the_next_stream() {
    let (world, t) = (World::new().await, table(7, "raw.t", TableKind::Raw));
    let (server, mut c, clock) = serve(&world, &t).await;
    write(&mut c, &t, vec![set(&t, "a", 1), set(&t, "b", 1)]).await.unwrap();
    world.order(|said| said.silent = true);
    clock.advance(TELEMETRY_INTERVAL);
    // The first report of a stream lists all tablets.
    world.until(|received| (**received).tablets.base.is_none()).await;
    clock.advance(TELEMETRY_INTERVAL * 2);
    world.order(|said| said.silent = false);
    let covered_ms = |all: &[ServerTelemetry]| all.iter().map(|message| message.stats.interval_ms).sum::<u64>();
    let all = world.until_telemetry(|all| covered_ms(all) >= 15_000).await;
    assert_eq!((covered_ms(&all), all.iter().map(|message| message.stats.activity.writes).sum::<u64>()), (15_000, 2));
    server.shutdown().await.unwrap();
}
