//! Cluster behaviour: crash recovery, failover, fencing, tablet procedures, shutdown, identity and health probes.

mod catalog_lag;
mod crash_recovery;
mod failover;
mod fencing;
mod health;
mod identity;
mod kill_rounds;
mod procedures;
mod scan_failover;
mod shutdown;
mod stage_workers;

use crate::support::{Http, wait_for};
use serde_json::{Value, json};

/// Creates `raw.t` and writes the keys `0..rows`, each with a value of `bytes` characters.
fn load(http: &Http, rows: usize, bytes: usize) {
    let spec = json!({"name": "raw.t", "key": [{"k": "int64"}], "columns": {"v": "string"}});
    assert_eq!(http.post("/v1/tables", &spec).unwrap().0, 201);
    let lines: String = (0..rows).map(|k| format!("{{\"k\":{k},\"v\":\"{k:0bytes$}\"}}\n")).collect();
    let (status, answer) = http.ingest("raw.t", &lines).unwrap();
    assert_eq!(status, 200, "{answer}");
}

/// The tablets of `raw.t` in key order.
fn tablets(http: &Http) -> Vec<Value> {
    http.get("/v1/admin/tablets?table=raw.t")["tablets"].as_array().unwrap().clone()
}

/// Splits the only tablet of `raw.t`.
fn split(http: &Http, url: &str, at: usize) {
    let tablet = tablets(http)[0]["id"].to_string();
    let mut command = crate::support::stele();
    crate::support::Finished::of(command.args(["admin", "split", &tablet, "--at", &format!("[{at}]")]).env("STELE_URL", url)).ok();
}

/// The status of a probe; 0 without an answer.
fn probe(address: &str, path: &str) -> u16 {
    Http::new(&format!("http://{address}")).try_get(path).map_or(0, |(status, _)| status)
}

fn wait_for_readiness(address: &str, status: u16) {
    wait_for(&format!("/readyz of {address} to answer {status}"), || (probe(address, "/readyz") == status).then_some(()));
}
