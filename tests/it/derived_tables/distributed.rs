//! Runs on the stage workers of several tablet servers: their stages, a lost worker, and a run that fits no single process.

use super::EVENTS;
use crate::support::{DEADLINE, Finished, Many, is_long, signal, skipped, stage_workers, stele, wait_for};
use serde_json::json;
use std::time::{Duration, Instant};

/// One row per event, with its user's country.
const JOINED: &str = "name: app.joined
key: {partition: [user_id], cluster: [at], unique: [user_id, at]}
sql: select e.user_id, e.at, e.cents, u.country from raw.events e join raw.users u on u.user_id = e.user_id
";
/// The same rows from a join of two large sides.
const SELF_JOINED: &str = "name: app.joined
key: {partition: [user_id], cluster: [at], unique: [user_id, at]}
sql: |
  select e.user_id, e.at, e.cents, greatest(e.note, other.note) as note, u.country
  from raw.events e
  join raw.events other on other.user_id = e.user_id and other.at = e.at
  join raw.users u on u.user_id = e.user_id
";
const USERS: &str = "name: raw.users\nkey: [{user_id: string}]\ncolumns: {country: string}\n";
const USER_COUNT: u64 = 1_000;

/// A cluster whose stage workers are all listed, with the raw tables.
fn cluster(servers: usize, events: &str, variables: &[(&str, &str)]) -> (Many, tempfile::TempDir) {
    let (cluster, project) = (Many::with_variables(servers, variables), tempfile::tempdir().unwrap());
    stage_workers::wait_until_listed(&cluster.http(), servers);
    write(&project, &[("sources/events.yaml", events), ("sources/users.yaml", USERS)]);
    let create = ["table", "create", "sources/events.yaml", "sources/users.yaml", "--url", &cluster.url()];
    Finished::of(stele().current_dir(project.path()).args(create)).ok();
    let user = |n: u64| json!({ "user_id": format!("u{n}"), "country": format!("c{}", n % 7) }).to_string() + "\n";
    ingest(&cluster, "raw.users", &(0..USER_COUNT).map(user).collect::<String>());
    (cluster, project)
}

fn write(project: &tempfile::TempDir, files: &[(&str, &str)]) {
    for (name, text) in files {
        let path = project.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
}

fn apply(cluster: &Many, project: &tempfile::TempDir, files: &[(&str, &str)]) {
    write(project, files);
    Finished::of(stele().current_dir(project.path()).args(["derived", "apply", "--yes", "--url", &cluster.url()])).ok();
}

/// Sends the lines until all are stored. A busy server may reject some.
fn ingest(cluster: &Many, table: &str, lines: &str) {
    let (http, count) = (cluster.http(), lines.lines().count());
    wait_for("stored rows", || http.ingest(table, lines).ok().filter(|(status, answer)| *status == 200 && answer["rows"] == count));
}

/// An event with a key of its own. `note` is appended to its JSON fields.
fn event(n: u64, cents: u64, note: &str) -> String {
    let micros = n / USER_COUNT;
    format!("{{\"user_id\":\"u{}\",\"at\":\"2026-01-01T00:00:00.{micros:06}Z\",\"cents\":{cents}{note}}}\n", n % USER_COUNT)
}

/// Waits for a published run, and returns the number of servers of the widest stage of the first one.
fn servers_of_first_build(cluster: &Many, deadline: Duration) -> usize {
    let (http, began) = (cluster.http(), Instant::now());
    loop {
        let runs = http.sql("select run, status, error from system.runs where table_name = 'app.joined' order by run");
        if let Some(run) = runs.iter().find(|run| run["status"] == "published") {
            let widest = format!(
                "select servers::text as servers, tasks, rows, bytes_sent from system.run_stages \
                 where run = {} and stage like 'query stage%' order by tasks desc, bytes_sent desc limit 1",
                run["run"]
            );
            let stage = wait_for("the stages of the run", || http.sql(&widest).pop());
            assert!(stage["rows"].as_u64() > Some(0) && stage["bytes_sent"].as_u64() > Some(0), "{stage}");
            return serde_json::from_str::<Vec<String>>(stage["servers"].as_str().unwrap()).unwrap().len();
        }
        assert!(began.elapsed() < deadline && runs.len() < 3, "the table is not built: {runs:?}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn a_run_spreads_over_the_workers_and_is_published_whole_after_one_is_lost() {
    const ROWS: u64 = 500;
    let (cluster, project) = cluster(2, EVENTS, &[("STELE_TEST_TASKS", "2")]);
    let events = |cents: u64| (0..ROWS).map(|n| event(n, cents, "")).collect::<String>();
    ingest(&cluster, "raw.events", &events(1));
    apply(&cluster, &project, &[("derived/joined.yaml", JOINED)]);
    assert_eq!(servers_of_first_build(&cluster, DEADLINE), 2);
    let http = cluster.http();
    let cents = || {
        let cents = http.number("/*+ tasks(0) */ select sum(cents)::bigint as cents from app.joined");
        assert!([ROWS, 2 * ROWS].contains(&cents), "a part of a run is visible: {cents}");
        cents
    };
    assert_eq!(cents(), ROWS);

    // No run with a task on the stopped worker can finish.
    let server = cluster.servers[1].pid();
    signal(stage_workers::started(server), "STOP");
    ingest(&cluster, "raw.events", &events(2));
    let is_running = || !http.get("/v1/derived/app.joined")["status"]["running"].is_null();
    wait_for("a run of the new rows", || (is_running() || cents() != ROWS).then_some(()));
    stage_workers::kill(server);
    wait_for("the new rows", || (cents() == 2 * ROWS).then_some(()));
    assert_eq!(http.number("/*+ tasks(0) */ select count(*) as n from app.joined"), ROWS);
    Finished::of(stele().args(["derived", "verify", "app.joined", "--url", &cluster.url()])).ok();
}

#[test]
fn a_definition_forces_or_forbids_distribution_and_each_run_says_where_it_executed() {
    let (cluster, project) = cluster(2, EVENTS, &[]);
    ingest(&cluster, "raw.events", &(0..100).map(|n| event(n, 1, "")).collect::<String>());
    let files = ["always", "auto", "never"].map(|mode| {
        (format!("derived/{mode}.yaml"), format!("distribute: {mode}\n{}", JOINED.replace("app.joined", &format!("app.{mode}_joined"))))
    });
    apply(&cluster, &project, &files.each_ref().map(|(file, text)| (file.as_str(), text.as_str())));
    let sql = "select min(execution) as execution from system.runs where status = 'published' group by table_name order by table_name";
    let runs = wait_for("three runs", || Some(cluster.http().sql(sql)).filter(|runs| runs.len() == 3));
    let found: Vec<_> = runs.iter().map(|run| run["execution"].as_str().unwrap()).collect();
    assert_eq!([found[0], found[2]], ["distributed: 2 tasks", "one process: its definition has `distribute: never`"]);
    assert!(found[1].starts_with("one process: it"), "{found:?}");
}

#[test]
fn a_large_run_after_a_small_one_is_distributed_and_shares_one_tablet_among_its_tasks() {
    const ROWS: u64 = 1_100_000;
    if !is_long() {
        return skipped("a_large_run_after_a_small_one_is_distributed_and_shares_one_tablet_among_its_tasks", "it needs STELE_TEST_LONG=1");
    }
    let (cluster, project) = cluster(2, EVENTS, &[]);
    let http = cluster.http();
    let load = |rows: std::ops::Range<u64>| ingest(&cluster, "raw.events", &rows.map(|n| event(n, 1, "")).collect::<String>());
    load(0..100);
    apply(&cluster, &project, &[("derived/joined.yaml", &format!("refresh: full\n{JOINED}"))]);
    let derived = |verb: &[&str]| Finished::of(stele().arg("derived").args(verb).env("STELE_URL", cluster.url())).ok();
    derived(&["status", "--wait"]);
    derived(&["pause", "app.joined"]);
    (0..ROWS).step_by(10_000).for_each(|first| load(first..first + 10_000));
    derived(&["resume", "app.joined"]);
    let (began, sql) = (Instant::now(), format!("select execution from system.runs where rows_out = {ROWS}"));
    while http.sql(&sql).is_empty() {
        assert!(began.elapsed() < Duration::from_secs(3_600), "the table is not rebuilt");
        std::thread::sleep(Duration::from_secs(1));
    }
    assert_eq!(http.sql(&sql), [json!({"execution": "distributed: 2 tasks"})]);
    let stages = http.sql("/*+ tasks(2) */ explain select user_id, max(cents) from raw.events where cents + 1 > 0 group by 1");
    assert!(stages.last().unwrap()["plan"].as_str().unwrap().starts_with("shuffle: tasks=2"), "{stages:?}");
}

#[test]
fn a_join_of_four_times_the_memory_of_a_worker_builds_on_four_servers() {
    const WORKER_BYTES: u64 = 384 << 20;
    const NOTE_BYTES: u64 = 512;
    const ROWS: u64 = 4 * WORKER_BYTES / NOTE_BYTES;
    const BATCH_ROWS: u64 = 4_096;
    if !is_long() {
        return skipped("a_join_of_four_times_the_memory_of_a_worker_builds_on_four_servers", "it needs STELE_TEST_LONG=1");
    }
    let events = EVENTS.replace("{cents: int64}", "{cents: int64, note: string}");
    let (cluster, project) = cluster(4, &events, &[("STELE_STAGE_MEMORY_BYTES", &WORKER_BYTES.to_string())]);
    let line = |n: u64| event(n, n % 100, &format!(",\"note\":\"{}\"", format!("{n:016x}").repeat(NOTE_BYTES as usize / 16)));
    for first in (0..ROWS).step_by(BATCH_ROWS as usize) {
        ingest(&cluster, "raw.events", &(first..ROWS.min(first + BATCH_ROWS)).map(line).collect::<String>());
    }
    let workers = || cluster.servers.iter().map(|server| stage_workers::started(server.pid())).collect::<Vec<_>>();
    let before = workers();
    // The process of the run has the same limit.
    apply(&cluster, &project, &[("derived/joined.yaml", &format!("memory: {}MiB\n{SELF_JOINED}", WORKER_BYTES >> 20))]);
    assert_eq!(servers_of_first_build(&cluster, Duration::from_secs(3_600)), 4);
    assert_eq!(workers(), before, "a worker ran out of memory and was restarted");

    let http = cluster.http();
    assert_eq!(http.number("select rows_changed from system.runs where table_name = 'app.joined' and status = 'published'"), ROWS);
    assert_eq!(http.number("select count(country) as n from app.joined"), ROWS);
    assert_eq!(http.number("select sum(cents)::bigint as n from app.joined"), (0..ROWS).map(|n| n % 100).sum::<u64>());
    let bytes_of_user = http.number("select sum(length(note))::bigint as n from app.joined where user_id = 'u7'");
    assert_eq!(bytes_of_user, ROWS.div_ceil(USER_COUNT) * NOTE_BYTES);
}

#[test]
fn a_join_whose_hash_table_overflows_runs_again_with_sort_merge_joins() {
    const ROWS_PER_USER: u64 = 2_000;
    if !is_long() {
        return skipped("a_join_whose_hash_table_overflows_runs_again_with_sort_merge_joins", "it needs STELE_TEST_LONG=1");
    }
    let (cluster, project) = cluster(2, EVENTS, &[("STELE_TEST_TASKS", "2"), ("STELE_STAGE_MEMORY_BYTES", &(384 << 20).to_string())]);
    // The planner has no estimate for `unnest`.
    let definition = format!(
        "name: app.joined
key: {{partition: [user_id], unique: [user_id]}}
sql: |
  with numbered as (select user_id, unnest(range({ROWS_PER_USER})) as n from raw.users),
       wide as (select user_id, lpad(user_id || '/' || n, 256, 'x') as id from numbered)
  select a.user_id, count(*) as pairs from wide a join wide b on a.id = b.id group by a.user_id
"
    );
    apply(&cluster, &project, &[("derived/joined.yaml", &definition)]);
    assert_eq!(servers_of_first_build(&cluster, Duration::from_secs(1_200)), 2);
    assert_eq!(cluster.http().number("select sum(pairs)::bigint as n from app.joined"), USER_COUNT * ROWS_PER_USER);
    let runs = cluster.http().sql("select execution from system.runs where table_name = 'app.joined'");
    assert_eq!(runs, [json!({"execution": "distributed: 2 tasks, with a smaller memory footprint after a failed attempt"})]);
}
