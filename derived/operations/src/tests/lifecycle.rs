//! Lifecycle: failure isolation, changed definitions, and runners that stop, start and run concurrently.

mod captured;
mod hidden_state;

use super::harness::start_runner;
use super::harness::{COUNTS, DEADLINE, World, days};
use common::ErrorKind;
use runner::publish::gates;
use runner::publish::gates::Step;

/// Fails for the days on which somebody has n = 13.
const PICKY: &str = r#"
name: test.picky
strategy: replace
window: {every: day}
time_column: day
retries: 0
key: {partition: [day], unique: [day]}
columns:
  worst: {tests: [{accepted_values: [0, 1, 2, 3]}]}
sql: select at::date as day, max(n) as worst from raw.events group by 1
"#;

/// Reads that, day by day.
const WORST: &str = r#"
name: test.worst
window: {every: day}
time_column: day
key: {partition: [day], unique: [day]}
sql: select day, max(worst) as worst from test.picky group by 1
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_window_holds_neither_other_windows_nor_other_tables() {
    let world = World::new().await;
    world.put(&days(8)).await;
    world.put(&[("u0".into(), 5 * 24, 99, 13)]).await;
    world.apply(&[("counts.yaml", COUNTS), ("picky.yaml", PICKY), ("worst.yaml", WORST)]).await;
    let status = world.settled().await;
    let table = |name: &str| status.tables.iter().find(|t| t.table == name).unwrap();
    assert_eq!((table("test.counts").state.as_str(), table("test.picky").state.as_str()), ("fresh", "failed"), "{status:#?}");
    let failures = &table("test.picky").failures;
    assert_eq!(failures.len(), 1);
    let failed = r#"[["2026-01-06T00:00:00Z","2026-01-07T00:00:00Z"]]"#;
    assert_eq!(failures[0].windows.to_string(), failed);
    assert!(failures[0].error.contains("does not hold for 1 row: ("), "{}", failures[0].error);
    assert_eq!(world.rows("select count(*) from test.picky").await, ["7"]);
    // Of what reads it that window alone waits.
    let reader = table("test.worst");
    assert_eq!((reader.state.as_str(), reader.due.to_string().as_str()), ("waiting", failed), "{reader:#?}");
    assert_eq!(world.rows("select count(*) from test.worst").await, ["7"]);
    // Its input is corrected: the window runs by itself.
    world.delete(&[("u0".into(), 5 * 24, 99, 13)]).await;
    world.fresh().await;
    assert_eq!(world.rows("select count(*) from test.picky").await, ["8"]);
    assert_eq!(world.rows("select count(*) from test.worst").await, ["8"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_that_may_run_seldom_is_settled_once_it_has_failed_for_good() {
    let world = World::new().await;
    world.put(&days(3)).await;
    world.put(&[("u0".into(), 24, 99, 13)]).await;
    world.apply(&[("picky.yaml", &PICKY.replace("retries: 0", "retries: 0\nrepair_interval: 1h"))]).await;
    let status = world.settled().await;
    assert_eq!((status.tables[0].state.as_str(), status.tables[0].settled), ("failed", true), "{status:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_definition_computes_its_windows_anew() {
    let world = World::new().await;
    world.put(&days(4)).await;
    world.apply(&[("counts.yaml", COUNTS)]).await;
    world.fresh().await;
    world.apply(&[("counts.yaml", &COUNTS.replace("count(*)", "count(*) * 10"))]).await;
    world.fresh().await;
    assert_eq!(world.rows("select distinct events from test.counts").await, ["10"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_whose_definition_changes_meanwhile_is_abandoned_and_not_cancelled() {
    let mut world = World::new().await;
    if let Some(runner) = world.runner.take() {
        runner.stop().await;
    }
    let there = gates::stop("changed meanwhile", Step::Staged);
    world.runner = Some(start_runner(world.cluster.clone(), world.sql.clone(), "changed meanwhile".into()));
    world.put(&days(2)).await;
    world.apply(&[("counts.yaml", COUNTS)]).await;
    tokio::time::timeout(DEADLINE, there).await.unwrap().unwrap();
    world.apply(&[("counts.yaml", &COUNTS.replace("count(*)", "count(*) * 10"))]).await;
    world.fresh().await;
    assert_eq!(world.rows("select distinct events from test.counts").await, ["10"]);
    assert_eq!(world.runs().await[0].status, "abandoned");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runners_stop_start_and_meet() {
    let mut world = World::new().await;
    world.put(&days(20)).await;
    world.apply(&[("counts.yaml", COUNTS)]).await;
    // Stopped at some point of its first run.
    if let Some(runner) = world.runner.take() {
        runner.stop().await;
    }
    world.put(&[("u9".into(), 3 * 24, 77, 1)]).await;
    world.runner = Some(start_runner(world.cluster.clone(), world.sql.clone(), "second".into()));
    world.fresh().await;
    assert_eq!(world.rows("select events from test.counts where day = '2026-01-04'").await, ["2"]);
    let other = start_runner(world.cluster.clone(), world.sql.clone(), "third".into());
    for id in 0..5 {
        world.put(&[("u8".into(), 7 * 24, id, 1)]).await;
    }
    let (a, b) = tokio::join!(world.settled(), other.settled(DEADLINE));
    assert!(a.fresh && b.settled);
    assert_eq!(world.rows("select events from test.counts where day = '2026-01-08'").await, ["6"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_runs_write_derived_tables_and_every_run_is_logged() {
    let world = World::new().await;
    world.put(&days(2)).await;
    world.apply(&[("counts.yaml", COUNTS)]).await;
    world.fresh().await;
    let table = world.cluster.table("test.counts").unwrap();
    let row = common::row::RowMutation { key: vec![1, 2].into(), mutations: vec![common::row::Mutation::DeleteRow] };
    let refused = world.cluster.write(&table, vec![row]).await;
    let kind = refused.map(|mut r| r.remove(0).unwrap_err().kind).unwrap_or_else(|e| e.kind);
    assert_eq!(kind, ErrorKind::FailedPrecondition);
    // Records move from the catalog into the table by themselves.
    let logged = "select status, reason, rows_out from system.runs where table_name = 'test.counts'";
    let wait = tokio::time::timeout(DEADLINE, async {
        loop {
            let version = world.cluster.catalog().version;
            if !world.rows(logged).await.is_empty() {
                return;
            }
            world.cluster.catalog_after(version).await;
        }
    });
    wait.await.unwrap();
    assert_eq!(world.rows(logged).await, ["published | first build | 2"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_rows_that_are_kept_are_made_and_another_retention_makes_more() {
    let world = World::new().await;
    world.put(&days(10)).await;
    let since = (world.cluster.clock().now().0 - super::harness::BEGIN) / (24 * super::harness::HOUR);
    let kept = |days: i64| COUNTS.replace("time_column: day", &format!("time_column: day\nkeep: {} days", since - 10 + days));
    for (days, begins) in [(4, "2026-01-08"), (7, "2026-01-05")] {
        world.apply(&[("counts.yaml", &kept(days))]).await;
        world.fresh().await;
        assert_eq!(world.rows("select min(day), count(*) from test.counts").await, [format!("{begins} | {}", days - 1)]);
        let definition = world.cluster.catalog().definition("test.counts").unwrap().clone();
        let verified = crate::ops::verify::verify(&world.cluster, &definition, crate::api::Repair::No).await.unwrap();
        assert_eq!((verified.state.as_str(), verified.rows), ("sound", days as u64 - 1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_forward_only_earlier_windows_keep_what_the_old_definition_made() {
    let world = World::new().await;
    world.put(&days(6)).await;
    world.apply(&[("counts.yaml", COUNTS)]).await;
    world.fresh().await;
    let more = COUNTS.replace("count(*) as events", "count(*) * 10 as events, max(n) as most");
    let forward_only = Some(common::time::Micros(super::harness::BEGIN + 4 * 24 * super::harness::HOUR));
    let order = crate::api::ApplyOptions { files: [("counts.yaml".to_owned(), more)].into(), forward_only, ..Default::default() };
    crate::api::apply(&world.cluster, &world.sql, &order).await.unwrap();
    world.fresh().await;
    let rows = "select day, events, most from test.counts";
    let early = ["2026-01-01 | 1 | ", "2026-01-02 | 1 | ", "2026-01-03 | 1 | ", "2026-01-04 | 1 | "];
    assert_eq!(world.rows(rows).await, [&early[..], &["2026-01-05 | 10 | 1", "2026-01-06 | 10 | 2"]].concat());
    // The same definition again keeps them, and so do late rows.
    let again = crate::api::ApplyOptions { forward_only: None, ..order };
    let found = crate::api::apply(&world.cluster, &world.sql, &again).await.unwrap();
    assert_eq!(found.tables[0].status, "unchanged");
    world.put(&[("u9".into(), 24, 99, 7), ("u9".into(), 5 * 24, 98, 7)]).await;
    world.fresh().await;
    assert_eq!(world.rows(rows).await, [&early[..], &["2026-01-05 | 10 | 1", "2026-01-06 | 20 | 7"]].concat());
}
