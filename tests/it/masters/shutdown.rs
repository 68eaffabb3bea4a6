//! Graceful shutdown of masters and tablet servers under reads and writes: no request fails.

use super::stateful_set::{Gateway, StatefulSet};
use crate::support::writers::{check, create_table, line};
use crate::support::{Finished, Http, stele, wait_for};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// A client that writes, reads and asks the master in turn. Its thread panics at the first failed request.
struct Load {
    rows: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Load {
    fn start(gateway: &Gateway) -> Self {
        create_table(&gateway.http);
        let (rows, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        let (url, written, stopped) = (gateway.url.clone(), rows.clone(), stop.clone());
        let thread = std::thread::spawn(move || {
            let http = Http::new(&url);
            while !stopped.load(Ordering::SeqCst) {
                let (status, answer) = http.ingest("raw.killed", &line(written.load(Ordering::SeqCst))).unwrap();
                assert_eq!(status, 200, "{answer}");
                for path in ["/v1/tables/raw.killed/rows?limit=1", "/v1/admin/servers"] {
                    let (status, answer) = http.try_get(path).unwrap();
                    assert_eq!(status, 200, "{path}: {answer}");
                }
                written.fetch_add(1, Ordering::SeqCst);
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        let load = Self { rows, stop, thread };
        load.wait_for_more();
        load
    }

    fn wait_for_more(&self) {
        let due = self.rows.load(Ordering::SeqCst) + 4;
        wait_for("more rows", || {
            assert!(!self.thread.is_finished(), "a request has failed");
            (self.rows.load(Ordering::SeqCst) >= due).then_some(())
        });
    }

    /// Stops, and checks that every row is stored.
    fn finish(self, gateway: &Gateway) {
        self.wait_for_more();
        self.stop.store(true, Ordering::SeqCst);
        self.thread.join().unwrap();
        check(&gateway.http, &(0..self.rows.load(Ordering::SeqCst)).collect::<Vec<_>>());
    }
}

#[test]
fn a_leader_transfers_leadership_on_sigterm() {
    // With five voters, the successor needs the vote of a follower that has just heard the old leader.
    let mut set = StatefulSet::ready(5);
    let (_server, gateway) = (set.tablet_server(0, "object"), set.gateway());
    let load = Load::start(&gateway);
    for _ in 0..2 {
        let leader = set.leader(&gateway);
        set.terminate(leader..leader + 1);
        assert!(set.log(leader).contains("transferred leadership"), "{}", set.log(leader));
        load.wait_for_more();
        set.start([leader]);
        set.wait_ready([leader]);
    }
    load.finish(&gateway);
    assert_eq!(gateway.list("servers").unwrap()[0]["incarnation"], 1, "the tablet server has lost its lease");
}

#[test]
fn tablet_servers_with_a_wal_in_the_store_hand_over_all_tablets() {
    let (set, log) = (StatefulSet::ready(1), "object");
    let mut servers: Vec<_> = (0..3).map(|n| set.tablet_server(n, log)).collect();
    let gateway = set.gateway();
    let load = Load::start(&gateway);
    for n in (0..3).rev() {
        servers[n].end();
        servers[n] = set.tablet_server(n, log);
        load.wait_for_more();
    }
    // Server 0 restarted last, so it has no tablets and the other two have all of them.
    servers[1..].iter().for_each(|server| server.signal("TERM"));
    for server in &mut servers[1..] {
        assert_eq!(server.wait(), Some(0));
    }
    let listed = gateway.list("servers").unwrap();
    assert!(listed.iter().all(|server| server["tablets"] == 0 || server["address"] == servers[0].address), "{listed:?}");
    load.finish(&gateway);
    wait_for("stopped servers to leave the list", || gateway.list("servers").filter(|listed| listed.len() == 1));
}

#[test]
fn a_drained_tablet_server_with_a_wal_on_disk_can_leave() {
    let set = StatefulSet::ready(1);
    let (mut leaving, gateway) = (set.tablet_server(0, "disk"), set.gateway());
    let load = Load::start(&gateway);
    let _staying = set.tablet_server(1, "disk");
    Finished::of(stele().args(["admin", "drain", "1", "--url", &gateway.url])).ok();
    wait_for("an empty server", || gateway.list("servers").filter(|listed| listed.iter().any(|s| s["id"] == 1 && s["tablets"] == 0)));
    leaving.end();
    load.finish(&gateway);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn a_stopped_server_is_not_drained_until_it_has_replayed_its_wal_on_disk() {
    let set = StatefulSet::ready(1);
    let (mut stopped, gateway) = (set.tablet_server(0, "disk"), set.gateway());
    create_table(&gateway.http);
    assert_eq!(gateway.http.ingest("raw.killed", &line(0)).unwrap().0, 200);
    let _staying = set.tablet_server(1, "disk");
    stopped.kill();
    let waiting = wait_for("waiting tablets", || gateway.list("tablets").filter(|all| all.iter().all(|t| t["state"] == "waiting")));
    assert!(waiting.iter().all(|t| t["waits_for_server"] == 1), "{waiting:?}");
    let listed = gateway.list("servers").unwrap();
    assert!(listed[0]["id"] == 1 && listed[0]["live"] == false && listed[0]["waiting_tablets"] == waiting.len(), "{listed:?}");
    let drain = || Finished::of(stele().args(["admin", "drain", "1", "--url", &gateway.url]));
    drain().fails_with(&["server 1 is stopped", "start the server on it"]);

    let mut returned = set.tablet_server(0, "disk");
    drain().ok();
    returned.end();
    wait_for("moved tablets", || gateway.list("tablets").filter(|all| all.iter().all(|t| t["server"] == 2 && t["state"] == "open")));
    check(&gateway.http, &[0]);
}

#[test]
fn a_killed_tablet_server_is_replaced_at_its_address_with_an_empty_folder() {
    let set = StatefulSet::ready(1);
    let (mut server, gateway) = (set.tablet_server(0, "object"), set.gateway());
    let load = Load::start(&gateway);
    server.kill();
    let _replacement = set.tablet_server(0, "object");
    load.finish(&gateway);
    let listed = gateway.list("servers").unwrap();
    assert!(listed.len() == 1 && listed[0]["id"] == 2, "{listed:?}");
}
