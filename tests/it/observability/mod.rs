//! Metrics, traces, JSON logs and the RPC version, on real processes.

mod logs;
mod metrics;
mod rpc_version;
mod traces;

use crate::support::{DEADLINE, Http, Running, stele, wait_for};
use reqwest::{Method, RequestBuilder};
use serde_json::json;
use std::path::Path;
use std::process::Command;

/// The span of the client that calls the gateway.
const CALLER_SPAN: &str = "00f067aa0ba902b7";
/// The row key of [`create_table_with_a_row`]. It must appear in no metric and no span.
const KEY: &str = "confidential";

fn client(address: &str) -> Http {
    Http::new(&format!("http://{address}"))
}

fn up_command(dir: &Path) -> Command {
    let mut command = stele();
    command.args(["up", "--listen", "127.0.0.1:0", "--dir"]).arg(dir.join("data"));
    command
}

/// Starts `stele up`, and waits until it is ready. It has started no query worker yet.
fn start_up(command: &mut Command, log: &Path) -> Running {
    let up = Running::start(command, log);
    let http = client(&up.address);
    wait_for("readiness", || http.try_get("/readyz").ok().filter(|(status, _)| *status == 200));
    up
}

fn create_table_with_a_row(http: &Http) {
    let spec = json!({ "name": "raw.t", "key": [{ "k": "string" }], "columns": { "v": "string" } });
    let (status, answer) = http.post("/v1/tables", &spec).unwrap();
    assert_eq!(status, 201, "{answer}");
    let line = json!({ "k": KEY, "v": "x" }).to_string();
    wait_for("a first write", || http.ingest("raw.t", &line).ok().filter(|(status, _)| *status == 200));
}

fn row_path() -> String {
    format!("/v1/tables/raw.t/row?k={KEY}")
}

/// Sends a request as part of the sampled trace `trace_id`, reads the whole response, and returns its status.
fn send_traced(method: Method, url: &str, trace_id: &str, finish: impl FnOnce(RequestBuilder) -> RequestBuilder) -> u16 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let request = reqwest::Client::new().request(method, url).timeout(DEADLINE);
        let response = finish(request.header("traceparent", format!("00-{trace_id}-{CALLER_SPAN}-01"))).send().await.unwrap();
        let status = response.status().as_u16();
        response.bytes().await.unwrap();
        status
    })
}
