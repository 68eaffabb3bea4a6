//! Tests of the tablet server lifecycle: startup, leases, fencing and shutdown.

use super::harness::{World, client, desired, read, scan, set, table, write};
use crate::TabletServer;
use common::ErrorKind;
use common::ids::{Epoch, Incarnation, ServerId};
use common::row::ReadSpec;
use common::schema::TableKind;
use common::time::{ManualClock, Micros, SystemClock};
use protocol::config::LogKind;
use protocol::rpc::master::TabletState;
use protocol::rpc::tablet::ReadAt;
use std::time::Duration;

#[tokio::test]
async fn the_next_life_on_a_folder_finds_everything() {
    everything_is_found_again(&World::new().await).await;
}

#[tokio::test]
async fn the_next_life_finds_everything_in_a_log_in_the_store() {
    let mut world = World::new().await;
    world.log = LogKind::Object;
    let (folder, logs) = (world.dir.path().join("server/log"), world.dir.path().join("store/log"));
    everything_is_found_again(&world).await;
    assert!(!folder.exists() && logs.exists());
}

async fn everything_is_found_again(world: &World) {
    let t = table(7, "raw.t", TableKind::Raw);
    let (server, mut c) = world.serve(&[&t], 1).await;
    assert_eq!((server.identity().server, server.identity().incarnation), (ServerId(1), Incarnation(1)));
    write(&mut c, &t, vec![set(&t, "a", 1)]).await.unwrap();
    server.shutdown().await.unwrap();
    let last = world.until(|r| r.tablets.iter().all(|t| t.state == TabletState::Closed)).await;
    assert_eq!(last.incarnation, Incarnation(1));

    let (server, mut c) = world.serve(&[&t], 2).await;
    assert_eq!((server.identity().server, server.identity().incarnation), (ServerId(1), Incarnation(2)));
    assert_eq!(scan(&mut c, &t, &["k", "n"], ReadAt::newest()).await.unwrap(), ["a 1"]);
    write(&mut c, &t, vec![set(&t, "b", 2)]).await.unwrap();
    // Fenced: nothing is flushed any more, so what comes is in the log alone.
    world.order(|said| said.fenced = true);
    assert_eq!(server.wait().await.unwrap_err().kind, ErrorKind::Fenced);
    world.order(|said| said.fenced = false);
    let (server, mut c) = world.serve(&[&t], 3).await;
    assert_eq!(server.identity().incarnation, Incarnation(3));
    assert_eq!(scan(&mut c, &t, &["k", "n"], ReadAt::newest()).await.unwrap(), ["a 1", "b 2"]);
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_folder_in_use_is_refused() {
    let world = World::new().await;
    let server = world.start().await;
    let e = TabletServer::start(world.config(), SystemClock::shared()).await.unwrap_err();
    assert_eq!(e.kind, ErrorKind::FailedPrecondition);
    assert!(e.message.contains("in use"), "{e}");
    server.shutdown().await.unwrap();
    world.start().await.shutdown().await.unwrap();
}

#[tokio::test]
async fn without_a_lease_nothing_is_served() {
    let world = World::new().await;
    let t = table(7, "raw.t", TableKind::Raw);
    let clock = ManualClock::at(Micros(1_000_000_000));
    let server = world.start_with(clock.clone()).await;
    world.order(|said| (said.tables, said.desired) = (vec![t.clone()], vec![desired(&t, 1)]));
    world.until_tablet(7, |_, state| *state == TabletState::Open).await;
    let mut c = client(&server).await;
    write(&mut c, &t, vec![set(&t, "a", 1)]).await.unwrap();

    world.order(|said| said.silent = true);
    clock.advance(Duration::from_secs(3));
    write(&mut c, &t, vec![set(&t, "a", 2)]).await.unwrap();
    assert_eq!(scan(&mut c, &t, &["k"], ReadAt::newest()).await.unwrap(), ["a"]);
    clock.advance(Duration::from_secs(303));
    for refused in [
        write(&mut c, &t, vec![set(&t, "b", 2)]).await.unwrap_err(),
        read(&mut c, &t, ReadSpec::default(), ReadAt::newest()).await.unwrap_err(),
        scan(&mut c, &t, &["k"], ReadAt::newest()).await.unwrap_err(),
    ] {
        assert_eq!(refused.kind, ErrorKind::NotMine);
        assert!(refused.is_retryable());
    }
    world.order(|said| said.silent = false);
    // Orders that answer a report from before the silence give no lease: as a gateway does, ask until there is one.
    let rows = loop {
        match scan(&mut c, &t, &["k"], ReadAt::newest()).await {
            Ok(rows) => break rows,
            Err(e) => assert_eq!(e.kind, ErrorKind::NotMine, "{e}"),
        }
    };
    assert_eq!(rows, ["a"]);
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_tablet_that_does_not_open_is_reported_with_the_reason() {
    let world = World::new().await;
    let t = table(7, "raw.t", TableKind::Raw);
    let (server, _) = world.serve(&[&t], 5).await;
    server.shutdown().await.unwrap();
    let server = world.start().await;
    world.order(|said| (said.tables, said.desired) = (vec![t.clone()], vec![desired(&t, 4)]));
    let failed = |state: &TabletState| matches!(state, TabletState::Failed { reason } if !reason.is_empty());
    world.until_tablet(7, |epoch, state| epoch == 4 && failed(state)).await;
    world.order(|said| said.desired = vec![desired(&t, 6)]);
    world.until_tablet(7, |epoch, state| epoch == 6 && *state == TabletState::Open).await;
    server.shutdown().await.unwrap();
}

#[test]
fn the_heartbeat_does_not_outlive_the_runtime_of_its_server() {
    let (clock, runtime) = (SystemClock::shared(), tokio::runtime::Runtime::new().unwrap());
    let server = runtime.block_on(async { World::new().await.start_with(clock.clone()).await });
    drop(runtime);
    drop(server);
    // It holds the clock as long as it looks for a master, who may be another cluster's at that address by then.
    for _ in 0..2_000 {
        if std::sync::Arc::strong_count(&clock) == 1 {
            return;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    panic!("the heartbeat goes on");
}

#[tokio::test]
async fn a_tablet_whose_manifest_is_missing_or_outdated_does_not_open() {
    let world = World::new().await;
    let t = table(7, "raw.t", TableKind::Raw);
    let server = world.start().await;
    let order = |epoch, manifest_epoch| {
        let tablet = protocol::rpc::master::DesiredTablet { manifest_epoch, ..desired(&t, epoch) };
        world.order(|said| (said.tables, said.desired) = (vec![t.clone()], vec![tablet]));
    };
    let failed = |state: &TabletState, words: &str| matches!(state, TabletState::Failed { reason } if reason.contains(words));
    order(1, Some(Epoch(0)));
    world.until_tablet(7, |_, state| failed(state, "has no manifest")).await;
    assert!(!world.dir.path().join("store/tablets").exists());
    order(2, None);
    world.until_tablet(7, |epoch, state| epoch == 2 && *state == TabletState::Open).await;
    order(4, Some(Epoch(3)));
    world.until_tablet(7, |_, state| failed(state, "newest manifest has epoch 2")).await;
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn calls_from_another_cluster_are_rejected() {
    let world = World::new().await;
    let t = table(7, "raw.t", TableKind::Raw);
    let (server, _) = world.serve(&[&t], 1).await;
    let client_of = |cluster: &str| {
        let net = protocol::rpc::peer_check::bind(protocol::rpc::net::Tcp::shared(), cluster.into());
        super::harness::Client::new(protocol::rpc::channel::lazy(&net, &server.local_addr().to_string()).unwrap())
    };
    let e = write(&mut client_of("other"), &t, vec![set(&t, "a", 1)]).await.unwrap_err();
    assert!(e.kind == ErrorKind::NotMine && e.message.contains("belongs to cluster test"), "{e}");
    write(&mut client_of("test"), &t, vec![set(&t, "b", 2)]).await.unwrap();
    assert_eq!(scan(&mut client_of("test"), &t, &["k"], ReadAt::newest()).await.unwrap(), ["b"]);
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn the_disk_cache_is_in_cache_dir() {
    let world = World::new().await;
    let (mut config, cache_dir) = (world.config(), world.dir.path().join("scratch"));
    (config.cache_dir, config.disk_cache_bytes) = (Some(cache_dir.clone()), Some(64 << 20));
    let server = TabletServer::start(config, SystemClock::shared()).await.unwrap();
    assert!(std::fs::read_dir(cache_dir.join("stele-cache-0")).unwrap().count() > 1, "only the lock file exists");
    assert!(!world.dir.path().join("server/cache").exists());
    server.shutdown().await.unwrap();
}
