//! Runs by delta: weighted rows on stored rows, the choice by cost, abandoned deltas, and repairs.

use crate::api::{self, Repair, Verified, VerifyState};
use crate::tests::harness::start_runner;
use crate::tests::harness::{BEGIN, Event, World};
use common::version::RangeSet;
use protocol::catalog::MIN_DELTA_ROWS;
use protocol::rpc::master::{Command, InputProgress};

const SUMS: &str = "select n, count(*) as events, sum(id) as total from raw.events group by 1";

pub(super) fn event(id: i64, n: i64) -> Event {
    (format!("u{}", id % 5), 0, id, n)
}

pub(super) fn events(ids: std::ops::Range<i64>, n: impl Fn(i64) -> i64) -> Vec<Event> {
    ids.map(|id| event(id, n(id))).collect()
}

/// Deploys tables of `test`, given as name, settings and SQL.
pub(super) async fn define(world: &World, tables: &[(&str, &str, &str)]) {
    let file =
        |(name, settings, sql): &(&str, &str, &str)| (format!("{name}.yaml"), format!("name: test.{name}\n{settings}\nsql: |\n  {sql}\n"));
    let files: Vec<_> = tables.iter().map(file).collect();
    world.apply(&files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect::<Vec<_>>()).await;
    world.fresh().await;
}

/// Some columns of a table's last run, once the cluster is idle.
pub(super) async fn last(world: &World, table: &str, columns: &str) -> String {
    world.settled().await;
    world.runs().await;
    world.rows(&format!("select {columns} from system.runs where table_name = 'test.{table}' order by run desc limit 1")).await.remove(0)
}

pub(super) async fn recomputed(world: &World, table: &str, repair: Repair) -> common::Result<Verified> {
    api::verify_by_recomputing(&world.cluster, world.runner.as_ref(), &format!("test.{table}"), repair).await
}

pub(super) async fn assert_right(world: &World, table: &str, sql: &str, path: &str) {
    world.fresh().await;
    let taken = last(world, table, "path").await;
    assert!(taken.starts_with(path), "{table}: {taken}");
    assert_eq!(world.rows(&format!("select * from test.{table}")).await, world.rows(sql).await, "{table}");
    assert_eq!(recomputed(world, table, Repair::No).await.unwrap().state, VerifyState::Sound, "{table}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delta_adds_and_removes_single_copies_of_equal_rows() {
    let (world, sql) = (World::new().await, "select n % 2 as parity, n from raw.events");
    world.put(&events(0..103, |id| i64::from(id >= 3))).await;
    define(&world, &[("plain", "refresh: incremental", sql), ("sorted", "refresh: incremental\nkey: {partition: [parity]}", sql)]).await;
    let steps = [(vec![], events(0..1, |_| 0)), (events(200..240, |id| id % 3), vec![]), (events(1..3, |_| 1), events(3..90, |_| 1))];
    for (written, deleted) in steps {
        world.put(&written).await;
        world.delete(&deleted).await;
        for table in ["plain", "sorted"] {
            assert_right(&world, table, sql, "delta").await;
        }
    }
    world.delete(&events(90..91, |_| 1)).await;
    assert_eq!(last(&world, "plain", "path, rows_changed, rows_in < 15").await, "delta: 1 | 1 | true");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_state_alone_gives_a_version_and_runs_no_reader() {
    let (world, sql) = (World::new().await, "select n, count(distinct id) as events from raw.events group by 1 having count(*) > 3");
    world.put(&events(0..6, |id| i64::from(id >= 4))).await;
    define(&world, &[("busy", "refresh: incremental", sql), ("reader", "", "select sum(events) as events from test.busy")]).await;
    let (version, reader_run) = (world.version("test.busy"), last(&world, "reader", "run").await);
    world.put(&[event(6, 1)]).await;
    let run = last(&world, "busy", "path, status, version, rows_changed, state_rows_changed > 0, state_bytes > 0").await;
    assert_eq!(run, format!("delta: 1 | unchanged | {} | 0 | true | true", version + 1));
    assert_eq!(last(&world, "reader", "run").await, reader_run);
    world.put(&[event(7, 1)]).await;
    assert_right(&world, "busy", sql, "delta").await;
    assert_eq!(world.rows("select events from test.reader").await, ["8"]);
}

/// Writes events that no run of these tables sees, as a faulty delta would lose them.
async fn put_unseen(world: &mut World, tables: &[&str], events: &[Event]) {
    // A pause is not enough: a runner could still act on the old cursors.
    world.runner.take().unwrap().stop().await;
    world.put(events).await;
    let cursor = world.cluster.snapshot(&world.events).await.unwrap();
    for table in tables {
        let definition = world.cluster.catalog().definition(&format!("test.{table}")).unwrap().clone();
        let inputs = vec![InputProgress {
            input: world.events.id,
            cursor: cursor.clone(),
            newly_dirty: RangeSet::empty(),
            late_rows: 0,
            missed: RangeSet::empty(),
        }];
        let moved = Command::MoveCursors { table: definition.table, fingerprint: definition.fingerprint, inputs, version: None };
        world.cluster.submit(moved).await.unwrap();
    }
    world.runner = Some(start_runner(world.cluster.clone(), world.sql.clone(), "next".into()));
    world.fresh().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_that_contradicts_its_inputs_repairs_itself() {
    let mut world = World::new().await;
    world.put(&events(0..4, |_| 0)).await;
    let (rows, distinct) = ("select id, n from raw.events", "select count(distinct n) as kinds from raw.events");
    let keyed = "refresh: incremental\nkey: {partition: [id], unique: [id]}";
    let tables = [("rows", "refresh: incremental", rows), ("keyed", keyed, rows), ("state", "refresh: incremental", distinct)];
    define(&world, &tables).await;
    put_unseen(&mut world, &["rows", "keyed", "state"], &[event(1, 7)]).await;
    world.delete(&[event(1, 7)]).await;
    for (table, _, sql) in tables {
        assert_right(&world, table, sql, "whole: repair: ").await;
    }
    let repairs = common::metrics::encode().lines().find_map(|line| line.strip_prefix("stele_derived_repairs_total ")?.parse::<u64>().ok());
    assert!(repairs >= Some(3), "{repairs:?}");
    world.put(&[event(9, 9)]).await;
    assert_right(&world, "state", distinct, "delta").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recomputation_finds_wrong_rows_that_match_their_checksums() {
    let mut world = World::new().await;
    world.put(&events(0..9, |id| id % 3)).await;
    let ignoring = "inputs: {raw.events: {on_change: ignore}}";
    define(&world, &[("sums", "refresh: incremental", SUMS), ("ignoring", ignoring, SUMS)]).await;
    put_unseen(&mut world, &["sums"], &[event(20, 5)]).await;
    assert_eq!(api::verify(&world.cluster, "test.sums", Repair::No).await.unwrap().state, VerifyState::Sound);
    let found = recomputed(&world, "sums", Repair::Yes).await.unwrap();
    assert_eq!((found.state, found.error.as_deref()), (VerifyState::Altered, Some("rows differ from a recomputation of the SQL: 1")));
    assert_right(&world, "sums", SUMS, "whole").await;
    let refused = recomputed(&world, "ignoring", Repair::No).await.unwrap_err();
    assert!(refused.message.contains("changes of raw.events are ignored"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_break_a_rule_fail_the_run_and_the_next_delta_takes_their_correction() {
    let world = World::new().await;
    world.put(&events(0..5, |id| id + 1)).await;
    let (plain, beside) = ("select id, n from raw.events", "key: {partition: [id], unique: [n]}");
    let tables = [
        ("divided", "", "select id, 6 / (n - 3 - id) as share from raw.events", "ivi"),
        ("keyed", "key: {partition: [n], unique: [n]}", "select n, id from raw.events", "same unique key"),
        ("beside", beside, plain, "same unique key"),
        ("tested", "columns: {n: {tests: [unique]}}", plain, "same value"),
        ("laid_out", "columns: {m: {tests: [unique]}}", "select n % 10 as m, n from raw.events group by n", "same value"),
        ("ranged", "columns: {n: {tests: [range: {max: 10}]}}", plain, "does not hold"),
    ];
    let settings = tables.map(|(_, settings, ..)| format!("refresh: incremental\nretries: 0\n{settings}"));
    define(&world, &tables.iter().zip(&settings).map(|(table, settings)| (table.0, settings.as_str(), table.2)).collect::<Vec<_>>()).await;
    world.put(&[event(8, 11), event(9, 2)]).await;
    for (table, _, _, error) in tables {
        let run = last(&world, table, "status, error").await;
        assert!(run.starts_with("failed") && run.contains(error), "{table}: {run}");
    }
    world.put(&[event(8, 7), event(9, 8)]).await;
    for (table, _, sql, _) in tables {
        assert_right(&world, table, sql, "delta").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cost_decides_between_state_a_delta_and_a_rebuild() {
    let (world, large) = (World::new().await, MIN_DELTA_ROWS.cast_signed() + 1_000);
    world.put(&events(0..10, |id| id % 3)).await;
    define(&world, &[("sums", "", SUMS), ("full", "refresh: full", SUMS)]).await;
    world.put(&[event(10, 1)]).await;
    assert_eq!(last(&world, "sums", "path, state_bytes").await, "whole: the table is small | 0");

    api::pause(&world.cluster, None, "test.sums", true).await.unwrap();
    world.put(&events(0..large, |id| id % 3)).await;
    api::pause(&world.cluster, None, "test.sums", false).await.unwrap();
    assert_eq!(last(&world, "sums", "path, state_bytes > 0").await, "whole: it builds the state for deltas | true");
    world.put(&[event(5, 0)]).await;
    let run = last(&world, "sums", "path, rows_in < 10, estimated_rows < 100, rebuild_rows > 20000").await;
    assert_eq!(run, "delta: 2 | true | true | true");
    assert_eq!(last(&world, "full", "path, state_bytes").await, "whole: refresh: full | 0");

    world.put(&events(0..large / 4, |_| 7)).await;
    assert_eq!(last(&world, "sums", "path").await, "whole: so many rows of raw.events changed that a rebuild is cheaper");
    world.delete(&[event(6, 7)]).await;
    assert_right(&world, "sums", SUMS, "delta").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_retention_rebuilds_a_table_once() {
    let world = World::new().await;
    world.put(&[event(0, 1), ("u".into(), 48, 1, 1)]).await;
    define(&world, &[("sums", "refresh: incremental", SUMS)]).await;
    world.keep_events_from(BEGIN + 1_000_000_000).await;
    assert_right(&world, "sums", SUMS, "").await;
    world.put(&[("u".into(), 48, 2, 1)]).await;
    assert_right(&world, "sums", SUMS, "delta").await;
    assert_eq!(world.rows("select * from test.sums").await, ["1 | 2 | 3"]);
}
