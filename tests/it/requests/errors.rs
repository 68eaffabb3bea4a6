//! Error responses: problem documents, unknown parameters and malformed requests.

use super::raw::{Answer, call, cluster};
use serde_json::Value;

/// The path with a value for each parameter that names nothing.
fn with_values(route: &str) -> String {
    let value = |segment| match segment {
        "{table}" => "no.such",
        _ if str::starts_with(segment, '{') => "999",
        _ => segment,
    };
    route.split('/').map(value).collect::<Vec<_>>().join("/")
}

#[track_caller]
fn assert_described(operation: &Value, target: &str, answer: &Answer) {
    let response = &operation["responses"][answer.status.to_string()];
    assert!(response.is_object(), "{target}: {answer:?}");
    assert!(answer.status < 400 || response["content"][&answer.content_type].is_object(), "{target}: {answer:?}");
}

#[test]
fn every_route_rejects_unknown_parameters_and_describes_its_errors() {
    let cluster = cluster();
    let api = cluster.http().get("/openapi.json");
    for (route, item) in api["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let target = format!("{} {}", method.to_uppercase(), with_values(route));
            assert_described(operation, &target, &call(&cluster, &target, &[], ""));
            let target = format!("{}?bogus=1", target.replace("no.such", "raw.t"));
            let rejected = call(&cluster, &target, &[], "");
            rejected.is_problem(400, "bogus");
            assert_described(operation, &target, &rejected);
        }
    }
}

#[test]
fn malformed_requests_get_short_problem_documents() {
    let cluster = cluster();
    for (target, status, text) in [
        ("GET /nowhere", 404, "/docs"),
        ("GET /docs/nothing.js", 404, "/docs"),
        ("PATCH /v1/tables?a=1", 405, "method"),
        ("GET /v1/runs/x", 400, "x"),
        ("GET /v1/tables/%FF", 400, "UTF-8"),
        ("GET /v1/runs?limit=1&limit=2", 400, "'limit' is repeated"),
        ("GET /v1/runs?limit=18446744073709551615", 400, "100000"),
    ] {
        call(&cluster, target, &[], "").is_problem(status, text);
    }
    assert_eq!(call(&cluster, "GET /v1/runs?status=failed&status=published", &[], "").status, 200);
    call(&cluster, "POST /v1/tables/raw.t/rows", &["content-encoding: gzip"], "").is_problem(415, "uncompressed");
    call(&cluster, "POST /v1/tables/raw.t/ingest", &["content-encoding: br"], "").is_problem(415, "uncompressed");
    call(&cluster, "POST /v1/tables/raw.t/ingest", &["content-encoding: gzip"], "not gzip data").is_problem(400, "Content-Encoding");
    let long = "x".repeat(1 << 20);
    for target in ["PUT /v1/tables/raw.t/watermark", "POST /v1/tables/raw.t/ingest"] {
        let answer = call(&cluster, target, &[], &format!(r#"{{"{long}": 1}}"#));
        assert!(answer.status > 200 && answer.body.len() < 3000, "{target}: {} bytes", answer.body.len());
    }
}

#[test]
fn an_error_before_the_body_is_read_announces_the_closed_connection() {
    use std::io::Read;
    let cluster = cluster();
    let mut connection = super::raw::open(&cluster, "POST /v1/sql?unknown=1 HTTP/1.1\r\nhost: localhost\r\ncontent-length: 20\r\n\r\n");
    let mut response = String::new();
    connection.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 400") && response.contains("connection: close"), "{response}");
}
