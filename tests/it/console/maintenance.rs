//! Flushes and compactions through REST.

use crate::support::{Cluster, Http, Role, marks, wait_for};
use serde_json::{Value, json};

const TABLE: &str = "raw.marks";

fn begin(http: &Http, request: &Value) -> Value {
    let (status, started) = http.post("/v1/admin/procedures", request).unwrap();
    assert_eq!(status, 202, "{started}");
    started["id"].clone()
}

/// A procedure, or `None` while the master does not answer.
fn procedure(http: &Http, id: &Value) -> Option<Value> {
    let (_, list) = http.try_get("/v1/admin/procedures").ok()?;
    list["procedures"].as_array()?.iter().find(|p| p["id"] == *id).cloned()
}

/// Waits until a procedure has ended, and checks that it has succeeded.
fn succeeded(http: &Http, id: &Value) -> Value {
    let ended = wait_for("the procedure to end", || procedure(http, id).filter(|p| p["step"] == "done" || p["step"] == "failed"));
    assert_eq!(ended["step"], "done", "{ended}");
    ended
}

fn tablets(http: &Http) -> Vec<Value> {
    http.get(&format!("/v1/admin/tablets?table={TABLE}"))["tablets"].as_array().unwrap().clone()
}

fn wait_for_sorted_runs(http: &Http, expected: [u64; 2]) {
    let runs = || tablets(http).iter().map(|t| t["storage"]["sorted_runs"].as_u64()).collect::<Vec<_>>();
    wait_for(&format!("{expected:?} sorted runs"), || (runs() == expected.map(Some)).then_some(()));
}

#[test]
fn a_compaction_leaves_one_sorted_run_and_the_same_rows() {
    let cluster = Cluster::up();
    let http = cluster.http();
    marks::create_table(&http, TABLE, 2);
    for round in 1..=2 {
        for k in [0, round, 50, marks::ROWS, marks::ROWS + round, marks::ROWS + 50] {
            marks::try_set(&http, TABLE, k, round).unwrap();
        }
        let flushed = succeeded(&http, &begin(&http, &json!({"procedure": "flush", "table": TABLE})));
        assert_eq!(flushed["what"], "flush table raw.marks");
    }
    wait_for_sorted_runs(&http, [2, 2]);
    let rows = || http.sql("select k, v from raw.marks order by k");
    let before = rows();
    assert_eq!(before.len(), 8);

    let tablet = tablets(&http)[0]["id"].clone();
    let compacted = succeeded(&http, &begin(&http, &json!({"procedure": "compact", "table": TABLE, "tablet": tablet})));
    assert_eq!(compacted["what"], format!("compact tablet {tablet} of raw.marks"));
    wait_for_sorted_runs(&http, [1, 2]);
    succeeded(&http, &begin(&http, &json!({"procedure": "compact", "table": TABLE})));
    wait_for_sorted_runs(&http, [1, 1]);
    assert_eq!(rows(), before);

    succeeded(&http, &begin(&http, &json!({"procedure": "compact", "table": "system.runs"})));
    let (status, problem) = http.post("/v1/admin/procedures", &json!({"procedure": "flush", "table": "raw.none"})).unwrap();
    assert!(status == 404 && problem.to_string().contains("raw.none"), "{status}: {problem}");
}

#[test]
fn a_flush_waits_for_a_dead_server_and_survives_a_restart_of_the_master() {
    let mut cluster = Cluster::three();
    let http = cluster.http();
    marks::create_table(&http, TABLE, 2);
    for k in [0, marks::ROWS] {
        marks::try_set(&http, TABLE, k, 7).unwrap();
    }
    cluster.kill(Role::TabletServer);
    let request = json!({"procedure": "flush", "table": TABLE});
    let flush = begin(&http, &request);
    assert_eq!(begin(&http, &request), flush);
    let waiting = procedure(&http, &flush).unwrap();
    assert!(waiting["step"] == "flushing" && waiting["progress"].as_str().unwrap().starts_with("0 of 2 tablets"), "{waiting}");

    let compaction = begin(&http, &json!({"procedure": "compact", "table": TABLE}));
    assert_eq!(http.delete(&format!("/v1/admin/procedures/{compaction}")), 204);
    assert_eq!(procedure(&http, &compaction).unwrap()["error"], "cancelled");

    cluster.kill(Role::Master);
    cluster.restart(Role::Master);
    cluster.restart(Role::TabletServer);
    succeeded(&http, &flush);
    wait_for_sorted_runs(&http, [1, 1]);
    assert_eq!(marks::get(&http, TABLE, marks::ROWS), Some(7));
}
