//! One tablet server: starts its parts in order and ends them in the opposite one.

use crate::bootstrap;
use crate::cache_folder::CacheFolder;
use crate::engine_settings::engine_settings;
use crate::heartbeat::{Heartbeat, Mailbox, Masters, Reporter};
use crate::host::{Host, Outcomes};
use crate::identity::{DataDir, Identity};
use crate::lease::LeaseGuard;
use crate::read_replicas::{Followers, ReadReplicas};
use crate::readiness::ServerReadiness;
use crate::reconcile_plan::AssignedTablets;
use crate::reconciler;
use crate::registry::Registry;
use crate::replication::WalReplication;
use crate::service::TabletsService;
use crate::service::sweep_transactions;
use crate::succession::{self, Holder};
use crate::volume::Volume;
use common::identity::ClusterId;
use common::ids::ServerId;
use common::metrics::Collector;
use common::metrics::resources::{ResourceMonitor, Volumes};
use common::store::SharedStore;
use common::threads::Threads;
use common::time::SharedClock;
use common::{Error, Result, limits};
use protocol::catalog::StageWorkerReport;
use protocol::config::{LogKind, TabletServerConfig};
use protocol::links::StoreHints;
use protocol::rpc::channel::{MAX_FRAME_BYTES, STAGE_KEEP_ALIVE_TIMEOUT};
use protocol::rpc::in_process::LocalService;
use protocol::rpc::ingress::IngressLayer;
use protocol::rpc::net::Listening;
use protocol::rpc::peer_check;
use protocol::rpc::tablets_service::tablets_server::TabletsServer;
use protocol::runtime::RuntimeEnv;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::Engine;
use storage::replicated::{ReplicaDisk, ReplicaFolder};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::Server;

/// At shutdown, the time to hand tablets over or flush memtables while still serving. Little work then remains once serving stops.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(8);
/// At shutdown, the time for tablets that are opening or closing to finish.
const RECONCILER_STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// At shutdown, the time for in-flight requests to finish.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(4);
/// At shutdown, the time to flush and close all tablets.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(9);
/// At shutdown, the time for the master to acknowledge that all tablets are closed.
const FINAL_REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// At shutdown, the time for the WAL to write its pending records.
const WAL_CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time after which a process supervisor kills a process that is shutting down.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(30);
const _: () = {
    let steps = HANDOVER_TIMEOUT.as_secs()
        + RECONCILER_STOP_TIMEOUT.as_secs()
        + DRAIN_TIMEOUT.as_secs()
        + CLOSE_TIMEOUT.as_secs()
        + FINAL_REPORT_TIMEOUT.as_secs()
        + WAL_CLOSE_TIMEOUT.as_secs();
    assert!(steps < SHUTDOWN_GRACE_PERIOD.as_secs());
};
/// The interval between pings. The scans of a client that does not answer are ended. That client may be a stage worker.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Bytes that all writes of one connection may have in flight.
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;
/// Calls that a client may cancel before they are accepted, as hedged reads do during a pause. More close its connection.
const MAX_CANCELLED_CALLS: usize = 4096;
/// How often a shutdown checks whether other servers have taken over the tablets.
const HANDOVER_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often the WAL is checked for a failure.
const WAL_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How often a shutdown tries to close a tablet whose flush fails.
const MAX_CLOSE_ATTEMPTS: u32 = 3;

/// A running tablet server. Dropped, it ends as by [`TabletServer::shutdown`], but nobody waits for that.
#[derive(Debug)]
pub struct TabletServer {
    local_addr: SocketAddr,
    identity: Identity,
    cluster: ClusterId,
    /// Read by each heartbeat.
    stage_worker: watch::Sender<Option<StageWorkerReport>>,
    /// Cancelled: end cleanly.
    stop: CancellationToken,
    /// How it ended, once it has.
    ended: watch::Receiver<Option<Result<()>>>,
}

/// All that runs, in the hands of the task that ends it.
struct Parts {
    host: Arc<Host>,
    /// Another process may take the folder once this is dropped.
    data: DataDir,
    /// Locked until the engine has shut down.
    _cache: Option<CacheFolder>,
    _metrics: Collector,
    /// Stops the reconciler.
    stop_reconciler: CancellationToken,
    reconciler_task: JoinHandle<()>,
    /// Stops the heartbeat and the telemetry task.
    stop_heartbeat: CancellationToken,
    /// Stops the heartbeat when the runtime is dropped, because the heartbeat has its own thread.
    _heartbeat_guard: DropGuard,
    heartbeat: oneshot::Receiver<Result<()>>,
    progress: watch::Receiver<(u64, u64)>,
    drain: oneshot::Sender<()>,
    rpc: JoinHandle<Result<()>>,
}

impl TabletServer {
    /// Starts a life on the configured folder: listens, and holds what the master orders as soon as it does.
    /// On an empty folder it first waits for a master to give it an id.
    ///
    /// # Errors
    /// `FailedPrecondition` if the folder is in use, the object store is not sound, or store, folder and masters are not of
    /// one cluster, `InvalidArgument` for a
    /// configuration that cannot work, `Unavailable` if store, folder, address or masters are out of reach.
    pub async fn start(config: TabletServerConfig, clock: SharedClock) -> Result<Self> {
        Self::start_in(config, RuntimeEnv::machine(clock)).await
    }

    /// As [`Self::start`], in the given runtime environment.
    ///
    /// # Errors
    /// As there.
    pub async fn start_in(config: TabletServerConfig, env: RuntimeEnv) -> Result<Self> {
        Self::start_on(config, env, None).await
    }

    /// As [`Self::start_in`]. With `disk`, the WAL replicas are there and not in the data folder.
    ///
    /// # Errors
    /// As there.
    pub async fn start_on(config: TabletServerConfig, env: RuntimeEnv, disk: Option<Arc<dyn ReplicaDisk>>) -> Result<Self> {
        if config.scrub_bytes_per_second == 0 {
            return Err(Error::invalid(
                "scrub_bytes_per_second is 0: set a rate, or disable background scrubs with scrub_interval_seconds: 0",
            ));
        }
        let volumes = Volumes::new(&config.data_dir, &config.store);
        let data = DataDir::take(&config.data_dir)?;
        let cache = config.cache_dir.as_deref().map(CacheFolder::take).transpose()?;
        let (store, cluster) = bootstrap::open_store(&config, &env, &data).await?;
        let env = RuntimeEnv { net: peer_check::bind(env.net.clone(), cluster.clone()), ..env };
        if !env.owns_store {
            succession::admit(&config, &env.net, &data, &store).await?;
        }
        let taken = |e| Error::unavailable(format!("cannot listen on {}: {e}", config.listen));
        let listening = env.net.listen(config.listen).await.map_err(taken)?;
        let local_addr = listening.address;
        let address = advertised(&config, local_addr)?;
        let server = match data.identity()? {
            Some(known) => known.server,
            None => bootstrap::register(&config, &env, &store).await?,
        };
        let holder = if env.owns_store { None } else { Some(Holder::take(&data, &store, server, &address, env.threads).await?) };
        let (identity, claim) = (data.begin_incarnation(server, &cluster)?, if env.owns_store { None } else { data.claim()? });
        tracing::info!(server = server.0, incarnation = identity.incarnation.0, %local_addr, "tablet server starts");
        let probed_store = env.has_remote_store(&config.store).then(|| store.clone());
        let disk = disk.unwrap_or_else(|| Arc::new(ReplicaFolder(data.replica_dir())));
        let replication = WalReplication::open(&config, (server, &address), disk, &env.net, &store).await?;
        let settings = engine_settings(&config, &identity, &cluster, store, &data, cache.as_ref(), &env);
        let engine = Engine::open(replication.configure(settings)).await?;
        let outcomes = Outcomes::new(config.masters.clone(), env.clone());
        let RuntimeEnv { clock, net, threads, .. } = env;
        let (lease, registry) =
            (LeaseGuard::new(server, clock.clone(), Duration::from_secs(config.serve_without_masters_seconds)), Registry::default());
        let (leaving, others, assigning) = (AtomicBool::new(false), AtomicBool::new(false), AtomicBool::new(true));
        let volume = Volume::of(&config);
        let (heat, telemetry, store_probe, assessment) = Default::default();
        let host = Arc::new(Host {
            engine,
            registry,
            lease,
            volume,
            replication,
            read_replicas: ReadReplicas::new(&config),
            outcomes,
            clock,
            leaving,
            others,
            assigning,
            heat,
            telemetry,
            store_probe,
            assessment,
        });
        let (stage_worker, reported) = watch::channel(None);
        let (log, masters) = (if config.log == LogKind::Disk { LogKind::Disk } else { LogKind::Object }, config.masters);
        let reporter = Reporter { identity: identity.clone(), claim, address, log, masters, net, stage_worker: reported };
        let parts = Parts::start(host, (data, volumes), cache, reporter, listening, threads, cluster.clone())?;
        if let Some(store) = probed_store {
            tokio::spawn(parts.stop_heartbeat.clone().run_until_cancelled_owned(probe_store(parts.host.clone(), store, server)));
        }
        let (stop, (tell, ended)) = (CancellationToken::new(), watch::channel(None));
        tokio::spawn(supervise(parts, holder, stop.clone(), tell));
        Ok(Self { local_addr, identity, cluster, stage_worker, stop, ended })
    }

    /// The cluster that it belongs to.
    #[must_use]
    pub fn cluster(&self) -> &ClusterId {
        &self.cluster
    }

    /// The state of the stage worker that heartbeats report. The caller runs that process, and keeps the value current.
    #[must_use]
    pub fn stage_worker(&self) -> watch::Sender<Option<StageWorkerReport>> {
        self.stage_worker.clone()
    }

    /// Where its RPC listens.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Who it is.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Closes all tablets, reports them closed and ends. Tablets that cannot be flushed stay in the log.
    ///
    /// # Errors
    /// As the engine's shutdown; `Fenced` if it had ended by itself.
    pub async fn shutdown(self) -> Result<()> {
        self.stop.cancel();
        self.wait().await
    }

    /// Resolves when it has ended, which without [`TabletServer::shutdown`] it does only if it must.
    ///
    /// # Errors
    /// `Fenced` if the master has ended this life: start another one. Else why a part of it failed.
    pub async fn wait(&self) -> Result<()> {
        let mut ended = self.ended.clone();
        match ended.wait_for(Option::is_some).await {
            Ok(how) => how.clone().unwrap_or(Ok(())),
            Err(_) => Err(Error::internal("the tablet server's supervisor has failed")),
        }
    }
}

impl Drop for TabletServer {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

fn advertised(config: &TabletServerConfig, local: SocketAddr) -> Result<String> {
    match &config.advertise {
        Some(address) => Ok(address.clone()),
        None if local.ip().is_unspecified() => {
            Err(Error::invalid(format!("listen {local} is not an address that others can reach: set advertise to host:port")))
        }
        None => Ok(local.to_string()),
    }
}

impl Parts {
    fn start(
        host: Arc<Host>,
        (data, volumes): (DataDir, Volumes),
        cache: Option<CacheFolder>,
        reporter: Reporter,
        listening: Listening,
        threads: Threads,
        cluster: ClusterId,
    ) -> Result<Self> {
        let (desired, assignments) = watch::channel::<Option<Arc<AssignedTablets>>>(None);
        let (progress, progressed) = watch::channel((0, 0));
        let (drain, drained) = oneshot::channel();
        let (stop_reconciler, stop_heartbeat) = (CancellationToken::new(), CancellationToken::new());
        let service = TabletsServer::new(TabletsService::new(host.clone(), threads)?)
            .max_decoding_message_size(limits::MAX_RPC_MESSAGE_BYTES)
            .max_encoding_message_size(protocol::rpc::tablet::MAX_PAGE_MESSAGE_BYTES);
        let readiness = Arc::new(ServerReadiness::new(Arc::downgrade(&host), assignments.clone()));
        tokio::spawn(readiness.clone().await_recovery());
        let ingress = IngressLayer { cluster, readiness };
        let offer = reporter
            .net
            .local_services()
            .map(|offers| offers.register(reporter.address.clone(), LocalService::new(service.clone()), ingress.readiness.clone()))
            .map(|offer| offer.with_rows(host.clone(), host.clone()));
        let rpc = tokio::spawn(async move {
            let mut server = Server::builder()
                .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
                .http2_keepalive_timeout(Some(STAGE_KEEP_ALIVE_TIMEOUT))
                .max_frame_size(MAX_FRAME_BYTES)
                .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                .http2_max_pending_accept_reset_streams(Some(MAX_CANCELLED_CALLS))
                .accept_http1(true)
                .layer(ingress);
            let served = server.add_service(service).serve_with_incoming_shutdown(listening.incoming, async {
                // A dropped sender says the same.
                let _ = drained.await;
                drop(offer);
            });
            served.await.map_err(|e| Error::unavailable(format!("rpc listener: {e}")))
        });
        let masters = Arc::new(Masters::new(reporter.net.clone(), reporter.masters.clone()));
        let followers = Followers::new(reporter.identity.server, host.engine.clone(), host.clock.clone(), reporter.net.clone());
        tokio::spawn(keep_read_replicas(host.clone(), followers, stop_heartbeat.clone()));
        let heartbeat = Heartbeat::new(host.clone(), reporter, Mailbox::new(desired, progress));
        let heartbeat = heartbeat.spawn(threads, stop_heartbeat.clone())?;
        let monitor = (threads == Threads::Own).then(|| ResourceMonitor::new(volumes.clone()));
        let holder = host.clone();
        let replicas = async move { holder.replication.run(&holder.registry.reportable).await };
        tokio::spawn(stop_heartbeat.clone().run_until_cancelled_owned(replicas));
        tokio::spawn(stop_heartbeat.clone().run_until_cancelled_owned(sweep_transactions(host.clone())));
        crate::telemetry::spawn(host.clone(), monitor, stop_heartbeat.clone());
        Ok(Self {
            reconciler_task: tokio::spawn(reconciler::run(host.clone(), masters, assignments, stop_reconciler.clone())),
            heartbeat,
            progress: progressed,
            _metrics: crate::metrics::export(Arc::downgrade(&host), volumes),
            host,
            data,
            _cache: cache,
            stop_reconciler,
            _heartbeat_guard: stop_heartbeat.clone().drop_guard(),
            stop_heartbeat,
            drain,
            rpc,
        })
    }

    /// Ends without the right to anything: nothing more is served, flushed or reported.
    async fn abandon(self) -> Result<()> {
        self.host.lease.revoke();
        self.rpc.abort();
        self.stop_heartbeat.cancel();
        self.reconciler_task.abort();
        let ended = self.end_engine().await;
        drop(self.data);
        ended
    }

    async fn end_engine(&self) -> Result<()> {
        let ended = tokio::time::timeout(WAL_CLOSE_TIMEOUT, self.host.engine.shutdown()).await;
        ended.unwrap_or_else(|_| Err(Error::unavailable("the log could not be closed; it contains all acknowledged writes")))
    }

    /// Ends cleanly: tablets flushed, no new requests, tablets closed and reported so, log closed. Each step has its time.
    async fn finish(mut self) -> Result<()> {
        // Others take the tablets while this one still serves them; without others, little is left to flush afterwards.
        let ahead = async {
            if self.host.others.load(Ordering::Acquire) {
                hand_over(&self.host, self.progress.clone()).await;
            } else {
                reconciler::flush_all(&self.host).await;
            }
        };
        if tokio::join!(tokio::time::timeout(HANDOVER_TIMEOUT, ahead), self.host.replication.retire()).0.is_err() {
            let left = self.host.registry.unclosed().len();
            tracing::warn!(
                left,
                "not all tablets were handed over or flushed within {} s; the log has their rows",
                HANDOVER_TIMEOUT.as_secs()
            );
        }
        self.stop_reconciler.cancel();
        if tokio::time::timeout(RECONCILER_STOP_TIMEOUT, &mut self.reconciler_task).await.is_err() {
            self.reconciler_task.abort();
        }
        let _ = std::mem::replace(&mut self.drain, oneshot::channel().0).send(());
        if tokio::time::timeout(DRAIN_TIMEOUT, &mut self.rpc).await.is_err() {
            self.rpc.abort();
        }
        // A store that does not answer must not keep the process from ending: the log has all rows.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, reconciler::close_all(&self.host, MAX_CLOSE_ATTEMPTS)).await;
        let open = self.host.registry.unclosed();
        if !open.is_empty() {
            tracing::warn!(tablets = ?open, "tablets could not be flushed; their rows stay in the log");
        }
        await_final_report(&self.host, self.progress.clone()).await;
        self.stop_heartbeat.cancel();
        let _ = (&mut self.heartbeat).await;
        self.host.lease.revoke();
        let ended = self.end_engine().await;
        drop(self.data);
        ended
    }
}

/// Asks for other owners of all tablets, and waits until they are elsewhere.
async fn hand_over(host: &Host, progress: watch::Receiver<(u64, u64)>) {
    host.leaving.store(true, Ordering::Release);
    loop {
        // Only the leader knows of tablets that are on their way to this server.
        await_final_report(host, progress.clone()).await;
        tokio::time::sleep(HANDOVER_POLL_INTERVAL).await;
        let pending = host.assigning.load(Ordering::Acquire) || !host.registry.unclosed().is_empty();
        if !pending || !host.others.load(Ordering::Acquire) {
            return;
        }
    }
}

/// Waits until the master answers a report sent from now on. The master then knows that all tablets are closed.
async fn await_final_report(host: &Host, mut progress: watch::Receiver<(u64, u64)>) {
    let sent = progress.borrow_and_update().0;
    host.registry.reportable.notify_one();
    let _ = tokio::time::timeout(FINAL_REPORT_TIMEOUT, progress.wait_for(|(_, answered)| *answered > sent)).await;
}

/// Runs until told to stop or until a part ends by itself; then ends the others. The folder is free afterwards.
async fn supervise(mut parts: Parts, holder: Option<Holder>, stop: CancellationToken, tell: watch::Sender<Option<Result<()>>>) {
    let why = tokio::select! {
        () = stop.cancelled() => Ok(()),
        ended = &mut parts.heartbeat => Err(reason(ended)),
        ended = &mut parts.rpc => Err(reason(ended)),
        taken_over = keep_identity(holder, &parts.host) => Err(taken_over),
        failure = log_failure(&parts.host) => Err(failure),
    };
    let how = match why {
        Ok(()) => parts.finish().await,
        Err(e) => {
            tracing::error!(error = %e, "tablet server ends itself");
            if let Err(e) = parts.abandon().await {
                tracing::warn!(error = %e, "the log was not closed cleanly");
            }
            Err(e)
        }
    };
    tell.send_replace(Some(how));
}

async fn keep_read_replicas(host: Arc<Host>, followers: Arc<Followers>, stop: CancellationToken) {
    stop.run_until_cancelled(host.read_replicas.run(followers)).await;
    host.read_replicas.clear();
}

async fn probe_store(host: Arc<Host>, store: SharedStore, server: ServerId) {
    let hints = || StoreHints {
        is_suspect: host.engine.is_log_stalled() || (host.lease.holds() && host.assessment.lock().suspects_store),
        progress: if host.volume.has_wal { 0 } else { host.engine.log_position() },
    };
    host.store_probe.run(&store, &format!("server-{server}"), hints).await;
}

/// Waits until another process has taken the server's identity.
async fn keep_identity(holder: Option<Holder>, host: &Host) -> Error {
    match holder {
        Some(mut holder) => holder.keep(host).await,
        None => std::future::pending().await,
    }
}

/// Waits until the WAL fails. Its tail is then unknown, and only recovery by a new incarnation makes writes safe again.
async fn log_failure(host: &Host) -> Error {
    loop {
        if let Some(failure) = host.engine.log_failure() {
            return failure;
        }
        tokio::time::sleep(WAL_CHECK_INTERVAL).await;
    }
}

fn reason(ended: Result<Result<()>, impl std::fmt::Display>) -> Error {
    match ended {
        Ok(Err(e)) => e,
        Ok(Ok(())) => Error::internal("a part of the tablet server ended unexpectedly"),
        Err(e) => Error::internal(format!("a part of the tablet server failed: {e}")),
    }
}
