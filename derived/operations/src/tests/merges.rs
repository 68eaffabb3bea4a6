//! The `merge` strategy: its row tests, and the parts that it keeps of old windows.

use super::harness::{BEGIN, HOUR, World};
use crate::api;
use common::row::{ReadSpec, Row};
use futures::TryStreamExt;

const SPENT: &str = "
name: a.spent
strategy: {merge: {key: [user], columns: {n: sum}}}
window: {every: day}
time_column: at
retries: 0
columns: {n: {tests: [{range: {min: 0, max: 100}}]}}
sql: select \"user\", at, n from raw.events
";

#[tokio::test(flavor = "multi_thread")]
async fn the_tests_of_a_merge_are_held_against_what_it_folds() {
    let world = World::new().await;
    world.put(&[("u1".into(), 1, 1, 70), ("u1".into(), 2, 2, -10)]).await;
    world.apply(&[("spent.yaml", SPENT)]).await;
    world.fresh().await;
    world.put(&[("u1".into(), 25, 3, 60)]).await;
    let status = world.settled().await;
    assert!(status.tables[0].failures[0].error.contains("does not hold for 1 row: (user = 'u1')"), "{status:?}");
    assert_eq!(world.rows("select n from a.spent").await, ["60"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_of_frozen_windows_fold_into_one_base_part() {
    let world = World::new().await;
    let event = |day: i64| ("u1".to_owned(), day * 24, day, 1);
    world.put(&(0..10).map(event).collect::<Vec<_>>()).await;
    world.apply(&[("spent.yaml", SPENT)]).await;
    world.fresh().await;
    let table = world.cluster.table("a.spent").unwrap();
    let cells = async || {
        let rows: Vec<Vec<Row>> =
            world.cluster.read(&table, ReadSpec::range(table.key_schema().data_range()), None).try_collect().await.unwrap();
        rows.concat()[0].cells.len()
    };
    assert_eq!(cells().await, 1 + 10);
    world.keep_events_from(BEGIN + (7 * 24 + 12) * HOUR).await;
    world.put(&[event(10)]).await;
    world.fresh().await;
    assert_eq!((cells().await, world.rows("select n from a.spent").await), (1 + 1 + 3, vec!["11".to_owned()]));
    assert_eq!(api::verify(&world.cluster, "a.spent", api::Repair::No).await.unwrap().state, api::VerifyState::Sound);
    // Thawed, they are in the base part all the same.
    world.keep_events_from(BEGIN - 24 * HOUR).await;
    api::backfill(&world.cluster, world.runner.as_ref(), "a.spent", None, api::BackfillOptions::default()).await.unwrap();
    world.fresh().await;
    assert_eq!(world.rows("select n from a.spent").await, ["11"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sum_that_overflows_fails_its_run() {
    let world = World::new().await;
    let large = 6_000_000_000_000_000_000;
    world.put(&[("u1".into(), 1, 1, large)]).await;
    world.apply(&[("spent.yaml", &SPENT.replace(", max: 100", ""))]).await;
    world.fresh().await;
    world.put(&[("u1".into(), 25, 2, large)]).await;
    let status = world.settled().await;
    assert!(status.tables[0].failures[0].error.contains("column 'n': the sum overflows int64"), "{status:?}");
    assert_eq!(world.rows("select n from a.spent").await, [large.to_string()]);
}
