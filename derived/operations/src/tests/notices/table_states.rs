//! Table states: runners share failures and clocks, a failure ends with its cause, and lag is measured from the source.

use super::Receiver;
use crate::api::{self, TableStatus};
use crate::tests::harness::start_runner;
use crate::tests::harness::{COUNTS, DEADLINE, Event, World, days};
use protocol::catalog::table_state::{self, TableState};
use runner::{Runner, Webhook};
use std::sync::Arc;
use std::time::Duration;

/// Fails for the days on which an event has n = 13.
const PICKY: &str = "name: test.picky\nwindow: {every: day}\ntime_column: day\nretries: 0\nkey: {partition: [id], unique: [id, day]}\n\
                     sql: select id, at::date as day, 100 / (13 - n) as share from raw.events\n";
const REPORT: &str = "name: test.report\nfreshness: 1s\nkey: {partition: [n]}\nsql: select count(*) as n from test.middle\n";
const MIDDLE: &str = "name: test.middle\nkey: {partition: [id]}\nsql: select id from test.picky\n";

fn event(day: i64, id: i64, n: i64) -> Event {
    ("u0".into(), day * 24, id, n)
}

async fn settled(runner: &Runner, name: &str) -> Arc<TableStatus> {
    let status = runner.settled(DEADLINE).await;
    assert!(status.settled, "{status:#?}");
    status.tables.iter().find(|table| table.table == name).unwrap().clone()
}

async fn restart(world: &mut World) {
    world.runner.take().unwrap().stop().await;
    world.runner = Some(start_runner(world.cluster.clone(), world.sql.clone(), "next".into()));
}

async fn until(condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(DEADLINE, wait).await.unwrap();
}

fn stored(world: &World, name: &str) -> TableState {
    TableState::of(&world.cluster.catalog(), world.cluster.table(name).unwrap().id)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runners_share_a_failure_and_its_end_and_a_restart_repeats_no_attempt() {
    let mut world = World::new().await;
    world.put(&[event(0, 1, 1), event(1, 2, 13)]).await;
    world.apply(&[("picky.yaml", &PICKY.replace("retries: 0", "retries: 1"))]).await;
    let failures = settled(world.runner(), "test.picky").await.failures.clone();
    assert_eq!((failures.len(), failures[0].attempts, failures[0].given_up), (1, 2, true));
    restart(&mut world).await;
    let other = start_runner(world.cluster.clone(), world.sql.clone(), "other".into());
    assert_eq!(other.status().tables[0].state.as_str(), "failed", "also before its first tick");
    for runner in [world.runner(), &other] {
        assert_eq!(settled(runner, "test.picky").await.failures, failures);
    }
    assert_eq!(world.rows("select table_name, attempts from system.table_states").await, ["test.picky | 2"]);
    world.put(&[event(1, 2, 3)]).await;
    for runner in [world.runner(), &other] {
        assert_eq!(settled(runner, "test.picky").await.state.as_str(), "fresh");
    }
    until(|| world.cluster.catalog().records_under(table_state::PREFIX).next().is_none()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_another_window_or_before_the_first_build_ends_a_failure() {
    let world = World::new().await;
    let unique = "name: test.unique\nwindow: {every: day}\ntime_column: day\nretries: 0\nkey: {partition: [id], unique: [id, day]}\n\
                  columns: {n: {tests: [unique]}}\nsql: select id, at::date as day, n from raw.events\n";
    world.put(&[event(0, 1, 13)]).await;
    let whole = "name: test.whole\nretries: 0\nkey: {partition: [id]}\nsql: select id, 1 / (13 - n) as x from raw.events where id = 1\n";
    world.apply(&[("unique.yaml", unique), ("whole.yaml", whole)]).await;
    world.settled().await;
    world.put(&[event(2, 2, 13)]).await;
    assert!(world.settled().await.tables.iter().all(|table| table.state.as_str() == "failed"));
    world.put(&[event(0, 1, 1)]).await;
    world.fresh().await;
    assert_eq!(world.rows("select id from test.unique").await, ["1", "2"]);
    assert_eq!(world.rows("select id from test.whole").await, ["1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_are_held_up_two_tables_above_make_a_table_stale_across_a_restart() {
    let mut world = World::new().await;
    world.put(&days(2)).await;
    world.apply(&[("picky.yaml", PICKY), ("middle.yaml", MIDDLE), ("report.yaml", REPORT)]).await;
    world.fresh().await;
    api::pause(&world.cluster, None, "test.picky", true).await.unwrap();
    world.put(&[event(1, 9, 1)]).await;
    let report = settled(world.runner(), "test.report").await;
    assert_eq!((report.state.as_str(), report.held_by.as_slice()), ("waiting", ["test.picky".to_owned()].as_slice()));
    until(|| stored(&world, "test.report").behind_since.is_some()).await;
    let since = stored(&world, "test.report").behind_since.unwrap();

    restart(&mut world).await;
    let mut receiver = Receiver::new().await;
    world.runner().start_alerts(Webhook::new(&receiver.url).unwrap());
    assert_eq!(receiver.next().await, "stale stale test.report");
    let age_ms = world.cluster.clock().now().0.abs_diff(since.0) / 1000;
    let report = settled(world.runner(), "test.report").await;
    assert!(report.stale && report.lag_ms >= Some(age_ms), "{report:#?}");
    assert_eq!(stored(&world, "test.report").behind_since, Some(since));
    api::pause(&world.cluster, None, "test.picky", false).await.unwrap();
    assert_eq!(receiver.next().await, "recovered stale test.report");
    world.fresh().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_alert_stays_open_while_any_window_fails_and_is_closed_when_its_table_is_retired() {
    let (world, mut receiver) = (World::new().await, Receiver::new().await);
    world.runner().start_alerts(Webhook::new(&receiver.url).unwrap());
    world.put(&[event(0, 1, 1), event(1, 2, 13)]).await;
    world.apply(&[("picky.yaml", PICKY)]).await;
    assert_eq!(receiver.next().await, "failed failed test.picky");
    let alerts = world.cluster.catalog().alerts.clone();
    world.put(&[event(2, 3, 13)]).await;
    world.settled().await;
    world.put(&[event(1, 2, 1)]).await;
    world.settled().await;
    api::pause(&world.cluster, None, "test.picky", false).await.unwrap();
    assert_eq!(settled(world.runner(), "test.picky").await.failures.len(), 1);
    assert_eq!(world.cluster.catalog().alerts, alerts);

    let options = api::ApplyOptions { files: [("counts.yaml".into(), COUNTS.into())].into(), prune: true, ..Default::default() };
    api::apply(&world.cluster, &world.sql, &options).await.unwrap();
    assert_eq!(receiver.next().await, "recovered failed test.picky");
    until(|| world.cluster.catalog().records_under(table_state::PREFIX).next().is_none()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_window_uses_its_retries_and_does_not_open_the_schedule() {
    let mut world = World::new().await;
    let hour = (world.cluster.clock().now().0 / 3_600_000_000 + 12) % 24;
    world.put(&[event(0, 1, 13), event(1, 2, 1)]).await;
    world.apply(&[("picky.yaml", &PICKY.replace("retries: 0", &format!("retries: 1\nschedule: 0 {hour} * * *")))]).await;
    assert_eq!(settled(world.runner(), "test.picky").await.failures[0].attempts, 2);
    world.put(&[event(1, 3, 1)]).await;
    for _ in 0..2 {
        let waits = settled(world.runner(), "test.picky").await.waits.clone();
        assert!(waits.iter().any(|wait| wait.why.contains("its schedule starts it")), "{waits:?}");
        assert_eq!(world.rows("select id from test.picky").await, ["2"]);
        restart(&mut world).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_without_readers_keeps_its_clock_across_a_restart_and_alerts_its_owner() {
    let (mut world, mut receiver) = (World::new().await, Receiver::new().await);
    let source = "name: raw.unread\nkey: [id: int64]\ncolumns: {n: int64}\nowner: ann\n";
    world.apply(&[("sources/unread.yaml", &format!("{source}freshness: 1s\n"))]).await;
    until(|| stored(&world, "raw.unread").last_write.is_some()).await;
    let before = stored(&world, "raw.unread");
    restart(&mut world).await;
    world.runner().start_alerts(Webhook::new(&receiver.url).unwrap());
    assert_eq!(receiver.next().await, "stale stale raw.unread");
    assert_eq!(stored(&world, "raw.unread"), before);
    assert_eq!(world.cluster.catalog().alerts.values().next().unwrap().owner.as_deref(), Some("ann"));
    world.apply(&[("sources/unread.yaml", source)]).await;
    assert_eq!(receiver.next().await, "recovered stale raw.unread");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_steady_writes_a_gateway_follows_the_runs_of_another() {
    let world = World::new().await;
    world.put(&days(1)).await;
    world.apply(&[("picky.yaml", PICKY)]).await;
    let other = start_runner(world.cluster.clone(), world.sql.clone(), "other".into());
    world.fresh().await;
    settled(&other, "test.picky").await;
    let writes = async {
        for id in 1..1_000_000 {
            world.put(&[event(0, id, 1)]).await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let waits = async {
        for runner in [world.runner(), &other].repeat(3) {
            let lagging = runner.lagging(&["test.picky"], DEADLINE).await;
            assert!(lagging.is_empty(), "{lagging:#?}");
        }
    };
    tokio::select! {
        () = writes => unreachable!(),
        () = waits => {}
    }
}
