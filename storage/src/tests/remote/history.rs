//! Tablets with years of events: months, purges in steps, the size after a split, and the memory of SSTable metadata.

use super::{DAY, by_user, configure, event, key, load, rows_of, times, world, write_all};
use crate::format::Slice;
use crate::procedures::{NewTablet, Source};
use crate::tests::harness::{World, opening_of, write};
use crate::tests::sized;
use crate::{Engine, Tablet, TabletOpen};
use common::ids::TabletId;
use common::key::KeyRange;
use common::row::{Mutation, ReadSpec, RowMutation};
use common::schema::{GcRule, Table};
use rand::prelude::*;
use std::ops::Range;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// An event of each user on each day, in key order. No two have the same time.
fn daily(users: Range<i64>, days: Range<i64>) -> impl Iterator<Item = (i64, i64)> {
    users.flat_map(move |user| days.clone().map(move |day| (user, day * DAY + user)))
}

fn range_of(table: &Table, users: Range<i64>) -> KeyRange {
    KeyRange::new(key(table, users.start, -9_999 * DAY), Some(key(table, users.end, -9_999 * DAY)))
}

async fn settle(tablet: &Tablet) {
    tablet.inner_for_tests().compact_as_chosen().await.unwrap();
}

async fn assert_has(tablet: &Tablet, events: impl Iterator<Item = (i64, i64)>) {
    assert_eq!(times(tablet, ReadSpec::default(), false).await, Vec::from_iter(events.map(|(_, at)| at)));
}

async fn open(world: &World, engine: &Engine, new: &NewTablet) -> Tablet {
    engine.open_tablet(TabletOpen { range: new.range.clone(), ..opening_of(world, new.tablet.0) }).await.unwrap()
}

async fn split(world: &World, engine: &Engine, parent: &Tablet, user: i64) -> [Tablet; 2] {
    let at = range_of(&world.table(), user..user).start;
    let part = |id, range| NewTablet { tablet: TabletId(id), table: world.table().id, range };
    let parts = [part(20, KeyRange::new(Vec::new(), Some(at.clone()))), part(21, KeyRange::new(at, None))];
    engine.close_tablet(parent.id()).await.unwrap();
    engine.procedures().split_tablet(parent.id(), world.epoch().next(), &parts).await.unwrap();
    [open(world, engine, &parts[0]).await, open(world, engine, &parts[1]).await]
}

#[tokio::test(start_paused = true)]
async fn old_days_become_months_across_a_crash_a_split_and_a_snapshot() {
    let ((mut world, store), days) = (world(by_user(), true), -61..395);
    load(&mut world, daily(0..2, days.clone())).await;
    let (engine, tablet) = world.start().await;
    engine.procedures().take_snapshot("days", tablet.id()).await.unwrap();
    store.enable(true);
    timeout(Duration::from_millis(200), settle(&tablet)).await.unwrap_err();
    store.enable(false);
    let (engine, tablet) = world.start().await;
    for (user, half) in (0..).zip(split(&world, &engine, &tablet, 1).await) {
        settle(&half).await;
        assert_eq!(half.stats().sstables, 2 + 395);
        write_all(&half, vec![event(&world.table(), user, -40 * DAY + user)]).await;
        half.flush().await.unwrap();
        let manifest = engine.procedures().manifest(half.id()).await.unwrap();
        assert_eq!(manifest.sstables.last().unwrap().slice.slice, Some(Slice::Month(-2)), "a late row");
        assert_has(&half, daily(user..user + 1, days.clone())).await;
    }
    let clone = NewTablet { tablet: TabletId(30), table: world.table().id, range: KeyRange::ALL };
    engine.procedures().clone_tablet(&Source::Snapshot { name: "days".into(), tablet: tablet.id() }, &clone).await.unwrap();
    assert_has(&open(&world, &engine, &clone).await, daily(0..2, days)).await;
}

#[tokio::test(start_paused = true)]
async fn days_that_expire_soon_stay_days() {
    let (mut world, _) = world(by_user(), true);
    world.spec.families.values_mut().for_each(|family| family.gc = Some(GcRule::MaxAgeSeconds(500 * 86_400)));
    load(&mut world, daily(0..1, -31..395)).await;
    let (_engine, tablet) = world.start().await;
    settle(&tablet).await;
    assert_eq!(tablet.stats().sstables, 426);
}

#[tokio::test(start_paused = true)]
async fn a_purge_in_steps_leaves_no_tombstone_and_revives_no_row() {
    for seed in 0..sized(4, 200) {
        let ((mut world, store), mut random) = (world(by_user(), true), StdRng::seed_from_u64(seed));
        world.tune = |config| {
            configure(config);
            config.compaction.file_bytes = 1;
        };
        load(&mut world, daily(0..5, 0..30)).await;
        let ((_engine, tablet), table) = (world.start().await, world.table());
        tablet.delete_range(range_of(&table, 1..2), None).await.unwrap();
        for (user, at) in daily(3..4, 0..30) {
            write(&tablet, RowMutation { key: key(&table, user, at), mutations: vec![Mutation::DeleteRow] }).await;
        }
        let (horizon, mut delay) = (tablet.visible(), || Duration::from_millis(random.random_range(0..3_000)));
        store.enable(true);
        let _crash = timeout(delay(), tablet.purge(horizon)).await;
        let (engine, tablet) = world.start().await;
        // The steps that are over have not applied this tombstone, so it must outlast the purge.
        let later_delete = async {
            sleep(delay()).await;
            tablet.delete_range(range_of(&table, 4..5), None).await.unwrap();
            tablet.flush().await.unwrap();
            settle(&tablet).await;
        };
        tokio::join!(tablet.purge(horizon), later_delete).0.unwrap();
        assert!(engine.metrics().compactions_on_demand >= 4, "seed {seed}");
        assert_has(&tablet, daily(0..1, 0..30).chain(daily(2..3, 0..30))).await;
        for file in engine.procedures().manifest(tablet.id()).await.unwrap().sstables {
            assert!(file.delete_seqs.is_none_or(|(lowest, _)| lowest > horizon) && file.rows <= 3, "seed {seed}: {file:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_parts_of_a_split_count_only_their_own_bytes() {
    let (mut world, _) = world(by_user(), true);
    world.tune = |config| {
        configure(config);
        config.block_rows = 2;
    };
    load(&mut world, daily(0..3_000, 0..1)).await;
    let (engine, tablet) = world.start().await;
    let whole = tablet.split_size(&tablet.stats());
    for (quarters, part) in [1, 3].into_iter().zip(split(&world, &engine, &tablet, 750).await) {
        assert!(part.split_size(&part.stats()) < whole / 2);
        part.inner_for_tests().measure_shared_sstables().await.unwrap();
        assert!(part.split_size(&part.stats()).abs_diff(whole * quarters / 4) < whole / 20);
    }
}

#[tokio::test(start_paused = true)]
async fn metadata_leaves_a_full_cache_and_is_read_again() {
    let (mut world, _) = world(by_user(), true);
    world.tune = |config| {
        configure(config);
        config.cache_bytes = 32 << 10;
    };
    load(&mut world, daily(0..2, 0..100)).await;
    let (_engine, tablet) = world.start().await;
    for arrow in [false, true] {
        assert_eq!(times(&tablet, rows_of(&world.table(), 1), arrow).await.len(), 100);
        let loaded = tablet.inner_for_tests().state().sstables.iter().filter(|sstable| sstable.is_open()).count();
        assert!(loaded < 25, "{loaded}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_week_of_an_active_user_takes_the_same_requests_whatever_the_history() {
    for days in [8, 96] {
        let (mut world, _) = world(by_user(), true);
        world.clock.advance(Duration::from_secs(12 * 3600));
        let hourly = (393 * 24..400 * 24 + 12).map(|hour| (0, hour * DAY / 24));
        load(&mut world, daily(0..1, 400 - days..393).chain(hourly)).await;
        let ((engine, tablet), table) = (world.start().await, world.table());
        tablet.inner_for_tests().load_indexes().await.unwrap();
        let (before, week) = (engine.metrics().store_gets, KeyRange::new(key(&table, 0, 393 * DAY), Some(key(&table, 0, 401 * DAY))));
        assert_eq!(times(&tablet, ReadSpec::range(week), true).await.len(), 180);
        let gets = engine.metrics().store_gets - before;
        assert_eq!(gets, 2 * (7 + 12), "a block and its wide pages for each day, and for each hour of today");
    }
}
