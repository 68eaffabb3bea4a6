//! Table specs at and beyond their limits.

use crate::support::{Cluster, Role};
use reqwest::Method;
use serde_json::{Map, Value, json};

fn nested_rule(depth: usize) -> Value {
    let gc = (0..depth).fold(json!("keep_all"), |rule, _| json!({"union": [rule]}));
    json!({"name": "raw.t", "key": [{"k": "json"}], "families": {"f": {"gc": gc}}})
}

fn nested_split(depth: usize) -> Value {
    json!({"name": "raw.t", "key": [{"k": "json"}], "split_at": [[(0..depth).fold(json!(1), |value, _| json!([value]))]]})
}

fn wide(columns: usize) -> Value {
    let columns: Map<String, Value> = (0..columns).map(|i| (format!("c{i}"), json!("int64"))).collect();
    json!({"name": "raw.wide", "key": [{"k": "int64"}], "columns": columns})
}

#[test]
fn specs_within_the_limits_survive_a_restart_and_others_are_refused() {
    let mut cluster = Cluster::up();
    let http = cluster.http();
    let send = |method, path: &str, spec: &Value| {
        http.request(method, path, "application/json", Some(("application/json", spec.to_string().into_bytes()))).unwrap()
    };
    assert_eq!(send(Method::POST, "/v1/tables", &nested_rule(32)).0, 201);
    for (spec, message) in [(nested_rule(33), "GC rule"), (nested_rule(60), "GC rule"), (nested_split(120), "split_at")] {
        for (method, path) in [(Method::POST, "/v1/tables"), (Method::PUT, "/v1/tables/raw.t")] {
            let (status, body) = send(method, path, &spec);
            assert!(status == 400 && body.contains(message), "{status} {body}");
        }
    }
    assert_eq!(send(Method::POST, "/v1/tables", &wide(40_000)).0, 400);
    assert_eq!(send(Method::POST, "/v1/tables", &wide(10_000)).0, 201);
    assert_eq!(send(Method::PUT, "/v1/tables/raw.wide", &wide(10_001)).0, 200);

    cluster.kill(Role::Master);
    cluster.restart(Role::Master);
    cluster.wait_ready();
    let http = cluster.http();
    assert_eq!(http.get("/v1/tables/raw.t")["spec"]["families"]["f"]["gc"], nested_rule(32)["families"]["f"]["gc"]);
    assert_eq!(http.get("/v1/tables/raw.wide")["spec"]["columns"].as_array().unwrap().len(), 10_001);
}
