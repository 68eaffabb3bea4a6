//! End-to-end smoke test over REST and the CLI: from raw events to the rows of a derived table.

use crate::support::{Cluster, Finished, Http};
use serde_json::json;

const EVENTS: &str = r#"{"user_id":"ann","at":"2026-01-15T09:00:00Z","event_id":"e1","event_type":"login","device":"ios"}
{"user_id":"ann","at":"2026-01-15T09:05:00Z","event_id":"e2","event_type":"purchase","price":4.99,"item_id":"hat"}
{"user_id":"bob","at":"yesterday","event_id":"e3","event_type":"login"}
"#;
const DAILY_USERS: &str = "name: app.daily_users
description: active users and their event counts by day
strategy: replace
window: {every: day}
time_column: day
key: {partition: [user_id], cluster: [day], unique: [user_id, day]}
sql: |
  select user_id, at::date as day, count(*) as events
  from raw.events
  group by 1, 2
";

#[track_caller]
fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "no {expected} in\n{text}");
}

/// Leaves one row: the login of the first line.
fn write_read_and_delete_events(http: &Http) {
    let spec = json!({
        "name": "raw.events",
        "key": [{"user_id": "string"}, {"at": "timestamp desc"}, {"event_id": "string"}],
        "columns": {"event_type": "string"},
        "time_column": "at",
        "lateness": "0s",
    });
    assert_eq!(http.post("/v1/tables", &spec).unwrap().0, 201);
    let ingested = http.ingest("raw.events", EVENTS).unwrap().1.to_string();
    assert_contains(&ingested, "\"failed\":1");
    assert_contains(&ingested, "'yesterday'");

    assert_contains(&http.get("/v1/tables/raw.events/rows?user_id=ann&from=2026-01-15&to=2026-01-16").to_string(), "hat");
    assert_contains(&http.get("/v1/tables/raw.events/row?user_id=ann&at=2026-01-15T09:05:00Z&event_id=e2").to_string(), "hat");
    let sql = "select attrs->>'item_id' as item, cast(attrs->>'price' as double) as price from raw.events where event_type = 'purchase'";
    assert_eq!(http.sql(sql), [json!({"item": "hat", "price": 4.99})]);

    let purchase = "/v1/tables/raw.events/rows?user_id=ann&from=2026-01-15T09:05&to=2026-01-16";
    assert_contains(&http.request(reqwest::Method::DELETE, purchase, "application/json", None).unwrap().1, "\"parts\":1");
}

#[test]
fn the_tour_leads_from_events_to_rows_of_a_derived_table() {
    let (cluster, project) = (Cluster::up(), tempfile::tempdir().unwrap());
    let http = cluster.http();
    write_read_and_delete_events(&http);

    std::fs::create_dir_all(project.path().join("my/derived")).unwrap();
    std::fs::write(project.path().join("my/derived/daily_users.yaml"), DAILY_USERS).unwrap();
    let run = |arguments: &[&str]| Finished::of(cluster.stele(arguments).current_dir(project.path()));
    assert_contains(&run(&["derived", "validate", "my/"]).ok(), "app.daily_users: valid");
    assert_eq!(run(&["derived", "plan", "my/"]).code, Some(2));
    run(&["derived", "apply", "my/"]).ok();
    run(&["derived", "status", "--wait"]).ok();
    let rows = run(&["sql", "select * from app.daily_users order by events desc"]).ok();
    assert!(rows.lines().any(|line| line.contains("ann") && line.contains("2026-01-15")), "{rows}");
    run(&["sql", "select table_name, reason, windows, rows_changed, duration_ms from system.runs"]).ok();

    let reads = json!({"reads": [{"table": "app.daily_users", "keys": [{"user_id": "ann", "day": "2026-01-15"}]}]});
    assert_contains(&http.post("/v1/rows:batchGet", &reads).unwrap().1.to_string(), "\"events\":1");
}
