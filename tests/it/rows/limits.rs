//! Limits of the row routes, and wide tables within them.

use super::server::Server;
use reqwest::Method;
use serde_json::{Map, Value, json};

#[test]
fn counts_and_nesting_are_bounded() {
    let server = Server::start();
    server.create(&json!({ "name": "raw.t", "key": [{ "k": "int64" }], "columns": { "doc": "json", "text": "string" } }));
    server.set("raw.t", &[json!({ "k": 1 })]);
    for (limit, accept) in
        [u64::MAX, u64::MAX - 1, 1 << 40].into_iter().flat_map(|n| [(n, "application/json"), (n, "application/x-ndjson")])
    {
        let (status, body) = server.http.request(Method::GET, &format!("/v1/tables/raw.t/rows?limit={limit}"), accept, None).unwrap();
        assert!(status == 200 && body.contains(r#"{"k":1}"#), "{limit}: {body}");
    }
    let repeated = |item: &str, count: usize| vec![item; count].join(",");
    let deep = format!("{}{}", "[".repeat(101), "]".repeat(101));
    for (path, body, reason) in [
        ("tables/raw.t/rows", format!(r#"{{"rows":[{}]}}"#, repeated("{}", 100_001)), "at most 100000"),
        ("tables/raw.t/rows", format!(r#"{{"rows":[{{"set":{{"k":1,"doc":{deep}}}}}]}}"#), "100 levels"),
        ("tables/raw.t/ingest", format!(r#"{{"k":1,"other":{deep}}}"#), "100 levels"),
        ("tables/raw.t/ingest", format!("{{{}}}", repeated(r#""a":0"#, 200_001)), "too many fields"),
        ("rows:batchGet", format!(r#"{{"reads":[{{"table":"raw.t","keys":[{}]}}]}}"#, repeated("{}", 10_001)), "at most 10000"),
        ("rows:batchGet", format!(r#"{{"reads":[{}]}}"#, repeated(r#"{"table":"raw.t","keys":[]}"#, 10_001)), "at most 10000"),
    ] {
        let (status, answer) = server.post_text(&format!("/v1/{path}"), body);
        assert!(status != 200 && answer.contains(reason), "{path}: {status} {answer}");
    }
    assert_eq!(server.rows("raw.t", ""), [json!({ "k": 1 })]);
}

#[test]
fn rows_of_ten_thousand_columns_are_written_read_and_modified() {
    let server = Server::start();
    let each = |value: &dyn Fn(usize) -> Value| (0..10_000).map(|i| (format!("c{i}"), value(i))).collect::<Map<_, _>>();
    server.create(&json!({ "name": "raw.wide", "key": [{ "k": "int64" }], "columns": each(&|_| json!("int64")) }));
    let (key, values) = (json!({ "k": 1 }), each(&|i| json!(i)));
    server.post("/v1/tables/raw.wide/rows", &json!({ "rows": [{ "key": key, "set": values }] }));
    let check = json!({ "key": key, "if": values, "then": { "set": { "c0": 5 } } });
    assert_eq!(server.post("/v1/tables/raw.wide/row/check", &check)["matched"], true);
    let row = server.post("/v1/tables/raw.wide/row/modify", &json!({ "key": key, "increment": each(&|_| json!(1)) }))["row"].clone();
    assert_eq!((&row["c0"], &row["c9999"]), (&json!(6), &json!(10_000)));
    assert_eq!(server.http.get("/v1/tables/raw.wide/row?k=1"), row);

    let odd: Vec<_> = (1..10_000).step_by(2).map(|i| format!("c{i}")).collect();
    let expected: Value = odd.iter().map(String::as_str).chain(["k"]).map(|name| (name, row[name].clone())).collect();
    assert_eq!(server.batch_get(&json!({ "table": "raw.wide", "keys": [key], "columns": odd }))[0], expected);
    assert_eq!(server.rows("raw.wide", &format!("columns={}", odd.join(","))), [expected]);
}
