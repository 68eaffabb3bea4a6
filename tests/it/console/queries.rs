//! Listing and cancelling queries, and the reports that gateways send to the leader.

use crate::support::{Cluster, DEADLINE, Http, Role, Running, children_running, cpu, stele, wait_for};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;

/// Computes for hours before its first row.
const ENDLESS: &str = "select max(value % $1) from range(1000000000000)";
/// Sends rows for hours.
const STREAMING: &str = "select value % $1 from range(1000000000000)";
const ONE_WORKER: [&str; 2] = ["--query-workers", "1"];
/// The end of a complete chunked response.
const LAST_CHUNK: &[u8] = b"\r\n0\r\n\r\n";

/// Sends a query as the user `ann`, without reading its response.
fn begin(address: &str, sql: &str) -> TcpStream {
    let (mut client, body) = (TcpStream::connect(address).unwrap(), json!({"query": sql, "params": [7]}).to_string());
    client.set_read_timeout(Some(DEADLINE)).unwrap();
    let head = "POST /v1/sql HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\nstele-user: ann";
    write!(client, "{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
    client
}

fn read_head(client: &mut TcpStream) -> String {
    let (mut head, mut byte) = (Vec::new(), [0]);
    while !head.ends_with(b"\r\n\r\n") {
        client.read_exact(&mut byte).unwrap();
        head.push(byte[0]);
    }
    String::from_utf8(head).unwrap()
}

fn client_of(address: &str) -> Http {
    Http::new(&format!("http://{address}"))
}

/// Waits until exactly these queries are listed, in this order.
fn listed(http: &Http, sql: &[&str]) -> Vec<Value> {
    wait_for("the expected queries to be listed", || {
        let queries = http.try_get("/v1/admin/queries").ok()?.1["queries"].as_array()?.clone();
        let texts: Vec<&str> = queries.iter().map(|query| query["sql"].as_str().unwrap()).collect();
        (texts == sql).then(|| queries.clone())
    })
}

fn id(query: &Value) -> &str {
    query["id"].as_str().unwrap()
}

fn cancel(http: &Http, id: &str) -> u16 {
    http.delete(&format!("/v1/admin/queries/{id}"))
}

#[track_caller]
fn assert_cancelled(mut client: TcpStream, query: &Value) {
    let (head, mut body) = (read_head(&mut client), String::new());
    client.read_to_string(&mut body).unwrap();
    assert!(head.starts_with("HTTP/1.1 409") && !head.contains("retry-after"), "{head}");
    assert!(head.contains(&format!("stele-query-id: {}\r\n", id(query))), "{head}");
    assert!(body.contains("was cancelled"), "{body}");
}

#[test]
fn running_and_queued_queries_are_listed_and_cancelled_through_their_gateway() {
    cpu::heavy();
    let mut cluster = Cluster::up_with(&ONE_WORKER);
    let (http, address) = (cluster.http(), cluster.address(Role::Gateway));
    let workers = children_running(cluster.pid(Role::Gateway), "query-worker");
    let running = begin(&address, ENDLESS);
    listed(&http, &[ENDLESS]);
    let queued = begin(&address, "select $1");
    let queries = listed(&http, &[ENDLESS, "select $1"]);
    assert!(queries[0]["user"] == "ann" && queries[0]["gateway"].is_string() && queries[0]["elapsed_ms"].is_u64(), "{queries:?}");

    assert_eq!(cancel(&http, id(&queries[1])), 204);
    assert_cancelled(queued, &queries[1]);
    assert_eq!(cancel(&http, id(&queries[0])), 204);
    assert_cancelled(running, &queries[0]);
    wait_for("the worker to exit", || {
        let remaining = children_running(cluster.pid(Role::Gateway), "query-worker");
        workers.iter().any(|worker| !remaining.contains(worker)).then_some(())
    });
    assert_eq!(http.number("select 7"), 7);
    assert_eq!([cancel(&http, id(&queries[0])), cancel(&http, "unknown-1")], [404, 404]);
    let metrics = http.request(reqwest::Method::GET, "/metrics", "*/*", None).unwrap().1;
    assert!(metrics.contains("\nstele_query_cancellations_total 2\n") && metrics.contains("\nstele_queries_running 0\n"), "{metrics}");
}

#[test]
fn a_streaming_query_stops_when_it_is_cancelled_unread_or_its_client_disconnects() {
    cpu::heavy();
    let mut cluster = Cluster::up_with(&ONE_WORKER);
    let (http, address) = (cluster.http(), cluster.address(Role::Gateway));
    let mut client = begin(&address, STREAMING);
    let head = read_head(&mut client);
    let query = listed(&http, &[STREAMING]).remove(0);
    assert!(head.starts_with("HTTP/1.1 200") && head.contains(id(&query)), "{head}");
    assert_eq!(cancel(&http, id(&query)), 204);
    assert_eq!(http.number("select 7"), 7);
    let mut rest = Vec::new();
    let ended = client.read_to_end(&mut rest).map_or_else(|e| e.kind() == std::io::ErrorKind::ConnectionReset, |_| true);
    assert!(ended && !rest.ends_with(LAST_CHUNK));

    for sql in [STREAMING, ENDLESS] {
        let mut client = begin(&address, sql);
        listed(&http, &[sql]);
        if sql == STREAMING {
            read_head(&mut client);
        }
        drop(client);
        listed(&http, &[]);
        assert_eq!(http.number("select 7"), 7);
    }
}

#[test]
fn a_query_is_cancelled_through_a_master_or_another_gateway_and_is_listed_without_a_leader() {
    cpu::heavy();
    let mut cluster = Cluster::three();
    let master = cluster.address(Role::Master);
    let mut command = stele();
    command.args(["gateway", "--listen", "127.0.0.1:0", "--name", "second", "--runs", "false", "--masters", master.as_str()]);
    let second = Running::start(command.args(ONE_WORKER), &cluster.dir().join("second.log"));
    let own = client_of(&second.address);
    for other in [client_of(&master), cluster.http()] {
        let client = begin(&second.address, ENDLESS);
        let query = listed(&other, &[ENDLESS]).remove(0);
        assert_eq!(query["gateway"], "second");
        // The leader has this query too, and its gateway lists it once.
        listed(&own, &[ENDLESS]);
        assert_eq!(cancel(&other, id(&query)), 204);
        assert_cancelled(client, &query);
        assert_eq!(own.number("select 7"), 7);
        listed(&other, &[]);
    }

    let client = begin(&second.address, ENDLESS);
    let query = listed(&own, &[ENDLESS]).remove(0);
    cluster.kill(Role::Master);
    let list = own.get("/v1/admin/queries");
    assert!(list["queries"][0]["id"] == query["id"] && list["warning"].is_string(), "{list}");
    assert_eq!(cancel(&own, id(&query)), 204);
    assert_cancelled(client, &query);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_gateway_reports_its_latencies_and_is_shown_as_dead_after_a_kill() {
    let mut cluster = Cluster::three();
    let (http, master) = (cluster.http(), client_of(&cluster.address(Role::Master)));
    let gateways = || master.try_get("/v1/admin/gateways").ok().and_then(|(_, body)| body["gateways"].as_array().cloned());
    let gateway = wait_for("the first report", || gateways()?.pop());
    assert_eq!((&gateway["address"], &gateway["live"]), (&json!(cluster.address(Role::Gateway)), &json!(true)));

    let spec = json!({"name": "raw.t", "key": [{"k": "int64"}], "columns": {"v": "string"}});
    assert_eq!(http.post("/v1/tables", &spec).unwrap().0, 201);
    assert_eq!(http.ingest("raw.t", r#"{"k": 1, "v": "x"}"#).unwrap().0, 200);
    assert_eq!(http.get("/v1/tables/raw.t/row?k=1")["v"], "x");
    for latency in ["read_latency_ms", "write_latency_ms", "query_latency_ms"] {
        wait_for(latency, || {
            let history = master.get("/v1/admin/history?window=15m");
            history["points"].as_array()?.iter().any(|point| point[latency]["p99"].as_f64().is_some_and(|ms| ms > 0.0)).then_some(())
        });
    }

    cluster.end(Role::Gateway);
    wait_for("the leader to forget a gateway that has left", || gateways().filter(Vec::is_empty));
    cluster.restart(Role::Gateway);
    wait_for("the report of the new process", || gateways()?.pop());
    cluster.kill(Role::Gateway);
    wait_for("the killed gateway to be shown as dead", || gateways()?.pop().filter(|gateway| gateway["live"] == false));
}
