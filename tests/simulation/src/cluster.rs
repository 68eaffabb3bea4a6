//! The simulated hosts: starts masters, tablet servers, gateways with their clients, the object store and the operator.

use crate::clients::Client;
use crate::plan::{TABLE, host, zone_of};
use crate::world::{Busy, OPERATOR_HOST, PORT, Stage, World};
use crate::{commits, operator};
use cluster_client::Cluster;
use master::raft::Disk;
use protocol::config::{LogKind, MasterConfig, TabletServerConfig};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tabletserver::TabletServer;

/// The block cache size of a tablet server. It is smaller than the data, so that reads reach the object store.
const CACHE_BYTES: u64 = 64 << 10;

const READINESS_INTERVAL: Duration = Duration::from_millis(500);

const fn anywhere() -> SocketAddr {
    SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), PORT)
}

async fn master(world: Arc<World>, n: usize) -> turmoil::Result {
    let me = host("master", n);
    world.witness.begins(&me);
    let own = format!("{me}:{PORT}");
    // The first one founds the cluster, the others join it.
    let masters = if n == 1 { Vec::new() } else { world.master_addresses().into_iter().filter(|a| *a != own).collect() };
    let config = MasterConfig {
        advertise: Some(own),
        masters,
        automatic: world.plan.automatic,
        split_bytes: Some(world.plan.split_bytes),
        ..MasterConfig::new(anywhere(), world.folder.path().join(&me), String::new())
    };
    let volume = world.volumes[&me].open();
    let started = async {
        let disk = Disk::in_memory(volume)?;
        let env = world.surroundings(&me);
        if world.needs_restore.swap(false, Ordering::Relaxed) {
            master::restore_onto(&config, &disk, env.open_store("")?, &env.net, env.clock.now()).await?;
        }
        master::Running::start(config, disk, env).await
    };
    match started.await {
        Ok(running) => {
            let why = running.failed().await;
            world.end(&me, &why).await
        }
        Err(e) => world.end(&me, &e).await,
    }
}

async fn tablet_server(world: Arc<World>, n: usize) -> turmoil::Result {
    let me = host("server", n);
    world.witness.begins(&me);
    let config = TabletServerConfig {
        listen: anywhere(),
        advertise: Some(format!("{me}:{PORT}")),
        data_dir: world.folder.path().join(&me),
        store: String::new(),
        masters: world.master_addresses(),
        log: if world.plan.replicated { LogKind::Replicated } else { LogKind::Object },
        zone: Some(zone_of(&me).to_string()),
        memtable_bytes: world.plan.memtable_bytes,
        series_memtable_bytes: world.plan.memtable_bytes,
        replica_memtable_bytes: None,
        cache_bytes: CACHE_BYTES,
        disk_cache_bytes: Some(0),
        cache_dir: None,
        scrub_interval_seconds: 20,
        scrub_bytes_per_second: 16 << 20,
        wal_puts_per_second: 0,
        serve_without_masters_seconds: 300,
        stage_worker: false,
        stage_listen: None,
        self_metrics: false,
        stage_memory_bytes: None,
        spill_dir: None,
        spill_bytes: 0,
        tls: Default::default(),
    };
    match TabletServer::start_on(config, world.surroundings(&me), Some(Arc::new(world.replica_disks[&me].clone()))).await {
        Ok(server) => {
            let why = server.wait().await.err().unwrap_or_else(|| common::Error::internal("it was not told to end"));
            world.end(&me, &why).await
        }
        Err(e) => world.end(&me, &e).await,
    }
}

async fn gateway(world: Arc<World>, n: usize, seed: u64) -> turmoil::Result {
    let me = host("gateway", n);
    world.witness.begins(&me);
    let mut random = StdRng::seed_from_u64(seed ^ world.witness.life(&me));
    let mut stage = world.stage.subscribe();
    let cluster = loop {
        match Cluster::connect_in(&world.master_addresses(), &world.surroundings(&me), world.plan.hedge).await {
            Ok(cluster) => break cluster,
            Err(e) => world.note(&me, format_args!("no cluster yet: {e}")),
        }
    };
    tokio::spawn(watch_catalogs(world.clone(), cluster.clone()));
    tokio::spawn(cluster.clone().monitor_links(me.clone()));
    stage.wait_for(|stage| *stage >= Stage::Run).await?;
    while cluster.table(TABLE).is_err() {
        cluster.catalog_after(cluster.catalog().version).await;
    }
    for _ in 0..world.plan.commits.map_or(0, |_| commits::CLIENTS) {
        tokio::spawn(commits::client(world.clone(), me.clone(), cluster.clone(), random.random()));
    }
    let measures = !world.plan.promises.is_empty();
    for n in 0..world.plan.clients + usize::from(measures) {
        let client = Client::new(&world, &me, &cluster, random.random())?;
        let busy = Busy::new(&world);
        tokio::spawn(async move {
            if measures && n == 0 {
                client.measure().await
            } else {
                client.run().await
            }
            drop(busy);
        });
    }
    loop {
        if cluster.check_ready().await.is_err() {
            world.witness.seen().unready.push((me.clone(), crate::witness::now()));
        }
        tokio::time::sleep(READINESS_INTERVAL).await;
    }
}

async fn watch_catalogs(world: Arc<World>, cluster: Arc<Cluster>) {
    let mut catalog = cluster.catalog();
    loop {
        world.witness.shown(catalog.clone());
        catalog = cluster.catalog_after(catalog.version).await;
    }
}

/// Puts all hosts of a world into a simulation.
pub fn populate(sim: &mut turmoil::Sim<'_>, world: &Arc<World>, seed: u64) {
    let random = &mut StdRng::seed_from_u64(seed);
    let shared = world.clone();
    sim.host("store", move || {
        let world = shared.clone();
        async move {
            world.store.run().await;
            Ok(())
        }
    });
    for n in 1..=world.plan.masters {
        let world = world.clone();
        sim.host(host("master", n), move || master(world.clone(), n));
    }
    for n in 1..=world.plan.servers {
        let world = world.clone();
        sim.host(host("server", n), move || tablet_server(world.clone(), n));
    }
    for n in 1..=world.plan.gateways {
        let (world, seed) = (world.clone(), random.random());
        sim.host(host("gateway", n), move || gateway(world.clone(), n, seed));
    }
    let (world, seed) = (world.clone(), random.random());
    sim.client(OPERATOR_HOST, async move { Ok(operator::run(world, seed).await?) });
}
