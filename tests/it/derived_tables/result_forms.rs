//! The forms of decimals, intervals and type names in results.

use super::{DAILY, Project};
use serde_json::{Value, json};

const QUERY: &str = "select round(1.234::numeric, 2) as rounded, 19.99 as literal, interval '1 day 2 hours' as span,
    timestamp '2026-01-02 02:00:00' - timestamp '2026-01-01 00:00:00' as difference";

#[test]
fn a_query_and_a_view_have_the_same_forms() {
    let project = Project::served();
    let http = project.cluster.http();
    let post = |path: &str, body: Value| {
        let (status, answer) = http.post(path, &body).unwrap();
        assert_eq!(status, 200, "{body}: {answer}");
        answer
    };

    post("/v1/sql", json!({ "query": format!("create view forms as {QUERY}"), "write": true }));
    for body in [json!({ "query": QUERY }), json!({ "query": QUERY, "sql_version": 2 }), json!({ "query": "select * from forms" })] {
        assert_eq!(post("/v1/sql", body)["rows"], json!([[1.23, 19.99, "P1DT2H", "P1DT2H"]]));
    }
    let (status, problem) = http.post("/v1/sql", &json!({ "query": QUERY, "sql_version": 1 })).unwrap();
    assert!(status == 400 && problem.to_string().contains("remove the setting"), "{problem}");

    assert_eq!(project.run(&["sql", "--format", "csv", QUERY]).ok(), "rounded,literal,span,difference\n1.23,19.99,P1DT2H,P1DT2H\n");
    assert!(project.run(&["sql", "--sql-version", "2", QUERY]).ok().contains("\n   1.23    19.99  P1DT2H"));
    assert_eq!(project.run(&["sql", "--sql-version", "1", QUERY]).code, Some(1));

    let definition = "name: app.top\nkey: {partition: [user_id]}\nsql: select user_id, 7.5::decimal(5, 2) as a from app.daily\n";
    let files = json!({ "derived/daily.yaml": DAILY, "derived/top.yaml": definition });
    let preview = post("/v1/derived/preview", json!({ "files": files, "table": "app.top", "limit": 1 }));
    assert_eq!(preview["rows"][0][1], json!(7.5), "{preview}");
}
