//! Sequential round trips of reads after a restart.

use super::super::harness::{World, read};
use super::{DAY, LATENCY, by_user, configure, key, load, rows_of, stop, times, world};
use crate::Tablet;
use crate::format::SstableVersion;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::ReadSpec;
use common::store::{Faults, FaultyStore};
use futures::TryStreamExt;
use std::sync::Arc;
use tokio::time::{Instant, sleep};

const DAYS: i64 = 3;
const USERS: i64 = 200;

fn times_of_a_user() -> Vec<i64> {
    (0..DAYS).flat_map(|day| (0..10).map(move |n| day * DAY + n)).collect()
}

/// One SSTable a day, each with rows of every user.
async fn prepared(tune: fn(&mut crate::EngineConfig)) -> (World, Arc<FaultyStore>) {
    let (mut world, store) = world(by_user(), true);
    world.tune = tune;
    load(&mut world, (0..USERS).flat_map(|user| times_of_a_user().into_iter().map(move |at| (user, at)))).await;
    (world, store)
}

async fn round_trips<T>(store: &FaultyStore, work: impl Future<Output = T>) -> (T, u128) {
    store.enable(true);
    let started = Instant::now();
    let out = work.await;
    store.enable(false);
    (out, started.elapsed().as_millis() / LATENCY.as_millis())
}

/// The round trips for all rows of a user.
async fn read_user(store: &FaultyStore, tablet: &Tablet, user: i64, (arrow, reverse): (bool, bool)) -> u128 {
    let spec = ReadSpec { reverse, ..rows_of(&tablet.table(), user) };
    let (mut found, trips) = round_trips(store, times(tablet, spec, arrow)).await;
    if reverse {
        found.reverse();
    }
    assert_eq!(found, times_of_a_user());
    trips
}

#[tokio::test(start_paused = true)]
async fn a_users_rows_take_two_round_trips_after_a_restart_and_one_with_the_indexes_cached() {
    round_trips_of_a_user(configure, true).await;
}

#[tokio::test(start_paused = true)]
async fn files_without_a_wide_page_index_take_no_more_round_trips() {
    let version_4 = |config: &mut crate::EngineConfig| {
        configure(config);
        config.sstable_version = SstableVersion::V4;
    };
    round_trips_of_a_user(version_4, false).await;
}

async fn round_trips_of_a_user(tune: fn(&mut crate::EngineConfig), has_page_index: bool) {
    let (mut world, store) = prepared(tune).await;
    for how in [(false, false), (false, true), (true, false), (true, true)] {
        for (indexed, expected) in [(false, 2), (true, 1)] {
            let (engine, tablet) = world.start().await;
            if indexed {
                tablet.load_indexes().await.unwrap();
            }
            assert_eq!(read_user(&store, &tablet, 77, how).await, expected, "{how:?}");
            assert_eq!(read_user(&store, &tablet, 77, how).await, 0, "{how:?}");
            // Mostly in the same blocks, with other wide pages.
            assert!(read_user(&store, &tablet, 80, how).await <= 1, "{how:?}");
            let first = engine.metrics().speculative_bytes_read;
            assert_eq!(read_user(&store, &tablet, 150, how).await, 1, "{how:?}");
            let second = engine.metrics().speculative_bytes_read - first;
            // The index gives a few pages of each day and column. Without it, a sample narrows the estimate.
            let most = if has_page_index { DAYS as u64 * 2 * (8 << 10) } else { first * 2 / 3 };
            assert!(second > 0 && second < most, "{first} bytes, then {second}");
            stop(&engine, &tablet).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_index_that_is_larger_than_the_tail_takes_one_more_round_trip() {
    let (mut world, store) = prepared(|config| {
        configure(config);
        config.block_rows = 1;
        config.stripe_bytes = 8 << 10;
    })
    .await;
    for arrow in [false, true] {
        let (engine, tablet) = world.start().await;
        assert_eq!(read_user(&store, &tablet, 20, (arrow, false)).await, 3);
        tablet.load_indexes().await.unwrap();
        assert_eq!(read_user(&store, &tablet, 60, (arrow, false)).await, 1);
        stop(&engine, &tablet).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_is_looked_up_in_all_sstables_at_once() {
    let (mut world, store) = world(by_user(), false);
    for _ in 0..4 {
        load(&mut world, (0..USERS).map(|user| (user, 5))).await;
    }
    let ((_engine, tablet), key) = (world.start().await, key(&world.table(), 77, 5));
    assert_eq!(tablet.stats().sstables, 4);
    let (row, trips) = round_trips(&store, tablet.read_row(&key, &ReadSpec::default(), Seq::MAX)).await;
    assert_eq!((row.unwrap().unwrap().key, trips), (key, 2));
}

#[tokio::test(start_paused = true)]
async fn a_tablet_loads_its_indexes_when_it_opens() {
    let (mut world, store) = prepared(configure).await;
    world.tune = |config| {
        configure(config);
        config.background = true;
    };
    let (_engine, tablet) = world.start().await;
    sleep(LATENCY).await;
    assert_eq!(read_user(&store, &tablet, 77, (false, false)).await, 1);
    let absent = ReadSpec::range(KeyRange::prefix(b"user0150a\0\x01"));
    assert_eq!(round_trips(&store, times(&tablet, absent, false)).await, (Vec::new(), 0), "the filters exclude this user");
}

#[tokio::test(start_paused = true)]
async fn prefetched_damage_is_neither_returned_nor_cached() {
    let (mut world, _) = prepared(configure).await;
    let store = FaultyStore::new(world.store.clone(), Faults::damaging(0.3), 7);
    store.enable(false);
    world.store = store.clone();
    let (engine, tablet) = world.start().await;
    let specs: Vec<ReadSpec> = (0..USERS).step_by(9).map(|user| rows_of(&tablet.table(), user)).collect();
    let mut expected = Vec::new();
    for spec in &specs {
        expected.push(read(&tablet, spec.clone(), Seq::MAX).await);
    }
    stop(&engine, &tablet).await;
    let (_engine, tablet) = world.start().await;
    for damaging in [true, false] {
        store.enable(damaging);
        for (spec, expected) in specs.iter().zip(&expected) {
            // A page is verified when it is first decoded. A read that finds it damaged fails, and the next one fetches it again.
            for attempts_left in (0..8).rev() {
                let found: common::Result<Vec<_>> = tablet.read(spec.clone(), Seq::MAX).unwrap().try_concat().await;
                match found {
                    Ok(rows) => {
                        assert_eq!(&rows, expected);
                        break;
                    }
                    Err(e) => assert!(damaging || attempts_left > 0, "{e}"),
                }
            }
        }
    }
}
