//! Tests of manual flushes and compactions, and of the reported state of the LSM tree.

use super::harness::{World, desired, scan, set, table, write};
use crate::heat::Recorder;
use crate::host::{Host, Outcomes};
use crate::lease::LeaseGuard;
use crate::maintenance::MaintenanceQueue;
use crate::reconcile_plan::{AssignedTablet, AssignedTablets};
use crate::registry::Registry;
use crate::replication::WalReplication;
use common::ids::{Epoch, Incarnation, ProcedureId, ServerId, TabletId};
use common::key::KeyRange;
use common::schema::TableKind;
use common::store::{DurableLocal, SharedStore};
use common::time::SystemClock;
use parking_lot::Mutex;
use protocol::rpc::master::{DesiredTablet, Maintenance, SplitBy, TabletReport, TabletState};
use protocol::rpc::net::Tcp;
use protocol::rpc::tablet::ReadAt;
use protocol::runtime::RuntimeEnv;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use storage::replicated::ReplicaFolder;
use storage::{Engine, EngineConfig, TabletOpen};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Requests `work` on the only tablet, and returns the report that answers it.
async fn maintain(world: &World, procedure: u64, work: Maintenance) -> TabletReport {
    world.order(|said| said.desired[0].maintenance = Some((ProcedureId(procedure), work)));
    answer(world, procedure).await
}

async fn answer(world: &World, procedure: u64) -> TabletReport {
    let answers = |report: &TabletReport| report.maintained.as_ref().is_some_and(|done| done.procedure == ProcedureId(procedure));
    world.until(|received| received.tablets.iter().any(answers)).await.tablets.remove(0)
}

/// The error, the number of SSTables and of sorted runs, and the bytes in memtables.
fn outcome(report: TabletReport) -> (Option<String>, u64, u64, u64) {
    let storage = report.storage.unwrap();
    (report.maintained.unwrap().error, storage.sstables, storage.sorted_runs, storage.memtable_bytes)
}

#[tokio::test]
async fn flushes_and_compactions_change_the_reported_lsm_tree() {
    let (world, t) = (World::new().await, table(7, "raw.t", TableKind::Raw));
    let (server, mut c) = world.serve(&[&t], 1).await;
    assert_eq!(outcome(maintain(&world, 1, Maintenance::Compact).await), (None, 0, 0, 0), "an empty tablet");
    for n in 1..=2 {
        write(&mut c, &t, vec![set(&t, "a", 1)]).await.unwrap();
        assert_eq!(outcome(maintain(&world, 1 + n, Maintenance::Flush).await), (None, n, n, 0));
    }
    write(&mut c, &t, vec![set(&t, "b", 2)]).await.unwrap();
    let compacted = maintain(&world, 4, Maintenance::Compact).await;
    assert_eq!(outcome(compacted.clone()), (None, 1, 1, 0));
    assert_eq!(scan(&mut c, &t, &["k", "n"], ReadAt::newest()).await.unwrap(), ["a 1", "b 2"]);
    let seen = world.until(|_| true).await.sequence;
    assert_eq!(world.until(|received| received.sequence > seen + 1).await.tablets[0].storage, compacted.storage, "constant while idle");
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_request_runs_once_per_epoch() {
    let (world, t) = (World::new().await, table(7, "raw.t", TableKind::Raw));
    let (server, mut c) = world.serve(&[&t], 1).await;
    maintain(&world, 1, Maintenance::Compact).await;
    write(&mut c, &t, vec![set(&t, "a", 1)]).await.unwrap();
    world.order(|said| said.desired[0].split = Some(SplitBy::Size));
    let seen = world.until(|received| received.tablets[0].split.is_some()).await.sequence;
    assert_eq!(world.until(|received| received.sequence > seen).await.tablets[0].storage.unwrap().sstables, 0);
    world.order(|said| said.desired[0].epoch = Epoch(2));
    world.until_tablet(7, |epoch, state| epoch == 2 && *state == TabletState::Open).await;
    assert_eq!(outcome(answer(&world, 1).await), (None, 1, 1, 0));
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_failed_flush_is_reported_with_its_error() {
    let (world, t) = (World::new().await, table(7, "raw.t", TableKind::Raw));
    let (server, mut c) = world.serve(&[&t], 1).await;
    write(&mut c, &t, vec![set(&t, "a", 1)]).await.unwrap();
    let folder = world.dir.path().join("store/tablets/7/sst");
    std::fs::write(&folder, "a file in place of the folder").unwrap();
    let (error, sstables, ..) = outcome(maintain(&world, 1, Maintenance::Flush).await);
    assert!(error.is_some() && sstables == 0, "{error:?}");
    std::fs::remove_file(&folder).unwrap();
    assert_eq!(outcome(maintain(&world, 2, Maintenance::Flush).await), (None, 1, 1, 0));
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_withdrawn_request_does_not_start() {
    let (dir, clock, t) = (tempfile::tempdir().unwrap(), SystemClock::shared(), Arc::new(table(7, "raw.t", TableKind::Raw)));
    let store: SharedStore = Arc::new(DurableLocal::open(&dir.path().join("store")).unwrap());
    let (settings, disk) = (World::new().await.config(), Arc::new(ReplicaFolder(dir.path().join("replicas"))));
    let replication = WalReplication::open(&settings, (ServerId(1), "127.0.0.1:0"), disk, &Tcp::shared(), &store).await.unwrap();
    let config = EngineConfig::new(ServerId(1), Incarnation(1), store, dir.path().join("log"), clock.clone());
    let host = Arc::new(Host {
        outcomes: Outcomes::new(Vec::new(), RuntimeEnv::machine(common::time::SystemClock::shared())),
        engine: Engine::open(config).await.unwrap(),
        registry: Registry::default(),
        lease: LeaseGuard::new(ServerId(1), clock.clone(), std::time::Duration::ZERO),
        volume: crate::volume::Volume::default(),
        clock,
        leaving: AtomicBool::default(),
        others: AtomicBool::default(),
        assigning: AtomicBool::default(),
        heat: Recorder::default(),
        telemetry: Mutex::default(),
        store_probe: Default::default(),
        assessment: Mutex::default(),
        read_replicas: Default::default(),
        replication,
    });
    let open = TabletOpen {
        tablet: TabletId(7),
        range: KeyRange::ALL,
        epoch: Epoch(1),
        table: t.clone(),
        pin: None,
        age_hold: None,
        log_fence: None,
    };
    let tablet = host.engine.open_tablet(open).await.unwrap();
    host.registry.begin_open(TabletId(7), Epoch(1));
    host.registry.opened(tablet.clone(), &desired(&t, 1));
    tablet.write(vec![set(&t, "a", 1)], None).await.unwrap();

    let assigned = |maintenance| AssignedTablet { desired: DesiredTablet { maintenance, ..desired(&t, 1) }, table: t.clone() };
    let requested = assigned(Some((ProcedureId(1), Maintenance::Flush)));
    let before = AssignedTablets::unit(TabletId(7), requested.clone());
    let (orders, assignments) = watch::channel(Some(Arc::new(before.clone())));
    MaintenanceQueue::new(host.clone(), assignments, CancellationToken::new()).enqueue(&before);
    // The runtime has one thread, so the queued task has not run yet.
    orders.send_replace(Some(Arc::new(AssignedTablets::unit(TabletId(7), assigned(None)))));
    let released = async {
        while host.registry.begin_maintenance(&requested, ProcedureId(1)).is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), released).await.unwrap();
    assert_eq!(tablet.stats().sstables, 0);
    host.engine.shutdown().await.unwrap();
}
