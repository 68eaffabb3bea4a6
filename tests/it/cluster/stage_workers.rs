//! The stage worker beside a tablet server: supervision, limits, discovery and access control.

use super::{load, probe};
use crate::support::{Cluster, Http, Role, Running, signal, stage_workers, stele, wait_for};
use common::time::SystemClock;
use serde_json::Value;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Request};

/// Waits until the state of the only live server's worker is as wanted.
fn worker_state(http: &Http, is: impl Fn(&Value) -> bool) -> Value {
    wait_for("the state of the stage worker", || {
        let servers = http.get("/v1/admin/servers");
        let server = servers["servers"].as_array()?.iter().find(|server| server["live"] == true)?;
        is(&server["stage_worker"]).then(|| server["stage_worker"].clone())
    })
}

fn is_up(state: &Value) -> bool {
    state["address"].is_string()
}

/// Replaces the tablet server of `cluster` with one that has more options.
fn restart_with(cluster: &mut Cluster, options: &[&str]) -> Running {
    cluster.end(Role::TabletServer);
    let mut command = stele();
    command.arg("tabletserver").arg("--config").arg(cluster.dir().join("tabletserver.yaml"));
    command.args(["--listen", "127.0.0.1:0"]).args(options);
    Running::start(&mut command, &cluster.dir().join("tabletserver.log"))
}

fn nice_value(pid: u32) -> i64 {
    // The runtime's threads lower their priority, and the process's first thread only waits for them.
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().filter_map(Result::ok);
    let stats = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok());
    stats.filter_map(|stat| stat.rsplit_once(')')?.1.split_whitespace().nth(16)?.parse().ok()).max().unwrap()
}

#[test]
fn a_killed_worker_is_restarted_and_a_worker_ends_with_its_server() {
    let mut cluster = Cluster::three();
    let (http, server) = (cluster.http(), cluster.pid(Role::TabletServer));
    stage_workers::wait_until_listed(&http, 1);
    assert_eq!(worker_state(&http, is_up)["restarts"], 0);

    let first = stage_workers::kill(server);
    load(&http, 10, 4);
    let state = worker_state(&http, |state| is_up(state) && state["restarts"] == 1);
    assert!(state["last_failure"].as_str().unwrap().contains("SIGKILL"), "{state}");
    assert_eq!(probe(state["address"].as_str().unwrap(), "/healthz"), 200);
    let second = stage_workers::started(server);
    assert_ne!(second, first);

    cluster.kill(Role::TabletServer);
    stage_workers::wait_until_exited(second);
    stage_workers::wait_until_listed(&http, 0);
}

#[test]
fn a_worker_has_a_memory_limit_and_a_low_priority() {
    const LIMIT: u64 = 300 << 20;
    let mut cluster = Cluster::three();
    let server = restart_with(&mut cluster, &["--stage-memory-bytes", &LIMIT.to_string()]);
    worker_state(&cluster.http(), |state| is_up(state) && state["memory_limit_bytes"] == LIMIT);
    let worker = stage_workers::started(server.pid());
    let limits = std::fs::read_to_string(format!("/proc/{worker}/limits")).unwrap();
    let data = limits.lines().find_map(|line| line.strip_prefix("Max data size")).unwrap();
    // The limit also covers the address space of thread stacks.
    assert!(data.split_whitespace().next().unwrap().parse::<u64>().is_ok_and(|bytes| bytes >= LIMIT), "{data}");
    assert!(nice_value(worker) >= 9);
    let variables = std::fs::read(format!("/proc/{worker}/environ")).unwrap();
    assert!(String::from_utf8_lossy(&variables).contains("narenas:1,retain:false"), "freed memory counts towards the limit");
}

#[test]
fn a_server_whose_worker_cannot_listen_serves_and_says_why() {
    let mut cluster = Cluster::three();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let _server = restart_with(&mut cluster, &["--stage-listen", &address]);
    let http = cluster.http();
    let state = worker_state(&http, |state| state["last_failure"].is_string());
    assert!(!is_up(&state) && state["last_failure"].as_str().unwrap().contains("stage_listen"), "{state}");
    stage_workers::wait_until_listed(&http, 0);
    cluster.wait_ready();
    load(&http, 10, 4);
    assert_eq!(http.number("select count(*) from raw.t a join raw.t b on a.v = b.v"), 10);

    drop(taken);
    assert_eq!(worker_state(&http, is_up)["address"], address.as_str());
}

#[test]
fn the_setting_turns_the_worker_off_and_up_has_none() {
    let mut cluster = Cluster::three();
    let server = restart_with(&mut cluster, &["--stage-worker", "false"]);
    cluster.wait_ready();
    worker_state(&cluster.http(), Value::is_null);
    assert_eq!(stage_workers::find(server.pid()), None);

    let mut up = Cluster::up();
    assert_eq!(stage_workers::find(up.pid(Role::TabletServer)), None);
}

/// The status of a call to a method that no worker has.
async fn call(channel: Channel) -> Code {
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.unwrap();
    let (path, codec) = (PathAndQuery::from_static("/stele.test.None/None"), tonic_prost::ProstCodec::<(), ()>::default());
    client.unary(Request::new(()), path, codec).await.unwrap_err().code()
}

#[test]
fn a_worker_accepts_only_callers_with_its_token_and_build() {
    let mut cluster = Cluster::three();
    let masters = [cluster.address(Role::Master)];
    stage_workers::wait_until_listed(&cluster.http(), 1);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.block_on(cluster_client::Cluster::connect(&masters, SystemClock::shared())).unwrap();
    let worker = wait_for("the worker in the catalog", || client.catalog().stage_workers.first().cloned());
    assert!(!cluster.http().get("/v1/admin/servers").to_string().contains(&worker.token));
    // This test is another executable than the worker.
    assert!(client.stage_workers().is_empty());
    runtime.block_on(async {
        let stranger = protocol::rpc::channel::connect(&protocol::rpc::net::Tcp::shared(), &worker.address).await.unwrap();
        assert_eq!(call(stranger).await, Code::Unauthenticated);
        assert_eq!(call(client.stage_channel(&worker.address).await.unwrap()).await, Code::Unavailable);
    });
}

#[test]
fn a_call_outlasts_a_worker_that_gets_no_cpu_for_eleven_seconds() {
    let mut cluster = Cluster::three();
    let masters = [cluster.address(Role::Master)];
    stage_workers::wait_until_listed(&cluster.http(), 1);
    let (pid, runtime) = (stage_workers::started(cluster.pid(Role::TabletServer)), tokio::runtime::Runtime::new().unwrap());
    let client = runtime.block_on(cluster_client::Cluster::connect(&masters, SystemClock::shared())).unwrap();
    let worker = wait_for("the worker in the catalog", || client.catalog().stage_workers.first().cloned());
    runtime.block_on(async {
        let channel = client.stage_channel(&worker.address).await.unwrap();
        call(channel.clone()).await;
        signal(pid, "STOP");
        wait_for("the worker to stop", || is_stopped(pid).then_some(()));
        // The connections to other roles close after 10 s without an answer.
        let ended = tokio::time::timeout(std::time::Duration::from_secs(11), call(channel)).await;
        signal(pid, "CONT");
        assert!(ended.is_err(), "the call has ended with {ended:?}");
    });
}

fn is_stopped(pid: u32) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap().contains(") T ")
}
