//! A query that never finishes or exhausts memory affects nothing but itself.

use super::{assert_refused, load, project};
use crate::support::{Cluster, Role, children_running, cpu, signal, wait_for};
use serde_json::json;
use std::io::Write;
use std::net::TcpStream;

/// 10^12 comparisons in an operator that never yields.
const ENDLESS: &str = "select count(*) from raw.t a, raw.t b, raw.t c, raw.t d where a.k + b.k + c.k + d.k = 7";
const SMALL_MEMORY: [&str; 2] = ["--query-memory-bytes", "400000000"];

fn query_workers(gateway: u32) -> Vec<u32> {
    children_running(gateway, "query-worker")
}

/// Sends a query without reading its response.
fn begin(cluster: &mut Cluster, sql: &str) -> TcpStream {
    let (mut connection, body) = (TcpStream::connect(cluster.address(Role::Gateway)).unwrap(), json!({ "sql": sql }).to_string());
    write!(connection, "POST /v1/sql HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
    connection
}

fn has_exited(pid: u32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat")).map_or(true, |stat| stat.contains(") Z "))
}

#[test]
fn a_deadline_or_a_disconnect_stops_a_query_while_others_are_served() {
    cpu::heavy();
    let mut cluster = Cluster::up();
    let (http, gateway) = (load(&cluster), cluster.pid(Role::Gateway));
    let [worker] = query_workers(gateway)[..] else { panic!("the readiness query leaves one idle worker") };
    let (status, ..) = http.post_within("/v1/sql", ("application/json", &json!({"sql": ENDLESS}).to_string()), 1).unwrap();
    assert_eq!(status, 504);
    wait_for("the worker to be killed at the deadline", || has_exited(worker).then_some(()));

    let clients = [begin(&mut cluster, ENDLESS), begin(&mut cluster, ENDLESS)];
    let busy = wait_for("two busy workers", || Some(query_workers(gateway)).filter(|workers| workers.len() == 2));
    assert_eq!(http.number("select count(*) from raw.t"), 1000);
    assert_eq!(http.get("/v1/tables/raw.t/row?k=1")["v"], "x1");
    drop(clients);
    wait_for("the workers to be killed at the disconnect", || busy.iter().all(|pid| has_exited(*pid)).then_some(()));
}

#[test]
fn a_deadline_also_stops_a_query_whose_response_has_begun() {
    let cluster = Cluster::up();
    let sql = format!("select 1 union all {ENDLESS}");
    let result = load(&cluster).post_within("/v1/sql", ("application/json", &json!({ "sql": sql }).to_string()), 2);
    // Either the body is cut off, or a busy machine had not produced the first row yet.
    assert!(result.as_ref().map_or_else(|e| !e.contains("TimedOut"), |(status, ..)| *status == 504), "{result:?}");
}

#[test]
fn workers_are_replaced_when_killed_and_exit_with_their_gateway() {
    let mut cluster = Cluster::up();
    let (http, gateway) = (load(&cluster), cluster.pid(Role::Gateway));
    let idle = query_workers(gateway)[0];
    signal(idle, "KILL");
    wait_for("the idle worker to be reaped", || (!std::path::Path::new(&format!("/proc/{idle}")).exists()).then_some(()));
    assert_eq!(http.number("select count(*) from raw.t"), 1000);
    let (busy, _client) = (query_workers(gateway)[0], begin(&mut cluster, ENDLESS));
    cluster.kill(Role::Gateway);
    wait_for("the worker to exit", || has_exited(busy).then_some(()));
}

#[test]
fn a_run_worker_unmaps_freed_memory() {
    let mut cluster = Cluster::up();
    assert_eq!(load(&cluster).post("/v1/derived/apply", &project("select k as n from raw.t")).unwrap().0, 200);
    let variables = wait_for("a run worker", || {
        let worker = *cluster.workers(Role::Gateway).first()?;
        std::fs::read(format!("/proc/{worker}/environ")).ok().filter(|variables| !variables.is_empty())
    });
    assert!(String::from_utf8_lossy(&variables).contains("retain:false"), "freed memory counts towards the limit");
}

#[test]
fn memory_outside_operators_is_limited_in_queries_and_in_compilation() {
    let cluster = Cluster::up_with(&SMALL_MEMORY);
    let http = load(&cluster);
    for sql in ["select length(repeat('x', 1000000000))", "select max(length(repeat(v, 250000))) from raw.t"] {
        assert_refused(&http, "/v1/sql", &json!({ "sql": sql }), 429, "query_memory_bytes");
    }
    let doubling = "{% set s = namespace(x='x' * 9000000) %}{% for i in range(40) %}{% set s.x = s.x ~ s.x %}{% endfor %}select 1 as n";
    assert_refused(&http, "/v1/derived/validate", &project(doubling), 429, "query_memory_bytes");
    assert_eq!(http.post("/v1/derived/apply", &project("select k as n from raw.t")).unwrap().0, 200);
    assert_eq!(http.number("select count(*) from raw.t"), 1000);
}

/// The scheduler evaluates a definition's filter on late rows, to see whether a computed window is due again.
#[test]
fn a_filter_that_exhausts_memory_on_late_rows_fails_only_its_own_table() {
    let cluster = Cluster::up();
    let http = cluster.http();
    let source = "name: raw.e\nkey: [at: timestamp]\ncolumns: {n: int64}\ntime_column: at\nlateness: 0s\n";
    let definition = |name: &str, filter: &str| {
        format!(
            "name: app.{name}\nretries: 0\nwindow: {{every: month}}\ntime_column: at\nkey: {{partition: [at]}}\nsql: select at, n from raw.e where {filter}\n"
        )
    };
    let (greedy, modest) = (definition("greedy", "cardinality(range(0, n)) > 0"), definition("modest", "n > 0"));
    let files = json!({"files": {"sources/e.yaml": source, "derived/greedy.yaml": greedy, "derived/modest.yaml": modest}});
    assert_eq!(http.post("/v1/derived/apply", &files).unwrap().0, 200);
    for (rows, (day, n)) in [(1, (15, 1_u64)), (2, (16, 100_000_000_000))] {
        assert_eq!(http.ingest("raw.e", &json!({"at": format!("2026-01-{day}T00:00:00Z"), "n": n}).to_string()).unwrap().0, 200);
        wait_for("the modest table", || (http.number("select count(*) from app.modest") == rows).then_some(()));
        http.get("/v1/derived?wait=30s");
    }
    assert_eq!(http.get("/v1/derived/app.greedy")["status"]["state"], "failed");
}
