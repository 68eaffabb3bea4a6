//! Irrelevant updates: input changes that cause no run.

use super::harness::{BEGIN, COUNTS, Event, HOUR, World, days};
use common::time::Micros;
use common::version::RangeSet;
use derived::due::Decider;
use runner::detect::input_tracker::InputTracker;
use std::collections::BTreeSet;
use std::sync::Arc;

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_row_counts_only_if_one_of_its_images_passes_the_constant_conditions() {
    let world = World::new().await;
    world.put(&days(3)).await;
    world.apply(&[("counts.yaml", &COUNTS.replace("raw.events", "raw.events where n > 0 and n % 10 <> 5"))]).await;
    // The value of one late event, with the runs and the events that there are afterwards.
    for (n, runs, events) in [(0, 1, "2"), (5, 1, "2"), (7, 2, "3"), (15, 3, "2"), (-1, 3, "2")] {
        world.fresh().await;
        world.put(&[("late".into(), 30, 99, n)]).await;
        world.fresh().await;
        assert_eq!(
            (world.runs().await.len(), world.rows("select sum(events) from test.counts").await),
            (runs, vec![events.to_owned()]),
            "{n}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_come_too_late_are_counted_once() {
    let world = World::new().await;
    world.put(&days(3)).await;
    world.complete_until(3 * 24).await;
    world.apply(&[("counts.yaml", &COUNTS.replace("strategy: replace", "strategy: append\nlate: ignore"))]).await;
    world.fresh().await;
    world.put(&[("late".into(), 1, 97, 0), ("late".into(), 30, 98, 0), ("early".into(), 80, 99, 0)]).await;
    assert_eq!(world.settled().await.tables[0].late_rows, 2);
    // The next run adds them to the refresh state.
    world.complete_until(4 * 24).await;
    assert_eq!(world.settled().await.tables[0].late_rows, 2);
    assert_eq!(world.cluster.catalog().published.values().next().unwrap().late_rows, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_windows_are_told_without_reading_rows_unless_one_would_be_computed_again() {
    let mut world = World::new().await;
    world.put(&days(3)).await;
    world.complete_until(3 * 24).await;
    world.apply(&[("counts.yaml", COUNTS)]).await;
    world.fresh().await;
    if let Some(runner) = world.runner.take() {
        runner.stop().await;
    }
    let of_day = |day: i64, rows: i64| (0..rows).map(|n| (format!("u{n}"), day * 24 + n % 24, n, 0)).collect::<Vec<_>>();
    let mut tracker = InputTracker::new(world.cluster.clone(), world.sql.clone(), true);
    // The windows that are pending after these rows, and the bytes that it took to find them.
    let mut follow = async |rows: Vec<Event>| {
        world.put(&rows).await;
        let before = world.cluster.received().bytes_read;
        tracker.collect(&BTreeSet::new(), true, &Decider::default()).await;
        (tracker.pending().values().next().cloned().unwrap_or_default(), world.cluster.received().bytes_read - before)
    };
    let day = |n: i64| RangeSet::of(Micros(BEGIN + n * 24 * HOUR), Micros(BEGIN + (n + 1) * 24 * HOUR));
    // The tablet hears with its next orders that it is followed.
    while follow(of_day(3, 1)).await.1 > 0 {}
    assert_eq!(follow(of_day(4, 2_000)).await, (day(3).union(&day(4)), 0), "no run has computed them");
    let (pending, late) = follow([of_day(1, 2), of_day(5, 2_000)].concat()).await;
    assert_eq!(pending.intersect(&RangeSet::of(Micros::MIN, Micros(BEGIN + 72 * HOUR))), day(1));
    assert!((1..4_000).contains(&late), "only the late rows are read: {late} bytes");
    assert_eq!(follow(of_day(1, 2_000)).await.1, 0, "it is due already");
    let (pending, many) = follow(of_day(0, 60_000)).await;
    assert!(!pending.intersect(&day(0)).is_empty() && pending.intersect(&day(2)).is_empty());
    assert!(many < 30_000 * 8, "of many only some: {many} bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_window_dates_compile_nothing() {
    let world = World::new().await;
    world.put(&days(1)).await;
    world.apply(&[("counts.yaml", COUNTS)]).await;
    let mut tracker = InputTracker::new(world.cluster.clone(), world.sql.clone(), true);
    let mut compiled_for = async |n: i64| {
        world.put(&days(n)).await;
        world.fresh().await;
        assert_eq!(world.rows("select count(*) from test.counts").await, [n.to_string()]);
        tracker.collect(&BTreeSet::new(), true, &Decider::default()).await;
        (tracker.compiled("test.counts").unwrap().clone(), world.cluster.catalog().definitions_version)
    };
    let (first, later) = (compiled_for(1).await, compiled_for(30).await);
    assert!(Arc::ptr_eq(&first.0, &later.0) && first.1 == later.1);
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_change_nothing_move_no_start_and_restart_no_failed_window() {
    let world = World::new().await;
    world.put(&days(3)).await;
    world.apply(&[("counts.yaml", &format!("retries: 0{}", COUNTS.replace("count(*)", "1 / min(n)")))]).await;
    let before = world.settled().await.tables[0].clone();
    let runs = world.runs().await.len();
    world.delete(&[("nobody".into(), -100 * 24, 0, 0)]).await;
    world.put(&days(1)).await;
    let after = world.settled().await.tables[0].clone();
    assert_eq!((after.state.as_str(), &after.start, world.runs().await.len()), ("failed", &before.start, runs));
}
