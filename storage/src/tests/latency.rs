//! The engine on an object store that delays every request. Time is paused, so durations count round trips, not CPU time.

use super::harness::{World, set, write};
use crate::format::LogName;
use crate::{Engine, EngineConfig, LogConfig, ObjectLogSettings, Tablet, TabletOpen, fence_log};
use common::ids::{Incarnation, Seq, ServerId};
use common::row::ReadSpec;
use common::store::{Faults, FaultyStore};
use common::threads::Threads;
use object_store::memory::InMemory;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const LATENCY: Duration = Duration::from_millis(80);
/// Writes arrive this often, so that the WAL grows by about 20 objects a second.
const WRITE_EVERY: Duration = Duration::from_millis(25);
const WRITES_PER_SECOND: u32 = 40;
/// The WAL of a world's first engine.
const FIRST_LOG: LogName = LogName { server: ServerId(1), incarnation: Incarnation(1) };

fn distant_world() -> World {
    let mut world = World::new();
    world.store = FaultyStore::new(Arc::new(InMemory::new()), Faults { slow: 1.0, delay: LATENCY, ..Faults::default() }, 1);
    world.tune = configure;
    world
}

fn configure(config: &mut EngineConfig) {
    config.log = LogConfig::Object(ObjectLogSettings::default());
    config.background = true;
    config.threads = Threads::Callers;
    config.block_bytes = 128 << 10;
    // About 15 s of the writes of 1,000 bytes.
    config.memtable_bytes = 1 << 20;
}

/// Writes rows of `value_bytes` at a steady rate, without waiting for answers. Returns the longest latency; panics on a rejection.
async fn offer(world: &World, tablet: &Tablet, seconds: u32, value_bytes: usize) -> Duration {
    let (mut writes, value) = (JoinSet::new(), "x".repeat(value_bytes));
    for n in 0..seconds * WRITES_PER_SECOND {
        sleep(WRITE_EVERY).await;
        world.clock.advance(WRITE_EVERY);
        let (tablet, row, sent) = (tablet.clone(), set(&format!("{}-{n:06}", world.epoch()), &value), Instant::now());
        writes.spawn(async move {
            write(&tablet, row).await;
            sent.elapsed()
        });
    }
    writes.join_all().await.into_iter().max().unwrap()
}

/// Fences the first engine's WAL and opens its tablet in a second engine.
async fn fail_over(world: &mut World, first: Arc<Engine>) -> (Arc<Engine>, Tablet, Duration) {
    drop(first);
    let (engine, began) = (world.engine().await, Instant::now());
    let fence = fence_log(&world.store, FIRST_LOG, 1).await.unwrap();
    let tablet = engine.open_tablet(TabletOpen { log_fence: Some(fence), ..world.opening() }).await.unwrap();
    (engine, tablet, began.elapsed())
}

#[tokio::test(start_paused = true)]
async fn trimming_keeps_up_with_a_busy_wal_and_delays_no_write() {
    let mut world = distant_world();
    let (_engine, tablet) = world.start().await;
    let longest = offer(&world, &tablet, 240, 1000).await;
    assert!(longest < 3 * LATENCY, "a write took {longest:?}");
    let kept = world.objects("log").await.len();
    assert!(kept < 1300, "{kept} WAL objects are left, and 60 s make at most 1,200");
    let manifests = world.objects("tablets/9/manifest").await.len();
    assert!(manifests <= 34, "{manifests} manifests are left");
}

#[tokio::test(start_paused = true)]
async fn a_long_wal_is_recovered_in_few_round_trips() {
    let mut world = distant_world();
    world.tune = |config| {
        configure(config);
        config.memtable_bytes = 64 << 20;
    };
    let (first, tablet) = world.start().await;
    // Each object is larger than the tail that holds its index, so it takes two reads.
    offer(&world, &tablet, 65, 17_000).await;
    assert!(world.objects("log").await.len() > 800);
    let (_engine, tablet, took) = fail_over(&mut world, first).await;
    assert!(took < 60 * LATENCY, "fencing and recovery took {took:?}");
    assert_eq!(super::harness::read(&tablet, ReadSpec::default(), Seq::MAX).await.len() as u32, 65 * WRITES_PER_SECOND);
}

#[tokio::test(start_paused = true)]
async fn deleting_a_dead_wal_delays_no_write() {
    let mut world = distant_world();
    let (first, tablet) = world.start().await;
    offer(&world, &tablet, 65, 1000).await;
    let (_engine, tablet, _) = fail_over(&mut world, first).await;
    let longest = offer(&world, &tablet, 30, 1000).await;
    assert!(longest < 3 * LATENCY, "a write took {longest:?}");
    assert_eq!(world.objects("log/1/1").await.len(), 1, "only the fence is left");
}

#[tokio::test(start_paused = true)]
async fn no_flush_waits_for_old_manifests_to_be_deleted() {
    let mut world = distant_world();
    let (_engine, tablet) = world.start().await;
    for n in 0..50 {
        write(&tablet, set(&n.to_string(), "x")).await;
        let began = Instant::now();
        tablet.flush().await.unwrap();
        assert!(began.elapsed() < 12 * LATENCY, "flush {n} took {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_moved_tablet_finds_its_request_ids_in_a_busy_wal_in_few_round_trips() {
    let mut world = distant_world();
    let (first, moved) = world.start().await;
    let busy = first.open_tablet(super::harness::opening_of(&world, 10)).await.unwrap();
    write(&moved, set("a", "1")).await;
    first.close_tablet(moved.id()).await.unwrap();
    offer(&world, &busy, 5, 100).await;
    let (second, began) = (world.engine().await, Instant::now());
    second.open_tablet(world.opening()).await.unwrap();
    assert!(began.elapsed() < 20 * LATENCY, "opening took {:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_prefetch_shortens_recovery_and_hides_no_later_write() {
    let mut world = distant_world();
    let (first, tablet) = world.start().await;
    offer(&world, &tablet, 65, 100).await;
    let second = Engine::open(EngineConfig { remote_store: true, ..world.config() }).await.unwrap();
    second.prefetch_wal(FIRST_LOG);
    offer(&world, &tablet, 2, 100).await;
    drop(first);
    second.note_fences([(FIRST_LOG, fence_log(&world.store, FIRST_LOG, 1).await.unwrap())]);
    let before = second.metrics().store_gets;
    let tablet = second.open_tablet(world.opening()).await.unwrap();
    let reads = second.metrics().store_gets - before;
    assert!(reads < 100, "opening took {reads} reads");
    assert_eq!(super::harness::read(&tablet, ReadSpec::default(), Seq::MAX).await.len() as u32, 67 * WRITES_PER_SECOND);
}
