//! One server's part of 25,000 events/s of random users: its puts, and the takeover of all its tablets by one other server.

use super::{DAY, by_user, configure, event, times, world, write_all};
use crate::tests::harness::opening_of;
use crate::tests::sized;
use crate::{Engine, EngineConfig, LogConfig, ObjectLogSettings, Tablet, TabletOpen, fence_log};
use common::row::ReadSpec;
use futures::{StreamExt, stream};
use rand::prelude::*;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const REQUEST_INTERVAL: Duration = Duration::from_millis(20);
/// As in a tablet server.
const CONCURRENT_OPENS: usize = 64;

/// The long form has the default settings.
fn settings(config: &mut EngineConfig) {
    configure(config);
    config.log = LogConfig::Object(ObjectLogSettings { put_interval: Duration::from_millis(25), ..ObjectLogSettings::default() });
    (config.background, config.memtable_bytes, config.log_segments) = (true, 256 << 20, sized(16, 600));
    (config.block_bytes, config.wide_block_bytes) = (128 << 10, 24 << 10);
}

async fn open_all(engine: &Engine, all: impl Iterator<Item = TabletOpen>) -> Vec<Tablet> {
    stream::iter(all).map(|open| engine.open_tablet(open)).buffered(CONCURRENT_OPENS).map(Result::unwrap).collect().await
}

/// Returns the puts of the last two thirds of the load, after it has checked the failover.
async fn ingest_and_fail_over(count: u64) -> u64 {
    let (mut world, store) = world(by_user(), true);
    world.tune = settings;
    let (engine, table, mut random) = (world.engine().await, world.table(), StdRng::seed_from_u64(1));
    let tablets = open_all(&engine, (1..=count).map(|id| opening_of(&world, id))).await;
    store.enable(true);
    let (mut before, mut writes, mut expected) = (engine.metrics(), JoinSet::new(), vec![Vec::new(); tablets.len()]);
    let (requests, events) = (sized(400, 12_000), sized(20, 83));
    for request in 0..requests {
        if request == requests / 3 {
            before = engine.metrics();
        }
        let mut parts: BTreeMap<usize, Vec<_>> = BTreeMap::new();
        for n in 0..events {
            let (tablet, at) = (random.random_range(0..tablets.len()), 400 * DAY + request * events + n);
            parts.entry(tablet).or_default().push(event(&table, random.random_range(0..1000), at));
            expected[tablet].push(at);
        }
        for (at, rows) in parts {
            let (tablet, id) = (tablets[at].clone(), i128::from(request).to_be_bytes());
            writes.spawn(async move { assert!(tablet.write(rows, Some(id)).await.unwrap().iter().all(Result::is_ok)) });
        }
        sleep(REQUEST_INTERVAL).await;
        world.clock.advance(REQUEST_INTERVAL);
        std::iter::from_fn(|| writes.try_join_next()).for_each(Result::unwrap);
    }
    writes.join_all().await;
    let (after, log) = (engine.metrics(), engine.procedures().manifest(tablets[0].id()).await.unwrap().log);
    drop((engine, tablets));
    // The lease. Flushes that have begun end meanwhile.
    sleep(Duration::from_secs(3)).await;

    let fence = fence_log(&world.store, log, common::store::nonce()).await.unwrap();
    let (successor, began) = (world.engine().await, Instant::now());
    successor.note_fences([(log, fence)]);
    let tablets = open_all(&successor, (1..=count).map(|id| opening_of(&world, id))).await;
    let (takeover, gets, puts) = (began.elapsed(), successor.metrics().store_gets, after.store_puts - before.store_puts);
    let (objects, flushes, bytes) =
        (after.log_groups - before.log_groups, after.flushes - before.flushes, after.log_bytes / (requests * events) as u64);
    println!("{count} tablets: {puts} puts, {objects} to the WAL, {flushes} flushes, {bytes} WAL bytes an event");
    println!("{count} tablets: takeover in {takeover:?} with {gets} gets");
    assert!(takeover < Duration::from_secs(12), "the lease takes 3 s more");
    assert!(gets < 2 * after.log_groups + 16 * count, "each WAL object is read once, after its index");
    store.enable(false);
    for (tablet, expected) in tablets.iter().zip(expected) {
        let mut found = times(tablet, ReadSpec::default(), true).await;
        found.sort_unstable();
        assert_eq!(found, expected);
    }
    puts
}

/// The long form is one of six servers with 20 and with 2,000 tablets.
#[tokio::test(start_paused = true)]
async fn puts_and_failover_hardly_depend_on_the_number_of_tablets() {
    let (many, few) = (ingest_and_fail_over(sized(24, 333)).await, ingest_and_fail_over(sized(1, 3)).await);
    assert!(many <= 2 * few, "{many} puts beside {few}");
}

#[tokio::test(start_paused = true)]
async fn a_long_wal_is_released_when_an_old_server_joins() {
    let (mut world, _) = world(by_user(), true);
    world.tune = |config| {
        settings(config);
        config.log_segments = 16;
    };
    let (engine, table) = (world.engine().await, world.table());
    let tablets = open_all(&engine, (1..=8).map(|id| opening_of(&world, id))).await;
    for at in 0..64 {
        write_all(&tablets[0], vec![event(&table, 0, at)]).await;
    }
    sleep(Duration::from_secs(5)).await;
    let needed = engine.log_position() - engine.procedures().manifest(tablets[0].id()).await.unwrap().log_from;
    assert!(needed > 16, "{needed} objects");
}
