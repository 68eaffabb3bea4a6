//! The routes behind the pages of derived tables, on a gateway and on a master without gateways.

use crate::support::{Cluster, Http, Role, wait_for};
use serde_json::{Value, json};

const EVENTS: &str = "name: raw.events
key: [{user_id: string}, {at: timestamp}]
columns: {cents: int64}
time_column: at
";
const DAILY: &str = "name: app.daily
owner: ann
tags: [finance]
window: {every: day}
time_column: day
key: {partition: [user_id], cluster: [day], unique: [user_id, day]}
columns: {cents: {description: Revenue, tests: [not_null]}}
sql: |
  select user_id, at::date as day, sum(cents) as cents from raw.events group by 1, 2
";
const TOTALS: &str = "name: app.totals
key: {partition: [user_id], unique: [user_id]}
sql: select user_id, sum(cents) as cents from app.daily group by 1
";

/// Applies the project, loads three days, and returns a published run of `app.daily`.
fn deploy(http: &Http) -> u64 {
    let files = json!({ "sources/events.yaml": EVENTS, "derived/daily.yaml": DAILY, "derived/totals.yaml": TOTALS });
    let (status, body) = http.post("/v1/derived/apply", &json!({ "files": files })).unwrap();
    assert_eq!(status, 200, "{body}");
    let line = |day: u32| json!({ "user_id": "u", "at": format!("2026-01-0{day}T12:00:00Z"), "cents": day }).to_string() + "\n";
    assert_eq!(http.ingest("raw.events", &(1..=3).map(line).collect::<String>()).unwrap().1["rows"], 3);
    wait_for("a published run", || {
        let runs = http.get("/v1/derived/app.daily/runs");
        runs["runs"].as_array()?.iter().find(|run| run["status"] == "published")?["run"].as_u64()
    })
}

fn field(list: &Value, name: &str) -> Value {
    list.as_array().unwrap().iter().map(|item| item[name].clone()).collect()
}

fn assert_graph_and_details(http: &Http) {
    let graph = http.get("/v1/dag");
    assert_eq!(field(&graph["nodes"], "table"), json!(["app.daily", "app.totals", "raw.events"]));
    assert_eq!(field(&graph["nodes"], "x"), json!([1, 2, 0]));
    assert_eq!(field(&graph["nodes"], "inputs"), json!([[2], [0], []]));
    assert_eq!(http.get("/v1/dag/status")["version"], graph["version"]);
    assert_eq!(field(&http.get("/v1/dag?select=%2Btag:finance")["nodes"], "table"), json!(["app.daily", "raw.events"]));
    assert_eq!(field(&http.get("/v1/dag?around=app.totals&depth=1")["nodes"], "table"), json!(["app.daily", "app.totals"]));
    for (path, expected, word) in [
        ("/v1/dag?select=app.dayly", 400, "did you mean 'app.daily'"),
        ("/v1/dag?depth=1", 400, "around"),
        ("/v1/dag?environment=nowhere", 404, "nowhere"),
        ("/v1/derived/app.dayly/details", 404, "app.dayly"),
        ("/v1/derived/app.daily/details?before=soon", 400, "soon"),
    ] {
        let (status, problem) = http.try_get(path).unwrap();
        assert!(status == expected && problem.to_string().contains(word), "{path}: {status} {problem}");
    }

    let details = http.get("/v1/derived/app.daily/details");
    assert_eq!(field(&details["columns"], "name"), json!(["user_id", "day", "cents"]));
    assert_eq!(details["columns"][2]["description"], "Revenue");
    assert_eq!(details["columns"][2]["from"], json!([{ "table": "raw.events", "column": "cents", "derived": false }]));
    assert_eq!(details["readers"], json!(["app.totals"]));
    assert_eq!(details["tests"][0]["result"], "passed");
    assert_eq!(details["timeline"]["windows"].as_array().unwrap().len(), 180);
    let earliest = http.get("/v1/derived/app.daily/details?before=2026-01-03T00:00:00Z");
    assert_eq!(field(&earliest["timeline"]["windows"], "start"), json!(["2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"]));
    let lineage = http.get("/v1/derived/raw.events/lineage?column=cents&down=true");
    assert_eq!(field(&lineage["edges"], "to"), json!(["app.totals.cents", "app.daily.cents"]));
}

#[test]
fn a_gateway_serves_the_graph_and_reads_a_run_with_or_without_sql() {
    let cluster = Cluster::up();
    let http = cluster.http();
    assert_eq!(http.get("/v1/dag")["nodes"], json!([]));
    let run = deploy(&http);
    assert_graph_and_details(&http);
    assert_eq!(http.get("/v1/dag/status")["age_ms"], 0);
    let (by_sql, by_key) = (http.get(&format!("/v1/runs/{run}")), http.get(&format!("/v1/runs/{run}?table=app.daily")));
    assert_eq!((&by_key["run"], &by_key["stages"]), (&by_sql["run"], &by_sql["stages"]));
    assert_eq!(http.try_get(&format!("/v1/runs/{run}?table=app.totals")).unwrap().0, 404);
}

#[test]
fn a_master_serves_derived_tables_without_gateways_and_tablet_servers() {
    let mut cluster = Cluster::three();
    let run = deploy(&cluster.http());
    let master = Http::new(&format!("http://{}", cluster.address(Role::Master)));
    wait_for("the status on the master", || master.try_get("/v1/derived/app.totals/details").ok()?.1["status"]["version"].as_u64());
    wait_for("the record of the apply", || master.get("/v1/derived/app.daily")["applied_by"].is_object().then_some(()));
    cluster.kill(Role::Gateway);

    assert_graph_and_details(&master);
    assert!(master.get("/v1/dag/status")["age_ms"].is_u64());
    for query in ["", "?table=app.daily"] {
        assert_eq!(master.get(&format!("/v1/runs/{run}{query}"))["run"]["status"], "published");
    }
    let (status, problem) = master.try_get("/v1/derived").unwrap();
    assert!(status == 503 && problem.to_string().contains("/v1/dag/status"), "{problem}");

    cluster.kill(Role::TabletServer);
    assert_eq!(master.post("/v1/derived/app.totals/pause", &json!({})).unwrap().0, 204);
    wait_for("the pause", || (master.get("/v1/dag/status")["tables"][1]["state"] == "paused").then_some(()));
    assert_eq!(master.get("/v1/derived/app.totals/details")["state"], "paused");
    assert_eq!(master.get("/v1/derived/app.totals")["paused"], true);
}
