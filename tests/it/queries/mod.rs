//! Isolation and limits of queries and compilation, and the direct path for key lookups.

mod isolation;
mod joins;
mod logic;
mod lookups;
mod plan_cache;
mod scan_hints;
mod sizes;
mod spill;

use crate::support::{Cluster, Http};
use serde_json::{Value, json};

/// Creates `raw.t` with the keys 0 to 999.
fn load(cluster: &Cluster) -> Http {
    let http = cluster.http();
    let spec = json!({"name": "raw.t", "key": [{"k": "int64"}], "columns": {"v": "string"}});
    assert_eq!(http.post("/v1/tables", &spec).unwrap().0, 201);
    let rows: String = (0..1000).map(|k| format!("{}\n", json!({"k": k, "v": format!("x{k}")}))).collect();
    assert_eq!(http.ingest("raw.t", &rows).unwrap().0, 200);
    http
}

/// A project with the one definition `app.x`, whose key is the column `n`.
fn project(sql: &str) -> Value {
    json!({"files": {"derived/x.yaml": format!("name: app.x\nkey: {{partition: [n]}}\nsql: |\n  {sql}\n")}})
}

/// Asserts that a request is refused with this status, and that the problem's detail contains `words`.
#[track_caller]
fn assert_refused(http: &Http, path: &str, body: &Value, status: u16, words: &str) {
    let (found, problem) = http.post(path, body).unwrap();
    assert!(found == status && problem["detail"].as_str().is_some_and(|detail| detail.contains(words)), "{words}: {found} {problem}");
}
