//! `/healthz` and `/readyz` describe their process, and a process whose disk fails exits.

use super::{load, probe, wait_for_readiness};
use crate::support::{Http, Many, Running, stele};
use std::process::Command;

#[test]
fn readiness_follows_the_master_quorum_and_not_the_tablets() {
    let mut cluster = Many::start(3, 1);
    let (gateway, server) = (cluster.gateway.address.clone(), cluster.servers[0].address.clone());
    let masters: Vec<_> = cluster.masters.iter().map(|master| master.address.clone()).collect();
    masters.iter().chain([&gateway, &server]).for_each(|address| wait_for_readiness(address, 200));
    assert_eq!(probe(&server, "/other"), 404);

    cluster.masters[1..].iter_mut().for_each(Running::kill);
    for address in [&masters[0], &server] {
        wait_for_readiness(address, 503);
        assert_eq!(probe(address, "/healthz"), 200);
    }
    // The gateway stays ready for as long as a tablet server serves without the masters.
    wait_for_readiness(&gateway, 200);

    cluster.servers[0].kill();
    wait_for_readiness(&gateway, 503);
    cluster.restart_master(1);
    let http = cluster.http();
    let closed = || http.get("/v1/cluster")["tablets"].as_array().unwrap().iter().all(|tablet| tablet["open"] == false);
    crate::support::wait_for("all tablets to close", || closed().then_some(()));
    [&masters[0], &masters[1], &gateway].into_iter().for_each(|address| wait_for_readiness(address, 200));
}

#[test]
fn up_exits_when_its_wal_cannot_grow_and_keeps_acknowledged_rows() {
    if !crate::support::tools::has("bash", "up_exits_when_its_wal_cannot_grow_and_keeps_acknowledged_rows") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let (data, log) = (dir.path().join("data"), dir.path().join("up.log"));
    let arguments = ["up", "--listen", "127.0.0.1:0", "--dir", data.to_str().unwrap()];
    // Writes beyond 8 MiB of a file fail, as on a full disk.
    let mut limited = Command::new("bash");
    limited.args(["-c", "trap '' XFSZ; ulimit -f 8192; exec \"$@\"", "bash"]).arg(stele().get_program()).args(arguments);
    let mut up = Running::start(&mut limited, &log);
    wait_for_readiness(&up.address, 200);
    let http = Http::new(&format!("http://{}", up.address));
    load(&http, 1, 1);
    let value = "x".repeat(200_000);
    let write = |k: &u64| http.ingest("raw.t", &format!("{{\"k\":{k},\"v\":\"{value}\"}}")).is_ok_and(|(status, _)| status == 200);
    let acknowledged = (1..100).take_while(write).count() as u64;
    assert_eq!(up.wait(), Some(1));
    let said = std::fs::read_to_string(&log).unwrap();
    assert!(said.contains("the tablet server has failed") && said.contains("cannot append to the log"), "{said}");

    let up = Running::start(stele().args(arguments), &log);
    wait_for_readiness(&up.address, 200);
    let http = Http::new(&format!("http://{}", up.address));
    assert_eq!(http.number(&format!("select count(*) from raw.t where k between 1 and {acknowledged}")), acknowledged);
}
