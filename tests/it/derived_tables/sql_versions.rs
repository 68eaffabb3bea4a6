//! SQL versions: a deployed table keeps its semantics until its author moves it, and a query can ask for version 1.

use super::{DAILY, Project};
use serde_json::json;

/// Version 1 wraps the sum around, and gives a float. Version 2 fails on the overflow, and gives a decimal.
const LEGACY: &str = "name: app.legacy
key: {partition: [user_id]}
sql: select user_id, events + 9223372036854775807 as wrapped, events * 0.5 as half from app.daily
";

#[test]
fn a_table_keeps_version_1_until_it_is_moved() {
    let project = Project::served();
    let http = project.cluster.http();
    project.write("derived/legacy.yaml", LEGACY);
    project.write("stele.yaml", "sql_version: 1\n");
    project.derived(&["apply", "--select", "app.legacy"]).ok();
    project.write("stele.yaml", "");
    project.fresh();
    let wrapped = || http.number("select count(*) from app.legacy where wrapped < 0");
    assert_eq!(wrapped(), 30);

    for verb in ["plan", "validate", "apply"] {
        let out = project.derived(&[verb]).ok();
        assert!(out.contains("column 'half' from float64 to decimal") && out.contains("`sql_version: 2`"), "{verb}: {out}");
    }

    // A preview computes a changed input of the other version along.
    let files = json!({
        "derived/daily.yaml": DAILY.replace("count(*)", "count(cents)"),
        "derived/legacy.yaml": LEGACY,
        "derived/top.yaml": "name: app.top\nkey: {partition: [user_id]}\nsql: select user_id from app.legacy where wrapped < 0\n",
    });
    let (status, preview) = http.post("/v1/derived/preview", &json!({ "files": files, "table": "app.top", "limit": 100 })).unwrap();
    assert_eq!((status, preview["rows"].as_array().map(Vec::len)), (200, Some(30)), "{preview}");

    project.write("derived/legacy.yaml", &LEGACY.replace("9223372036854775807", "1"));
    let plan = project.derived(&["plan"]);
    assert!(plan.code == Some(2) && plan.out.contains("moves to SQL version 2"), "{}", plan.out);
    project.derived(&["apply", "--yes"]).ok();
    project.fresh();
    assert_eq!(wrapped(), 0);

    project.derived(&["rollback"]).ok();
    project.fresh();
    project.write("derived/legacy.yaml", LEGACY);
    project.derived(&["plan"]).ok();
    assert_eq!(wrapped(), 30);

    let overflow = "select max(cents) + 9223372036854775807 from raw.events";
    project.run(&["sql", "--sql-version", "1", overflow]).ok();
    for (body, status) in [(json!({ "query": overflow }), 400), (json!({ "query": "select 1", "sql_version": 3 }), 400)] {
        assert_eq!(http.post("/v1/sql", &body).unwrap().0, status, "{body}");
    }
}
