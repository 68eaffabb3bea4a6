//! Deltas while time passes: a moving clock, rows that expire, and a backlog.

use super::deltas::{assert_right, define, event, events, recomputed};
use crate::api::{Repair, VerifyState};
use crate::tests::harness::{DEADLINE, World, size};
use common::row::{Mutation, RowMutation};
use common::time::Micros;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::time::Duration;

const SECOND: i64 = 1_000_000;
const DELTAS: &str = "refresh: incremental\nschedule: on_data";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_equal_their_sql_while_the_clock_moves_and_rows_expire() {
    let (world, seed) = (World::new().await, size(1, rand::random()));
    let (now, mut rng, mut written) = (|| world.cluster.clock().now().0, StdRng::seed_from_u64(seed), Vec::new());
    world.keep_events_from(now() - 6 * SECOND).await;
    let tables = [
        ("totals", DELTAS, "select n, count(*) as events, min(id) as low from raw.events group by 1"),
        ("recent", DELTAS, "select n, count(*) filter (where at > now() - interval '3 seconds') as events from raw.events group by 1"),
        ("steps", DELTAS, "select id, n - lag(n) over (partition by e.user order by at, id) as step from raw.events e"),
        ("by_key", "key: {unique: [n]}", "select n, count(*) as events from raw.events group by 1"),
        ("whole", "refresh: full", "select n, count(*) as events from raw.events group by 1"),
    ];
    let files = tables.map(|(name, settings, sql)| (format!("{name}.yaml"), format!("name: test.{name}\n{settings}\nsql: {sql}\n")));
    world.apply(&files.each_ref().map(|(path, text)| (path.as_str(), text.as_str()))).await;
    until(async || tables.iter().all(|(name, ..)| world.version(&format!("test.{name}")) > 0)).await;
    for round in 0..size(6, 200) {
        written.extend((0..200).map(|id| (round * 200 + id, Micros(now() + rng.random_range(-7 * SECOND..SECOND)))));
        let mut rows = Vec::new();
        for (id, at) in written.iter().rev().take(400) {
            let row = world.row_at(&event(*id, rng.random_range(0..9)), *at);
            rows.push(if rng.random_bool(0.1) { RowMutation { mutations: vec![Mutation::DeleteRow], ..row } } else { row });
        }
        world.cluster.write(&world.cluster.table("raw.events").unwrap(), rows).await.unwrap();
        tokio::time::sleep(Duration::from_millis(500)).await;
        for (name, ..) in tables {
            assert_eq!(recomputed(&world, name, Repair::No).await.unwrap().state, VerifyState::Sound, "{name}, seed {seed}");
        }
    }
    for (name, ..) in tables {
        until(async || world.rows(&format!("select * from test.{name}")).await.is_empty()).await;
    }
    let runs = "select table_name, count(*) filter (where path not like 'delta%'), sum(rows_changed) > 0 from system.runs
        where table_name in ('test.totals', 'test.recent', 'test.steps') group by 1";
    assert_eq!(world.rows(runs).await, ["test.recent | 1 | true", "test.steps | 1 | true", "test.totals | 1 | true"], "seed {seed}");
}

async fn until(holds: impl AsyncFn() -> bool) {
    let end = tokio::time::Instant::now() + DEADLINE;
    while !holds().await {
        assert!(tokio::time::Instant::now() < end, "out of time");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_is_worked_off_in_steps_and_published_once() {
    let mut world = World::new().await;
    world.put(&events(0..3000, |id| id % 7)).await;
    let tables = [
        ("copy", DELTAS, "select id, n from raw.events"),
        ("spread", DELTAS, "select n, count(distinct id % 100) as ids, min(id) as low from raw.events group by 1"),
        ("pairs", DELTAS, "select a.n, count(*) as pairs from test.copy a join test.copy b on a.id = b.n group by 1"),
    ];
    define(&world, &tables).await;
    let before = world.version("test.spread");
    world.runner().stop().await;
    world.delete(&events(0..5, |_| 0)).await;
    for start in [2000, 8000, 14_000] {
        world.put(&events(start..start + 6000, |id| id * 31 % 9000)).await;
    }
    world.run_within(256 << 20).await;
    for (name, _, sql) in tables {
        assert_right(&world, name, sql, "delta").await;
    }
    assert_eq!(world.version("test.spread"), before + 1);
}
