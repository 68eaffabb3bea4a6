//! With `STELE_LOG_FORMAT=json`, every line on stderr is a JSON object.

use super::{send_traced, start_up, up_command};
use crate::support::{Finished, wait_for};
use reqwest::Method;
use serde_json::{Value, json};
use std::net::TcpListener;

fn parse(text: &str) -> Vec<Value> {
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"))).collect();
    for line in &lines {
        assert!(["timestamp", "level", "target", "message", "role"].iter().all(|key| line[*key].is_string()), "{line}");
        assert!(line["fields"].is_object(), "{line}");
    }
    lines
}

#[test]
fn json_logs_parse_and_carry_the_trace_id() {
    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("up.log");
    // A collector that closes every connection.
    let collector = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", collector.local_addr().unwrap());
    std::thread::spawn(move || collector.incoming().for_each(drop));
    let variables = [("STELE_LOG_FORMAT", "json"), ("STELE_LOG", "info"), ("OTEL_BSP_SCHEDULE_DELAY", "50")];
    let mut up = start_up(up_command(dir.path()).envs(variables).env("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint), &log);

    // The deadline passes before a query worker has started, and the gateway logs the failure.
    let status = send_traced(Method::POST, &format!("http://{}/v1/sql", up.address), TRACE, |request| {
        request.header("stele-timeout", "0.000001").json(&json!({ "query": "select count(*) from system.runs" }))
    });
    assert_eq!(status, 504);
    wait_for("a warning about the collector", || std::fs::read_to_string(&log).unwrap().contains("cannot export traces").then_some(()));
    up.end();

    let lines = parse(&std::fs::read_to_string(&log).unwrap());
    let failure = lines.iter().find(|line| line["trace_id"] == TRACE && line["message"] == "request failed");
    let failure = failure.unwrap_or_else(|| panic!("{lines:#?}"));
    assert!(failure["level"] == "WARN" && failure["role"] == "up" && failure["fields"]["detail"].is_string(), "{failure}");
}

#[test]
fn a_wrong_variable_ends_the_role_with_an_error_in_the_log_format() {
    let dir = tempfile::tempdir().unwrap();
    Finished::of(up_command(dir.path()).env("STELE_LOG_FORMAT", "xml")).fails_with(&["error: STELE_LOG_FORMAT 'xml'", "text or json"]);

    let variables = [("STELE_LOG_FORMAT", "json"), ("STELE_LOG", "gateway=loud")];
    let ended = Finished::of(up_command(dir.path()).envs(variables));
    ended.fails_with(&["STELE_LOG 'gateway=loud'"]);
    assert_eq!(parse(&ended.err).last().unwrap()["level"], "ERROR");
}

#[test]
fn trace_variables_for_other_programs_turn_tracing_off_with_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("up.log");
    let variables = [("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1"), ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf")];
    start_up(up_command(dir.path()).envs(variables), &log).end();
    let logged = std::fs::read_to_string(&log).unwrap();
    assert!(logged.contains("tracing is off") && logged.contains("PROTOCOL 'http/protobuf' is not supported"), "{logged}");
}
