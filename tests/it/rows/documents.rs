//! JSON values and request bodies on the row routes.

use super::server::Server;
use reqwest::Method;
use serde_json::{Value, json};

#[test]
fn a_pretty_printed_value_stays_on_one_line_of_ndjson() {
    let server = Server::start();
    server.create(&json!({ "name": "raw.t", "key": [{ "k": "string" }], "columns": { "doc": "json" } }));
    let row = json!({ "k": "a", "doc": [{ "k": "b\nc" }], "other": { "x": [1] } });
    let body = serde_json::to_string_pretty(&json!({ "rows": [{ "set": row }] })).unwrap().replace('\n', "\r\n");
    assert_eq!(server.post_text("/v1/tables/raw.t/rows", body).0, 200);
    let (_, lines) = server.http.request(Method::GET, "/v1/tables/raw.t/rows", "application/x-ndjson", None).unwrap();
    assert_eq!(lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect::<Vec<Value>>(), std::slice::from_ref(&row));
    assert_eq!(server.http.sql("select doc, attrs from raw.t"), [json!({ "doc": row["doc"], "attrs": { "other": row["other"] } })]);
}

#[test]
fn a_delete_with_a_body_is_refused() {
    let server = Server::start();
    server.create(&json!({ "name": "raw.t", "key": [{ "k": "string" }, { "n": "string" }] }));
    server.set("raw.t", &[json!({ "k": "a", "n": "x" }), json!({ "k": "a", "n": "y" })]);
    let delete = |body: &str| {
        let body = Some(("application/json", body.as_bytes().to_vec()));
        server.http.request(Method::DELETE, "/v1/tables/raw.t/rows?k=a", "application/json", body).unwrap().0
    };
    assert_eq!((delete(r#"{"n": "x"}"#), server.rows("raw.t", "").len()), (400, 2));
    assert_eq!((delete("{}"), server.rows("raw.t", "").len()), (200, 0));
}
