//! Tables without a key, views, and the `scd2` strategy, through the command line and the REST API.

use super::Project;
use serde_json::json;

const HISTORY: &str = "name: app.history
strategy: {scd2: {key: [user_id], check: all}}
sql: select user_id, events from app.totals
";

#[test]
fn a_table_without_a_key_keeps_duplicates() {
    let project = Project::served();
    project.write("derived/plain.yaml", "name: app.plain\nsql: select user_id from raw.events\n");
    project.derived(&["apply", "--yes"]).ok();
    project.fresh();
    assert_eq!(project.cluster.http().number("select count(*) from app.plain where user_id = 'u1'"), 30);
}

#[test]
fn a_view_is_read_by_sql_and_not_by_the_row_api() {
    let project = Project::served();
    let http = project.cluster.http();
    let view = |limit: u32| format!("name: app.cheap\nkind: view\nsql: select * from raw.events where cents < {limit}\n");
    project.write("derived/count.yaml", "name: app.counted\nsql: select count(*) as n from app.cheap\n");
    let counts = || (http.number("select count(*) from app.cheap"), http.number("select n from app.counted"));
    for limit in [10, 20] {
        project.write("derived/cheap.yaml", &view(limit));
        project.derived(&["apply", "--yes"]).ok();
        project.fresh();
        assert_eq!(counts(), (u64::from(limit), u64::from(limit)));
    }
    project.derived(&["rollback"]).ok();
    project.fresh();
    assert_eq!(counts(), (10, 10));
    let (status, answer) = http.try_get("/v1/tables/app.cheap/rows").unwrap();
    assert!(status == 400 && answer.to_string().contains("is a view"), "{answer}");
}

#[test]
fn an_scd2_table_keeps_its_history() {
    let project = Project::served();
    let http = project.cluster.http();
    project.write("derived/history.yaml", HISTORY);
    project.derived(&["apply", "--yes"]).ok();
    project.fresh();
    http.ingest("raw.events", &json!({ "user_id": "u1", "at": "2026-01-02T23:00:00Z", "cents": 1 }).to_string()).unwrap();
    project.fresh();
    assert_eq!((http.number("select count(*) from app.history"), http.number("select count(valid_to) from app.history")), (11, 1));

    project.write("derived/history.yaml", &HISTORY.replace("events from", "events, 1 as one from"));
    assert_eq!(project.derived(&["apply", "--yes"]).code, Some(1));
    assert_eq!(http.number("select count(*) from app.history"), 11);
}
