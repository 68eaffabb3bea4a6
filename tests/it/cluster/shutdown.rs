//! Graceful shutdown of each role on SIGTERM: requests in flight complete, acknowledged writes survive, and the other roles continue.

use super::{probe, wait_for_readiness};
use crate::support::writers::{Writers, check, create_table, line};
use crate::support::{Bucket, Cluster, DEADLINE, Http, Many, Ministack, Mood, Proxy, Role, Running, cpu, stele, wait_for};
use serde_json::json;
use std::io::{Read, Write};
use std::net::TcpStream;

#[test]
fn a_tablet_server_that_ends_leaves_its_tablets_flushed_to_another_one() {
    let mut cluster = Many::start(1, 2);
    create_table(&cluster.http());
    let writers = Writers::start(&cluster.url());
    writers.wait_for_more(400);
    cluster.servers[0].end();
    // Both tablets are written, so the other server has them.
    writers.wait_for_more(400);
    cluster.restart_server(0);
    cluster.servers[1].end();
    writers.wait_for_more(400);
    let acknowledged = writers.stop();
    check(&cluster.http(), &acknowledged);
    for n in 0..2 {
        let log = cluster.server_log(n);
        assert!(log.contains("tablet closed") && !log.contains("could not be flushed"), "{log}");
    }
}

#[test]
fn a_leading_master_that_ends_is_followed_by_another_one() {
    let mut cluster = Many::start(3, 1);
    create_table(&cluster.http());
    let writers = Writers::start(&cluster.url());
    writers.wait_for_more(200);
    cluster.masters[0].end();
    writers.wait_for_more(400);
    let http = cluster.http();
    let spec = json!({ "name": "raw.after", "key": [{ "n": "int64" }] });
    wait_for("a new leader", || http.post("/v1/tables", &spec).ok().filter(|(status, _)| *status < 300));
    let acknowledged = writers.stop();
    check(&http, &acknowledged);
}

/// The beginning of an ingest whose body goes on.
fn begin_ingest(address: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    let head = "POST /v1/tables/raw.killed/ingest HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/x-ndjson\r\ntransfer-encoding: chunked\r\n\r\n";
    stream.write_all(head.as_bytes()).unwrap();
    send_chunk(&mut stream, &line(1));
    stream
}

fn send_chunk(stream: &mut TcpStream, text: &str) {
    write!(stream, "{:x}\r\n{text}\r\n", text.len()).unwrap();
}

#[test]
fn a_gateway_that_ends_finishes_the_requests_that_it_has() {
    let mut cluster = Many::start(1, 1);
    create_table(&cluster.http());
    let address = cluster.gateway.address.clone();
    let mut stream = begin_ingest(&address);
    // Answered on another connection: the gateway has had time for the first one too.
    cluster.http().sql("select count(*) as n from raw.killed");
    cluster.gateway.signal("TERM");
    wait_for("the end of new connections", || TcpStream::connect(&address).is_err().then_some(()));
    send_chunk(&mut stream, &line(2));
    send_chunk(&mut stream, "");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("\"rows\":2"), "{answer}");
    assert_eq!(cluster.gateway.wait(), Some(0));
}

/// Starts another gateway of `cluster` with a shutdown delay.
fn delayed_gateway(cluster: &mut Cluster, seconds: &str) -> Running {
    let mut command = stele();
    command.args(["gateway", "--listen", "127.0.0.1:0", "--masters", &cluster.address(Role::Master), "--shutdown-delay-seconds", seconds]);
    let gateway = Running::start(&mut command, &cluster.dir().join("delayed.log"));
    wait_for_readiness(&gateway.address, 200);
    gateway
}

/// Sends `GET /healthz` on a connection that stays open, and returns the response.
fn keep_alive_request(stream: &mut TcpStream) -> String {
    stream.write_all(b"GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    let (mut response, mut byte) = (Vec::new(), [0]);
    while !response.ends_with(b"\r\n\r\nok\n") {
        stream.read_exact(&mut byte).unwrap();
        response.push(byte[0]);
    }
    String::from_utf8(response).unwrap()
}

#[test]
fn during_its_shutdown_delay_a_gateway_is_not_ready_but_serves_everything() {
    let mut cluster = Cluster::three();
    let mut gateway = delayed_gateway(&mut cluster, "3600");
    let http = Http::new(&format!("http://{}", gateway.address));
    create_table(&http);
    let mut kept = TcpStream::connect(&gateway.address).unwrap();
    kept.set_read_timeout(Some(DEADLINE)).unwrap();
    assert!(!keep_alive_request(&mut kept).contains("connection: close"));

    gateway.signal("TERM");
    wait_for_readiness(&gateway.address, 503);
    assert!(keep_alive_request(&mut kept).contains("connection: close"));
    assert_eq!(probe(&gateway.address, "/healthz"), 200);
    assert_eq!(http.ingest("raw.killed", &line(1)).unwrap().0, 200);
    assert_eq!(http.number("select count(*) from raw.killed"), 1);
    // Its runner has stopped, so this wait must not last until its deadline.
    http.get("/v1/derived?wait=300s");
    assert!(gateway.runs());

    delayed_gateway(&mut cluster, "1").end();
}

#[test]
fn a_second_signal_ends_at_once() {
    let mut cluster = Many::start(1, 1);
    create_table(&cluster.http());
    let address = cluster.gateway.address.clone();
    let _stream = begin_ingest(&address);
    cluster.http().sql("select count(*) as n from raw.killed");
    cluster.gateway.signal("TERM");
    wait_for("the end of new connections", || TcpStream::connect(&address).is_err().then_some(()));
    assert!(cluster.gateway.runs());
    cluster.gateway.signal("TERM");
    assert_eq!(cluster.gateway.wait(), Some(1));
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_tablet_server_ends_while_its_store_does_not_answer() {
    cpu::heavy();
    let Some(server) = Ministack::start("a_tablet_server_ends_while_its_store_does_not_answer") else { return };
    server.bucket("stele-ends");
    let proxy = Proxy::start(&server.endpoint());
    let mut cluster = Many::start_on(Bucket::s3(&proxy.endpoint(), "stele-ends"), 1, 1);
    create_table(&cluster.http());
    let writers = Writers::start(&cluster.url());
    writers.wait_for_more(400);
    let acknowledged = writers.stop();
    proxy.set(Mood::Failing);
    // A clean end: it is not forced after thirty seconds. What could not be flushed is in the log.
    cluster.servers[0].end();
    proxy.set(Mood::Fine);
    cluster.restart_server(0);
    check(&cluster.http(), &acknowledged);
}
