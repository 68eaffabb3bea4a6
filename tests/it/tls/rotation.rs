//! Changes of a running cluster: new certificates and a new CA under load, and the steps from plaintext to mutual TLS.

use super::harness::{ADMIN_TOKEN, ANY, Launcher, METRICS_TOKEN, SecureCluster, create_events, https, metric};
use crate::auth::harness::{issue, status};
use crate::support::tls::Certificates;
use crate::support::tools::lasting_address;
use crate::support::{Http, Running, cpu, stage_workers, wait_for};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, SystemTime};

const RELOADS: &str = "stele_tls_reloads_total{outcome=\"ok\"}";
const COUNT: &str = "select sum(n)::bigint as n from (select n % 3 as k, count(*) as n from raw.events group by 1)";

/// Writes and reads over new connections until `stop` closes. No request is retried.
fn load(http: &Http, written: &AtomicU64, stop: &Receiver<()>) {
    while stop.recv_timeout(Duration::from_millis(10)) == Err(RecvTimeoutError::Timeout) {
        let n = written.load(Ordering::Relaxed);
        let (status, answer) = http.ingest("raw.events", &format!(r#"{{"shard": {}, "n": {n}}}"#, n % 4)).unwrap();
        assert_eq!(status, 200, "{answer}");
        assert_eq!(http.get(&format!("/v1/tables/raw.events/rows?shard={}&n={n}", n % 4))["rows"].as_array().unwrap().len(), 1);
        written.store(n + 1, Ordering::Relaxed);
    }
}

/// Waits for more writes, and until a distributed query and the derived table show them.
fn wait_for_progress(http: &Http, written: &AtomicU64) {
    let rows = written.load(Ordering::Relaxed) + 10;
    wait_for("more writes", || (written.load(Ordering::Relaxed) >= rows).then_some(()));
    assert!(http.number(COUNT) >= rows);
    let derived = || http.number("/*+ tasks(0) */ select coalesce(sum(n), 0)::bigint as n from app.counts");
    wait_for("the derived table", || (derived() >= rows).then_some(()));
}

/// Changes files, and waits until `series` has grown in every process.
fn change(processes: &[Http], series: &str, edit: impl FnOnce()) {
    let before: Vec<f64> = processes.iter().map(|http| wait_for(series, || metric(http, series))).collect();
    edit();
    for (http, before) in processes.iter().zip(before) {
        wait_for(series, || (metric(http, series)? > before).then_some(()));
    }
}

#[test]
#[ignore = "long: run by .ci/long"]
fn certificates_and_their_ca_are_replaced_under_load() {
    cpu::heavy();
    let (mut cluster, next) = (SecureCluster::start(3, 2), Certificates::create());
    next.renew(&["--days", "500"]);
    let (certs, gateway) = (&cluster.launcher.certs, &cluster.gateway.address);
    let (old_ca, old_key) = (certs.read("ca.crt"), certs.read("cluster.key"));
    let both = format!("{old_ca}{}", next.read("ca.crt"));
    let roles = cluster.masters.iter().chain(&cluster.servers).chain([&cluster.gateway]);
    let mut processes: Vec<Http> = roles.map(|role| https(&role.address, &both, Some(METRICS_TOKEN))).collect();
    processes.extend(cluster.stage_workers().iter().map(|address| Http::with_token(&format!("http://{address}"), METRICS_TOKEN)));
    let (http, client, written) = (https(gateway, &both, Some(ADMIN_TOKEN)), https(gateway, &both, Some(ADMIN_TOKEN)), &AtomicU64::new(0));
    let install = |names: &[&str]| names.iter().for_each(|name| certs.write(name, &next.read(name)));
    let expiry = "stele_tls_certificate_expiry_timestamp_seconds{certificate=\"cluster\"}";

    std::thread::scope(|scope| {
        let (_running, stop) = mpsc::channel();
        scope.spawn(move || load(&client, written, &stop));
        change(&processes, expiry, || certs.renew(&["--days", "400"]));
        change(&processes, RELOADS, || certs.write("ca.crt", &both));
        // The keys do not match the certificates yet. The first query workers start in this state.
        change(&processes, "stele_tls_reloads_total{outcome=\"error\"}", || install(&["cluster.key", "server.key"]));
        wait_for_progress(&http, written);
        change(&processes, expiry, || install(&["server.crt", "cluster.crt"]));
        change(&processes, RELOADS, || install(&["ca.crt"]));
        wait_for_progress(&http, written);
    });
    let days = (metric(&processes[0], expiry).unwrap() - SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64()) / 86_400.0;
    assert!((499.0..=500.0).contains(&days), "{days}");
    assert!(https(gateway, &old_ca, None).try_get("/healthz").unwrap_err().contains("UnknownIssuer"));

    // New processes know only the new CA, so the others must show and accept the new certificate.
    cluster.gateway.end();
    cluster.gateway = cluster.launcher.start("gateway", ANY, &[]);
    let http = cluster.admin();
    stage_workers::wait_until_listed(&http, 2);
    assert!(http.sql(&format!("explain analyze {COUNT}")).iter().any(|row| row.to_string().contains("Stage 1")));
    assert_eq!(http.number(COUNT), written.load(Ordering::Relaxed));
    assert_eq!(http.number("select count(*) as n from system.runs where status = 'failed'"), 0);
    assert!(http.number("select count(*) as n from system.run_stages where stage like 'query stage%'") > 0);

    let logs = cluster.launcher.logs();
    assert!(logs.contains("previous contents stay in use"), "{logs}");
    for secret in [ADMIN_TOKEN, METRICS_TOKEN, old_key.lines().nth(2).unwrap(), next.read("cluster.key").lines().nth(2).unwrap()] {
        assert!(!logs.contains(secret));
    }
}

/// Writes row number `rows`, and reads all rows. Failed attempts appear in the output of a failed test.
fn write_and_read(http: &Http, rows: usize) {
    wait_for(&format!("write {rows}"), || match http.ingest("raw.events", &format!(r#"{{"shard": 0, "n": {rows}}}"#)) {
        Ok((200, _)) => Some(()),
        Ok((status @ (401 | 403), answer)) => panic!("write {rows} is refused with {status}: {answer}"),
        answer => {
            eprintln!("write {rows}: {answer:?}");
            None
        }
    });
    assert_eq!(http.get("/v1/tables/raw.events/rows?shard=0")["rows"].as_array().unwrap().len(), rows);
}

#[test]
fn roles_of_adjacent_steps_towards_authentication_work_together() {
    let mut launcher = Launcher::new();
    let mut master = launcher.start("master-0", &lasting_address(), &[]);
    launcher.masters.push(master.address.clone());
    let (mut server, mut gateway) = (launcher.start("tabletserver", &lasting_address(), &[]), launcher.start("gateway", ANY, &[]));
    let anonymous = |role: &Running| Http::new(&format!("http://{}", role.address));
    let client = |role: &Running, token: &str| Http::with_token(&format!("http://{}", role.address), token);
    create_events(&anonymous(&gateway));
    let mut rows = 0;
    let mut assert_serves = |http: Http| {
        rows += 1;
        write_and_read(&http, rows);
    };
    for mode in ["accept", "prefer", "require"] {
        launcher.options = [launcher.certs.cluster_options(), vec![format!("--cluster-tls-mode={mode}")]].concat();
        // The new tablet server calls an old master, and is called by an old gateway.
        for (name, role) in [("tabletserver", &mut server), ("master-0", &mut master)] {
            launcher.restart(name, role);
            assert_serves(anonymous(&gateway));
        }
        gateway = launcher.start("gateway", ANY, &[]);
    }

    let open_gateway = launcher.start("gateway-open", ANY, &["--auth=false"]);
    launcher.has_auth = true;
    launcher.restart("tabletserver", &mut server);
    assert_serves(anonymous(&gateway));
    launcher.restart("master-0", &mut master);
    // The gateways learn of authentication through the catalog, some time after the master has started.
    wait_for("the old gateway to require tokens", || (status(&anonymous(&gateway), "/v1/tables") == 401).then_some(()));
    wait_for("the open gateway's warning", || launcher.logs().contains("`auth` is false in a cluster").then_some(()));
    assert_serves(anonymous(&open_gateway));

    // The old gateway has no admin token file, so it accepts only API tokens.
    assert_eq!(status(&client(&gateway, ADMIN_TOKEN), "/v1/tables"), 401);
    let token = issue(&client(&master, ADMIN_TOKEN), "writer", &["admin"]);
    wait_for("the token to reach the old gateway", || (status(&client(&gateway, &token), "/v1/tables") == 200).then_some(()));
    assert_serves(client(&gateway, &token));

    gateway = launcher.start("gateway", ANY, &[]);
    assert_serves(client(&gateway, ADMIN_TOKEN));
    assert_eq!(status(&anonymous(&gateway), "/v1/tables"), 401);
}
