//! Which queries are distributed, and what `EXPLAIN` shows of them.

use super::{EVENTS, Fixture, hinted};
use crate::support::{Cluster, wait_for};

const JOIN: &str = "select name, n, s from raw.users join raw.events on id = u";

/// The sum of a counter in the first lines of stages.
fn total(stages: &[String], counter: &str) -> u64 {
    let fields = stages.iter().flat_map(|stage| stage.lines().next().unwrap().split(", "));
    fields.filter_map(|field| field.strip_prefix(counter)?.strip_prefix('=')?.parse::<u64>().ok()).sum()
}

#[test]
fn explain_analyze_shows_stages_servers_rows_and_bytes() {
    let tables = Fixture::start();
    let stages = tables.explained(2, "explain analyze select s, count(*) from raw.events where n + u >= 0 group by s", "Stage ");
    let [merge, leaf] = stages.as_slice() else { panic!("{stages:?}") };
    assert!(leaf.starts_with("shuffle: tasks=2") && leaf.contains("TabletScanExec") && merge.starts_with("gather: tasks=2"), "{stages:?}");
    assert!(tables.cluster.servers.iter().all(|server| leaf.contains(&server.address)), "{leaf}");
    let groups = tables.rows(0, "select distinct s from raw.events").len() as u64;
    assert_eq!((total(&stages, "rows_scanned"), total(&stages[..1], "rows")), (EVENTS, groups), "{stages:?}");
    assert!(total(&stages[1..], "bytes") > 0, "{leaf}");
}

#[test]
fn a_small_build_side_is_broadcast_and_filters_the_scans_of_its_stage() {
    let tables = Fixture::start();
    let has = |sql: &str, exchange: &str| {
        tables.explained(2, &format!("explain {sql}"), "Stage ").iter().any(|stage| stage.starts_with(exchange))
    };
    assert!(has(JOIN, "broadcast") && !has(JOIN, "shuffle"));
    let full = JOIN.replace("join", "full join");
    assert!(has(&full, "shuffle") && !has(&full, "broadcast"));
    // A scan waits only for a limited time for its filter.
    wait_for("a filtered scan", || {
        let stages = tables.explained(2, &format!("explain analyze {JOIN} where name = 'u12'"), "Stage ");
        (1..EVENTS / 4).contains(&total(&stages, "rows_scanned")).then_some(())
    });
}

#[test]
fn small_queries_and_plans_without_an_encoding_run_in_one_process() {
    let tables = Fixture::start();
    let plan = tables.http.sql(&format!("explain {JOIN}"));
    assert!(plan.iter().all(|row| row["plan_type"].as_str().unwrap().ends_with("_plan")), "{plan:?}");
    for sql in [
        "select u, n, lag(v) ignore nulls over (partition by u order by n) from raw.events order by u, n",
        "select u, n, count(*) filter (where v > 3) over (partition by u order by n) from raw.events order by u, n",
        "with recursive r(i) as (select 10::bigint union all select friend from r join raw.users on id = i) select max(i) from r",
    ] {
        assert_eq!(tables.explained(2, &format!("explain {sql}"), "Not distributed").len(), 1, "{sql}");
        assert_eq!(tables.rows(2, sql), tables.rows(0, sql), "{sql}");
    }
}

#[test]
fn a_cluster_without_workers_runs_a_forced_query_and_says_so() {
    let cluster = Cluster::up();
    let (http, sql) = (cluster.http(), "select count(*) from system.runs");
    assert_eq!(http.number(&hinted(3, sql)), 0);
    let plan = http.sql(&hinted(3, &format!("explain {sql}")));
    assert_eq!(plan.last().unwrap()["plan"], "no stage worker is available");
    assert!(http.try_sql(&hinted(129, sql)).unwrap_err().contains("from 1 to 128"));
}
