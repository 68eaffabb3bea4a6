//! Request bodies that stall, pause, expand or repeat a key.

use super::raw::{call, cluster, open};
use crate::support::wait_for;
use serde_json::json;
use std::io::{Read, Write};

#[test]
fn stalled_uploads_do_not_block_other_requests() {
    let cluster = cluster();
    let routes = ["/v1/tables/raw.t/rows", "/v1/tables/raw.t/ingest", "/v1/sql", "/v1/tables"];
    let stall = |route| open(&cluster, &format!("POST {route} HTTP/1.1\r\ncontent-length: 130000000\r\n\r\n{{\"rows\""));
    let mut stalled: Vec<_> = routes.repeat(10).into_iter().map(stall).collect();
    stalled.push(open(&cluster, "POST /google.bigtable.v2.Bigtable/MutateRows HTTP/1.1\r\ncontent-length: 100000000\r\n\r\n\0\x05\0\0\0"));
    assert_eq!(cluster.http().number("select count(*) from raw.t"), 0);
    let large = json!({ "k": 1, "v": "x".repeat(1 << 20) });
    assert_eq!(cluster.http().post("/v1/tables/raw.t/rows", &json!({ "rows": [{ "set": large }] })).unwrap().0, 200);
    assert_eq!(cluster.http().ingest("raw.t", &format!("{large}\n{large}")).unwrap().1["rows"], 2);
}

#[test]
fn a_paused_ingest_stores_its_lines_and_goes_on() {
    let cluster = cluster();
    let head = "POST /v1/tables/raw.t/ingest HTTP/1.1\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n";
    let mut ingest = open(&cluster, &format!("{head}c\r\n{{\"k\":1}}\n{{\"k\"\r\n"));
    wait_for("the first line", || (call(&cluster, "GET /v1/tables/raw.t/row?k=1", &[], "").status == 200).then_some(()));
    ingest.write_all(b"3\r\n:2}\r\n0\r\n\r\n").unwrap();
    let mut response = String::new();
    ingest.read_to_string(&mut response).unwrap();
    assert!(response.contains(r#""rows":2,"failed":0"#), "{response}");
}

#[test]
fn json_that_expands_or_repeats_a_key_is_rejected() {
    let cluster = cluster();
    let zeros = format!(r#"{{"rows": [{}0]}}"#, "0,".repeat(1_000_000));
    for target in ["POST /v1/sql", "POST /v1/tables", "POST /v1/tables/raw.t/rows", "POST /v1/derived/app.x/backfill"] {
        call(&cluster, target, &[], &zeros).is_problem(400, "1000000 values");
    }
    for (target, body) in [
        ("POST /v1/rows:batchGet", r#"{"reads": [{"table": "raw.t", "keys": [{"k": 1, "k": 2}]}]}"#),
        ("POST /v1/derived/apply", r#"{"files": {"k": "", "k": ""}}"#),
    ] {
        call(&cluster, target, &[], body).is_problem(400, "'k' twice");
    }
}
