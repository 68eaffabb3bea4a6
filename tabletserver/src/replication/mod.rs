//! WAL replication on a tablet server: connects its own WAL to peers, and holds replicas of theirs.
//!
//! A server seals and deletes replicas whatever its own kind of WAL, because it may have restarted with another one.
//!
//! - `transport`: sends requests to replicas.
//! - `sealer`: carries out the leader's orders for a takeover.

mod sealer;
mod transport;

use common::ids::ServerId;
use common::metrics::Samples;
use common::store::SharedStore;
use common::{Error, Result};
use protocol::config::{LogKind, TabletServerConfig};
use protocol::rpc::Frame;
use protocol::rpc::master::wal::{WalOrders, WalPeer, WalReport};
use protocol::rpc::net::SharedNet;
use sealer::Sealer;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::replicated::{Peer, ReplicaDisk, ReplicaRequest, Replicas, Replication};
use storage::{EngineConfig, LogConfig};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use transport::RpcTransport;

/// How often idle replicas are compared with the object store.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(10);
/// After its start, a server is not ready for at most this long while replica sets are incomplete.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
/// At shutdown, the time for other servers to take this one out of their replica sets.
const RETIRE_TIMEOUT: Duration = Duration::from_secs(2);
const RETIRE_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_ZONE_BYTES: usize = 63;

/// One server's part in replicated WALs.
#[derive(Debug)]
pub struct WalReplication {
    local: Peer,
    /// With `log: replicated`.
    own: Option<Arc<Replication>>,
    transport: Arc<RpcTransport>,
    replicas: Arc<Replicas>,
    sealer: Sealer,
    store: SharedStore,
    is_regrouping: AtomicBool,
    started: Instant,
}

impl WalReplication {
    /// Finds the replicas on `disk`.
    ///
    /// # Errors
    /// `InvalidArgument` for a malformed zone, `Unavailable`.
    pub async fn open(
        config: &TabletServerConfig,
        (server, address): (ServerId, &str),
        disk: Arc<dyn ReplicaDisk>,
        net: &SharedNet,
        store: &SharedStore,
    ) -> Result<Self> {
        let zone = config.zone.clone().filter(|zone| !zone.is_empty());
        if let Some(zone) = zone.as_ref().filter(|zone| zone.len() > MAX_ZONE_BYTES || !zone.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(Error::invalid(format!("zone {zone:?}: use at most {MAX_ZONE_BYTES} ASCII characters, without spaces")));
        }
        let (local, replicas) = (Peer { server, address: address.to_owned(), zone }, Arc::new(Replicas::open(server, disk).await?));
        let transport = Arc::new(RpcTransport::new(net.clone(), server, replicas.clone()));
        let own = (config.log == LogKind::Replicated).then(|| Arc::new(Replication::new(transport.clone(), local.clone())));
        let (sealer, store) = (Sealer::new(replicas.clone(), store.clone()), store.clone());
        Ok(Self { local, own, transport, replicas, sealer, store, is_regrouping: AtomicBool::new(false), started: Instant::now() })
    }

    /// Gives the engine a replicated WAL, if the server has one.
    #[must_use]
    pub fn configure(&self, settings: EngineConfig) -> EngineConfig {
        EngineConfig { log: self.own.clone().map_or(settings.log, LogConfig::Replicated), ..settings }
    }

    /// Serves a request of another server's WAL.
    ///
    /// # Errors
    /// As [`Replicas::handle`]; `Corrupt`.
    pub async fn serve(&self, request: &Frame) -> Result<()> {
        self.replicas.handle(ReplicaRequest::decode(&request.record)?).await
    }

    /// The part of a heartbeat.
    #[must_use]
    pub fn report(&self) -> WalReport {
        let status = self.own.as_ref().map(|own| own.status());
        let replicas = status.as_ref().map(|status| status.replicas.iter().map(|(server, _)| *server).collect());
        WalReport { zone: self.local.zone.clone(), replicas, failures: status.unwrap_or_default().failures, seals: self.sealer.reports() }
    }

    /// Takes the leader's orders.
    pub fn follow(&self, orders: &WalOrders) {
        if let Some((own, peers)) = self.own.as_ref().zip(orders.peers.as_ref()) {
            self.transport.keep_only(peers);
            own.set_peers(peers.iter().cloned().map(|WalPeer { server, address, zone }| Peer { server, address, zone }).collect());
        }
        self.is_regrouping.store(orders.is_regrouping, Ordering::Release);
        self.sealer.follow(&orders.seals);
    }

    /// Seals and deletes replicas until it is dropped. It notifies `reportable` of progress that the leader waits for.
    pub async fn run(&self, reportable: &Notify) {
        let cleanup = async {
            loop {
                sleep(CLEANUP_INTERVAL).await;
                if let Err(e) = self.replicas.remove_obsolete(&self.store).await {
                    tracing::warn!(error = %e, "failed to delete obsolete WAL replicas; will retry");
                }
            }
        };
        futures::future::join(self.sealer.run(reportable), cleanup).await;
    }

    /// Holds up a rolling restart until the replica sets are whole again.
    ///
    /// # Errors
    /// `Unavailable`.
    pub fn check_joined(&self) -> Result<()> {
        if self.is_regrouping.load(Ordering::Acquire) && self.started.elapsed() < JOIN_TIMEOUT {
            return Err(Error::unavailable("the tablet server waits for the WAL replica sets to become whole"));
        }
        Ok(())
    }

    /// Leaves the replica sets of other servers.
    pub async fn retire(&self) {
        let began = Instant::now();
        while !self.replicas.retire() && began.elapsed() < RETIRE_TIMEOUT {
            sleep(RETIRE_POLL_INTERVAL).await;
        }
    }

    /// Runs the engine's purge, and adds the replica files that have outlasted it to the files that remain.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn purge_with(&self, purge: impl Future<Output = Result<Vec<String>>>) -> Result<Vec<String>> {
        let old = self.replicas.written_files().await;
        let mut remaining = purge.await?;
        // An owner that is alive offloads within a second.
        if !old.is_disjoint(&self.replicas.written_files().await) {
            sleep(CLEANUP_INTERVAL).await;
            self.replicas.remove_obsolete(&self.store).await?;
        }
        let left = self.replicas.written_files().await;
        remaining.extend(old.intersection(&left).map(|name| format!("replicas/{name} on tablet server {}", self.local.server)));
        Ok(remaining)
    }

    /// Adds the state of its own replicated WAL to a scrape.
    pub fn export_metrics(&self, samples: &mut Samples) {
        let Some(status) = self.own.as_ref().map(|own| own.status()) else { return };
        samples.gauge("stele_wal_replicas", "Working replicas of this server's WAL", &[], status.replicas.len() as f64);
        let lag = status.offload_lag.as_secs_f64();
        samples.gauge("stele_wal_offload_lag_seconds", "Age of the oldest WAL append that is not in the object store", &[], lag);
        for (server, bytes) in status.replicas {
            let replica = server.to_string();
            samples.gauge(
                "stele_wal_replica_lag_bytes",
                "WAL bytes that a replica has yet to sync",
                &[("replica", replica.as_str())],
                bytes as f64,
            );
        }
    }
}
