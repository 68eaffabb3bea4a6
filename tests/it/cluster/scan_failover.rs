//! SQL scans that are in flight when their tablet splits and their tablet server fails.

use super::{load, split, tablets};
use crate::support::{Http, Many};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

/// 60 MB in all, more than the buffers between a tablet server and a client hold.
const ROWS: usize = 30_000;
const VALUE_BYTES: usize = 2_000;

/// Starts a query and returns its `k` values as they are read. HTTP/1.0 keeps the body free of chunk headers.
fn keys(address: &str, sql: &str) -> impl Iterator<Item = usize> + use<> {
    let body = serde_json::json!({ "sql": sql }).to_string();
    let mut socket = TcpStream::connect(address).unwrap();
    let headers =
        format!("host: {address}\r\naccept: application/x-ndjson\r\ncontent-type: application/json\r\ncontent-length: {}", body.len());
    write!(socket, "POST /v1/sql HTTP/1.0\r\n{headers}\r\n\r\n{body}").unwrap();
    let lines = BufReader::new(socket).lines().map(Result::unwrap).skip_while(|line| !line.is_empty()).skip(1);
    lines.map(|line| line.strip_prefix("{\"k\":").and_then(|rest| rest.split(',').next()?.parse().ok()).unwrap_or_else(|| panic!("{line}")))
}

/// The index of the process that owns the first tablet.
fn owner(cluster: &Many, http: &Http) -> usize {
    let (id, servers) = (tablets(http)[0]["server"].clone(), http.get("/v1/admin/servers"));
    let server = servers["servers"].as_array().unwrap().iter().find(|server| server["id"] == id).unwrap();
    cluster.servers.iter().position(|running| server["address"] == running.address).unwrap()
}

#[test]
fn a_scan_keeps_its_version_through_a_split_and_a_frozen_server() {
    let cluster = Many::with_memtables(None, None, 1, 2);
    let http = cluster.http();
    load(&http, ROWS, VALUE_BYTES);
    let mut scan = keys(&cluster.gateway.address, "select k, v from raw.t");
    let mut seen = vec![scan.next().unwrap()];

    split(&http, &cluster.url(), ROWS - 100);
    cluster.servers[owner(&cluster, &http)].pause();
    // The write is in flight to the frozen server, and is newer than the scan.
    let (status, answer) = http.ingest("raw.t", &format!("{{\"k\":{ROWS},\"v\":\"new\"}}")).unwrap();
    assert_eq!(status, 200, "{answer}");

    seen.extend(scan);
    assert!(seen.iter().copied().eq(0..ROWS), "{} rows", seen.len());
    assert_eq!(http.number("select count(*) from raw.t"), ROWS as u64 + 1);
}
