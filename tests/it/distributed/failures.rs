//! Lost, frozen and slow parts: a distributed query gives its whole result or an error, and its tasks always end.

use super::{EVENTS, Fixture, MANY_TASKS, hinted};
use crate::support::{Finished, Http, signal, stage_workers, stele, wait_for};
use reqwest::Method;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;

const GROUPS: &str = "select s, count(*) as n, sum(v) as v from raw.events group by s order by s";
/// Millions of rows, far more than the buffers between the workers and a client hold.
const ENDLESS: &str = "select a.s, b.s as t, name from raw.events a, raw.events b, raw.users";
/// The end of a complete response in chunked encoding.
const LAST_CHUNK: &[u8] = b"\r\n0\r\n\r\n";

/// A client of the worker beside a tablet server.
fn worker(tables: &Fixture, server: usize) -> Http {
    let servers = tables.http.get("/v1/admin/servers");
    let listed = servers["servers"].as_array().unwrap().iter().find(|listed| listed["address"] == tables.cluster.servers[server].address);
    Http::new(&format!("http://{}", listed.unwrap()["stage_worker"]["address"].as_str().unwrap()))
}

fn wait_for_active_tasks(worker: &Http, is_wanted: fn(u64) -> bool) {
    wait_for("the number of active tasks", || {
        let (_, metrics) = worker.request(Method::GET, "/metrics", "*/*", None).ok()?;
        let active: f64 = metrics.lines().find_map(|line| line.strip_prefix("stele_stage_tasks_active "))?.parse().ok()?;
        is_wanted(active as u64).then_some(())
    });
}

/// Sends a query, and returns the connection once its response has begun.
fn begin(tables: &Fixture, tasks: usize, sql: &str) -> TcpStream {
    let (address, body) = (&tables.cluster.gateway.address, json!({"query": hinted(tasks, sql)}).to_string());
    let mut socket = TcpStream::connect(address).unwrap();
    let headers = format!("host: {address}\r\nconnection: close\r\naccept: text/csv\r\ncontent-type: application/json");
    write!(socket, "POST /v1/sql HTTP/1.1\r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
    let mut start = [0; 4096];
    socket.read_exact(&mut start).unwrap();
    assert!(start.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&start));
    socket
}

/// Runs [`GROUPS`] while the second server's worker is frozen, and calls `meanwhile` with its process id once the query waits for it.
fn with_frozen_worker(tables: &Fixture, meanwhile: impl FnOnce(u32)) -> Vec<Value> {
    let (url, other) = (tables.cluster.url(), worker(tables, 0));
    let frozen = stage_workers::started(tables.cluster.servers[1].pid());
    signal(frozen, "STOP");
    let query = std::thread::spawn(move || Http::new(&url).sql(&hinted(2, GROUPS)));
    wait_for_active_tasks(&other, |active| active > 0);
    meanwhile(frozen);
    let rows = query.join().unwrap();
    wait_for_active_tasks(&other, |active| active == 0);
    rows
}

#[test]
fn a_retry_after_a_killed_worker_reads_the_same_versions_through_splits_and_moves() {
    let tables = Fixture::start();
    let expected = tables.http.sql(&hinted(0, GROUPS));
    let rows = with_frozen_worker(&tables, |frozen| {
        assert_eq!(tables.http.ingest("raw.events", r#"{"u": 40, "n": 9, "s": "later"}"#).unwrap().0, 200);
        let tablets = tables.http.get("/v1/admin/tablets?table=raw.events");
        let id = |at: usize| tablets["tablets"][at]["id"].to_string();
        let admin = |arguments: &[&str]| Finished::of(stele().arg("admin").args(arguments).env("STELE_URL", tables.cluster.url())).ok();
        admin(&["split", &id(3), "--at", "[40, 1]"]);
        admin(&["move", &id(2)]);
        signal(frozen, "KILL");
    });
    assert_eq!(rows, expected);
    assert_eq!(tables.http.number(&hinted(2, "select count(*) from raw.events")), EVENTS + 1);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_query_gives_up_a_frozen_worker_and_reads_its_tablets_elsewhere() {
    let tables = Fixture::start();
    let (expected, mut frozen) = (tables.http.sql(&hinted(0, GROUPS)), 0);
    let rows = with_frozen_worker(&tables, |pid| frozen = pid);
    signal(frozen, "CONT");
    assert_eq!(rows, expected);
    wait_for_active_tasks(&worker(&tables, 1), |active| active == 0);
}

#[test]
fn a_worker_that_dies_after_the_first_row_cuts_off_the_response() {
    let tables = Fixture::start();
    let (survivor, mut socket, mut rest) = (worker(&tables, 0), begin(&tables, 2, ENDLESS), Vec::new());
    stage_workers::kill(tables.cluster.servers[1].pid());
    // The gateway may reset the connection.
    let _ = socket.read_to_end(&mut rest);
    assert!(!rest.ends_with(LAST_CHUNK));
    wait_for_active_tasks(&survivor, |active| active == 0);
}

#[test]
fn a_client_that_disconnects_cancels_all_tasks() {
    let tables = Fixture::start();
    let (workers, socket) = ([worker(&tables, 0), worker(&tables, 1)], begin(&tables, MANY_TASKS, ENDLESS));
    workers.iter().for_each(|worker| wait_for_active_tasks(worker, |active| active > 0));
    drop(socket);
    workers.iter().for_each(|worker| wait_for_active_tasks(worker, |active| active == 0));
}

#[test]
fn a_join_without_output_lets_other_queries_run_and_stops_when_it_is_cancelled() {
    let tables = Fixture::start();
    let pairs = "(select a.s || b.n || repeat('x', 200) as s from raw.events a, raw.events b where b.n < 30)";
    let sql = hinted(2, &format!("select count(*) from {pairs} a join {pairs} b on levenshtein(a.s, b.s) > 1000"));
    let url = tables.cluster.url();
    let endless = std::thread::spawn(move || Http::new(&url).try_sql(&sql));
    let workers = [worker(&tables, 0), worker(&tables, 1)];
    workers.iter().for_each(|worker| wait_for_active_tasks(worker, |active| active > 0));
    let id = wait_for("the listed query", || tables.http.get("/v1/admin/queries")["queries"][0]["id"].as_str().map(ToOwned::to_owned));
    assert_eq!(tables.rows(2, GROUPS), tables.rows(0, GROUPS));
    Finished::of(stele().args(["admin", "cancel-query", &id]).env("STELE_URL", tables.cluster.url())).ok();
    assert!(endless.join().unwrap().is_err());
    workers.iter().for_each(|worker| wait_for_active_tasks(worker, |active| active == 0));
}

#[test]
fn a_skewed_shuffle_finishes_for_a_slow_reader_under_a_small_memory_limit() {
    let tables = Fixture::with_variables(&[("STELE_STAGE_MEMORY_BYTES", "400000000")]);
    let sql = "select a.n, b.n as m, a.s from raw.events a full join raw.events b on a.u = b.u order by 1, 2, 3";
    let (mut socket, mut rest) = (begin(&tables, 2, sql), Vec::new());
    // Another query runs on the same workers while nothing of the first is read.
    assert_eq!(tables.rows(2, &format!("select count(*) from ({sql}) t")), [json!([300 * 300 + 59 * 9])]);
    socket.read_to_end(&mut rest).unwrap();
    assert!(rest.ends_with(LAST_CHUNK));
}
