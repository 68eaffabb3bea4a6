//! Several gateways behind a load balancer: a table is usable through all of them as soon as it is created.

use crate::support::{DelayProxy, Http, Many, Running, stele};
use serde_json::json;
use std::time::Duration;

#[test]
fn a_new_table_is_found_through_a_gateway_whose_catalog_lags() {
    let cluster = Many::start(1, 1);
    let slow_master = DelayProxy::start(cluster.masters[0].address.parse().unwrap(), Duration::ZERO);
    let folder = tempfile::tempdir().unwrap();
    let mut command = stele();
    command.args(["gateway", "--listen", "127.0.0.1:0", "--runs", "false", "--masters", &slow_master.address().to_string()]);
    let lagging = Running::start(&mut command, &folder.path().join("gateway.log"));
    let (first, second) = (cluster.http(), Http::new(&format!("http://{}", lagging.address)));
    assert_eq!(second.number("select 1 as n"), 1);
    slow_master.set_latency(Duration::from_millis(150));

    let create = |name: &str| assert_eq!(first.post("/v1/tables", &json!({"name": name, "key": [{"k": "int64"}]})).unwrap().0, 201);
    create("raw.written");
    assert_eq!(second.ingest("raw.written", r#"{"k": 1}"#).unwrap().0, 200);
    create("raw.queried");
    assert_eq!(second.number("select count(*) as n from raw.queried"), 0);
    assert_eq!(second.try_get("/v1/tables/raw.missing").unwrap().0, 404);
}
