//! Reads with a row limit over many time slices.

use super::super::harness::World;
use super::{DAY, by_user, configure, event, key, load, rows_of, times, world, write_all};
use common::key::KeyRange;
use common::row::{Mutation, ReadSpec, RowMutation};
use serde_json::json;

const USERS: i64 = 200;

/// Each user has a row every 25 days, so the newest rows are in 25 different slices.
fn days_of(user: i64) -> impl Iterator<Item = i64> {
    (0..4).map(move |n| user % 25 + n * 25)
}

/// The store requests for the newest rows of some users, once the indexes are loaded.
async fn newest_row_requests(sliced: bool, arrow: bool) -> u64 {
    let (mut world, _) = world(by_user(), sliced);
    world.tune = |config| {
        configure(config);
        config.block_rows = 16;
    };
    load(&mut world, (0..USERS).flat_map(|user| days_of(user).map(move |day| (user, day * DAY)))).await;
    let (engine, tablet) = world.start().await;
    assert_eq!(tablet.stats().sstables >= 100, sliced);
    tablet.load_indexes().await.unwrap();
    let before = engine.metrics().store_gets;
    for user in (0..USERS).step_by(11) {
        let spec = ReadSpec { reverse: true, row_limit: 1, ..rows_of(&tablet.table(), user) };
        assert_eq!(times(&tablet, spec, arrow).await, [(user % 25 + 75) * DAY]);
    }
    engine.metrics().store_gets - before
}

#[tokio::test(start_paused = true)]
async fn a_users_newest_row_costs_about_the_same_with_and_without_100_slices() {
    for arrow in [false, true] {
        let (sliced, whole) = (newest_row_requests(true, arrow).await, newest_row_requests(false, arrow).await);
        assert!(sliced * 2 <= whole * 3, "{sliced} requests with slices, {whole} without");
    }
}

/// Compares reads with a limit, which are split into segments, with the start of the same reads without one.
async fn limits_change_no_row(world: &mut World, user_first: bool) {
    load(world, (0..3_i64).flat_map(|user| (0..24_i64).step_by(user as usize + 1).map(move |day| (user, day * DAY)))).await;
    let ((_engine, tablet), table) = (world.start().await, world.table());
    let delete = |user: i64, day: i64| RowMutation { key: key(&table, user, day * DAY), mutations: vec![Mutation::DeleteRow] };
    // Tombstones in SSTables of their own, late rows, a range delete, and unflushed changes.
    write_all(&tablet, vec![delete(0, 23), delete(0, 0), delete(1, 22), event(&table, 2, 22 * DAY), event(&table, 2, DAY)]).await;
    tablet.flush().await.unwrap();
    let (a, b) = (key(&table, 0, 19 * DAY), key(&table, 0, 21 * DAY));
    tablet.delete_range(KeyRange::new(a.clone().min(b.clone()), Some(a.max(b))), None).await.unwrap();
    tablet.flush().await.unwrap();
    write_all(&tablet, vec![delete(0, 22), delete(1, 2), event(&table, 1, 21 * DAY), event(&table, 1, 30 * DAY)]).await;
    let specs: Vec<ReadSpec> = if user_first { (0..3).map(|user| rows_of(&table, user)).collect() } else { vec![ReadSpec::default()] };
    for spec in specs {
        for (arrow, reverse) in [(false, false), (false, true), (true, false), (true, true)] {
            let spec = ReadSpec { reverse, ..spec.clone() };
            let all = times(&tablet, spec.clone(), arrow).await;
            assert!(all.len() >= 5, "{all:?}");
            for limit in [1, 2, 3, 7, 20] {
                let found = times(&tablet, ReadSpec { row_limit: limit as u64, ..spec.clone() }, arrow).await;
                assert_eq!(found, all[..all.len().min(limit)], "limit {limit}, arrow {arrow}, reverse {reverse}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_limit_returns_the_first_rows_in_every_key_order() {
    for at in ["timestamp", "timestamp desc", "date", "date desc"] {
        limits_change_no_row(&mut world(json!([{"user": "string"}, {"at": at}]), true).0, true).await;
        limits_change_no_row(&mut world(json!([{"at": at}, {"user": "string"}]), true).0, false).await;
    }
}
