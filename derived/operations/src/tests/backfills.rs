//! A requested run reads every write that was acknowledged before the request.

use super::harness::start_runner;
use super::harness::{COUNTS, DEADLINE, World, days};
use crate::api;
use derived::due::Decider;
use runner::detect::input_tracker::InputTracker;
use runner::publish::gates;
use runner::publish::gates::Step;
use std::collections::BTreeSet;

const IGNORING: &str = r#"
name: test.ignoring
key: {partition: [id], unique: [id]}
inputs: {raw.events: {on_change: ignore}}
sql: select id from raw.events
"#;

async fn stop_runner(world: &mut World) {
    world.runner.take().unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tick_that_sees_a_request_pins_the_newest_input_version() {
    let mut world = World::new().await;
    stop_runner(&mut world).await;
    world.put(&days(1)).await;
    // `test.counts` awaits its first build, which also throttles the polls of the input.
    world.apply(&[("ignoring.yaml", IGNORING), ("counts.yaml", COUNTS)]).await;
    let mut tracker = InputTracker::new(world.cluster.clone(), world.sql.clone(), false);
    let (busy, decider) = (BTreeSet::new(), Decider::default());
    tracker.collect(&busy, true, &decider).await;
    let table = world.cluster.table("test.ignoring").unwrap().id;
    for (id, is_backfill) in [(1, true), (2, false)] {
        world.put(&[("u0".into(), 0, id, 1)]).await;
        let written = world.cluster.snapshot(&world.events).await.unwrap();
        if is_backfill {
            api::backfill(&world.cluster, None, "test.ignoring", None, api::BackfillOptions::default()).await.unwrap();
        } else {
            api::invalidate(&world.cluster, None, "test.ignoring", None).await.unwrap();
        }
        // A catalog change starts this tick, not the poll timer.
        tracker.collect(&busy, false, &decider).await;
        assert_eq!(tracker.pin(table, world.events.id), Some(&written));
        assert!(!tracker.versions().is_expired(world.events.id));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backfill_is_not_absorbed_by_the_run_of_an_earlier_one() {
    let mut world = World::new().await;
    stop_runner(&mut world).await;
    world.runner = Some(start_runner(world.cluster.clone(), world.sql.clone(), "two backfills".into()));
    world.put(&days(1)).await;
    world.apply(&[("ignoring.yaml", IGNORING)]).await;
    world.fresh().await;
    let backfill = || api::backfill(&world.cluster, world.runner.as_ref(), "test.ignoring", None, api::BackfillOptions::default());
    let staged = gates::stop("two backfills", Step::Staged);
    world.put(&days(2)).await;
    cluster_client::with_author(Default::default(), backfill()).await.unwrap();
    let go_on = tokio::time::timeout(DEADLINE, staged).await.unwrap().unwrap();
    world.put(&days(3)).await;
    cluster_client::with_author(Default::default(), backfill()).await.unwrap();
    go_on.send(()).unwrap();
    world.fresh().await;
    assert_eq!(world.rows("select id from test.ignoring").await, ["0", "1", "2"]);
}
