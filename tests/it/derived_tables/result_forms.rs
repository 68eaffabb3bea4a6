//! The forms of decimals, intervals and type names in results, with and without a SQL version.

use super::{DAILY, Project};
use serde_json::{Value, json};

const QUERY: &str = "select round(1.234::numeric, 2) as rounded, 19.99 as literal, interval '1 day 2 hours' as span,
    timestamp '2026-01-02 02:00:00' - timestamp '2026-01-01 00:00:00' as difference";

#[test]
fn a_result_has_the_forms_of_its_sql_version() {
    let project = Project::served();
    let http = project.cluster.http();
    let post = |path: &str, body: Value| {
        let (status, answer) = http.post(path, &body).unwrap();
        assert_eq!(status, 200, "{body}: {answer}");
        answer
    };

    let v1 = post("/v1/sql", json!({ "query": QUERY, "sql_version": 1 }));
    assert_eq!(v1["rows"], json!([["1.23", 19.99, "1 days 2 hours", "PT93600S"]]));
    let types: Vec<_> = v1["columns"].as_array().unwrap().iter().map(|column| column["type"].as_str().unwrap()).collect();
    assert_eq!(types, ["decimal128(38, 2)", "float64", "interval(monthdaynano)", "duration(ns)"]);
    assert_eq!(post("/v1/sql", json!({ "query": QUERY, "sql_version": 2 }))["rows"], json!([[1.23, 19.99, "P1DT2H", "P1DT2H"]]));
    assert_eq!(post("/v1/sql", json!({ "query": QUERY }))["rows"], json!([["1.23", 19.99, "P1DT2H", "P1DT2H"]]));
    assert_eq!(post("/v1/sql", json!({ "query": "select $1::decimal(5, 2) as a", "params": [7] }))["rows"], json!([["7.00"]]));

    assert_eq!(project.run(&["sql", "--format", "csv", QUERY]).ok(), "rounded,literal,span,difference\n1.23,19.99,P1DT2H,P1DT2H\n");
    assert!(project.run(&["sql", QUERY]).ok().contains("\n   1.23    19.99  P1DT2H"));
    assert!(project.run(&["sql", "--sql-version", "1", QUERY]).ok().contains("\n   1.23    19.99  1 days 2 hours"));

    let definition = "name: app.top\nkey: {partition: [user_id]}\nsql: select user_id, 7.5::decimal(5, 2) as a from app.daily\n";
    let files = json!({ "derived/daily.yaml": DAILY, "derived/top.yaml": definition });
    let preview = post("/v1/derived/preview", json!({ "files": files, "table": "app.top", "limit": 1 }));
    assert_eq!(preview["rows"][0][1], json!(7.5), "{preview}");
}
