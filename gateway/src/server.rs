//! Gateway startup and graceful shutdown: wires the cluster client, the SQL engine, the runner and the APIs to one listener.

use crate::admission::Admission;
use crate::app::{App, Role};
use crate::connections;
use crate::frontend::Frontend;
use crate::gate::Gate;
use crate::rest::{Routes, router};
use crate::shutdown_delay::ShutdownDelay;
use crate::telemetry::Reporter;
use axum::Router;
use cluster_client::Cluster;
use common::threads::Pool;
use common::{Error, Result};
use futures::future::BoxFuture;
use operations::{repair_suspects, verify_daily};
use protocol::config::GatewayConfig;
use protocol::runtime::RuntimeEnv;
use query::Sql;
use query::isolation::Limits;
use runner::detect::probe;
use runner::execute::worker::{Cgroup, MemoryShares, Workers};
use runner::{Runner, Webhook};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

/// At least two, so that one busy thread does not block all requests.
const MIN_HTTP_THREADS: usize = 2;
/// A worker maps this much before it has planned anything.
const MIN_QUERY_MEMORY_BYTES: u64 = 128 << 20;
/// How long a shutdown waits for requests in flight.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a shutdown waits for the runner to release its claims. Unreleased claims expire.
const RUNNER_STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Migrates the catalog before the gateway uses it, and returns the task that keeps it migrated.
pub type Migrate = fn(Arc<Cluster>) -> BoxFuture<'static, AbortOnDropHandle<()>>;

/// A running gateway.
pub struct Gateway {
    address: SocketAddr,
    cluster: Arc<Cluster>,
    gate: Arc<Gate>,
    delay: ShutdownDelay,
    stop: CancellationToken,
    server: JoinHandle<()>,
    frontend: Frontend,
    /// The servers of protocols that have their own port.
    other_servers: TaskTracker,
    /// Stops when dropped.
    runner: Option<Arc<Runner>>,
    /// Sends telemetry to the master leader. Stops when dropped.
    reporter: Reporter,
    /// Background tasks for derived tables and the audit log.
    _guards: Vec<AbortOnDropHandle<()>>,
    /// For requests alone: a small read must not wait until the runner, or a tablet server of this process, has done its next step.
    threads: Pool,
}

impl Gateway {
    /// Connects to the cluster, listens for REST and, if the configuration says so, runs derived tables.
    ///
    /// `shares` bounds the memory of the runner and of the gateway's own queries in a container.
    ///
    /// The routes and gRPC methods of `services` are served on the same port. Each needs an access rule.
    ///
    /// # Errors
    /// `Unavailable` if no master answers within 30 s or the address is taken; `InvalidArgument` for an invalid setting.
    pub async fn start_with(
        config: GatewayConfig,
        env: &RuntimeEnv,
        shares: Option<MemoryShares>,
        migrate: Migrate,
        services: impl FnOnce(&Frontend) -> Router,
    ) -> Result<Self> {
        if config.query_memory_bytes < MIN_QUERY_MEMORY_BYTES {
            let given = config.query_memory_bytes;
            return Err(Error::invalid(format!("query_memory_bytes is {given}: a query worker needs at least {MIN_QUERY_MEMORY_BYTES}")));
        }
        let delay = ShutdownDelay::new(config.shutdown_delay_seconds)?;
        query::spill::configure(config.spill_dir.as_deref(), config.spill_bytes)?;
        let webhook = config.webhook.as_deref().map(Webhook::new).transpose()?;
        let cgroup = config.run_cgroup.as_deref().map(Cgroup::open).transpose()?;
        let hedge_after = config.hedge_reads_after_ms.map(Duration::from_millis);
        let cluster = Cluster::connect_in(&config.masters, env, hedge_after).await?;
        let template = Arc::new(MemoryShares::session_template(shares)?);
        let timeout = Some(Duration::from_secs(config.query_timeout_seconds)).filter(|timeout| !timeout.is_zero());
        let limits = Limits { workers: config.query_workers, memory_bytes: config.query_memory_bytes, timeout };
        let requests_sql = Sql::isolated(cluster.clone(), template.clone(), limits);
        // The runner has a pool of its own, so that it never queues behind clients.
        let sql = Sql::isolated(cluster.clone(), template, MemoryShares::probe_limits(shares, probe::limits(config.run_memory_bytes)));
        let unable = |e| Error::unavailable(format!("cannot listen on {}: {e}", config.listen));
        let listener = TcpListener::bind(config.listen).await.map_err(unable)?;
        let address = listener.local_addr().map_err(unable)?;
        let name = config.name.unwrap_or_else(|| address.to_string());
        let gate = Gate::new(&config.auth, cluster.clone(), requests_sql.clone(), name.clone())?;
        if gate.is_enforced() && !config.auth.is_enabled() && !tls::requires_cluster_certificate() {
            return Err(Error::invalid("this cluster has authentication on: pass `--auth true`, or `--auth false` to serve without it"));
        }
        let migrations = migrate(cluster.clone()).await;
        let runner = config.runs.then(|| match config.workers {
            0 => Runner::start_gateway(None, config.pod_runners, cluster.clone(), sql.clone(), name.clone()),
            count => {
                let workers = Workers::new(cluster.clone(), count, config.run_memory_bytes, cgroup).within(shares);
                Runner::start_gateway(Some(workers), config.pod_runners, cluster.clone(), sql.clone(), name.clone())
            }
        });
        runner.iter().for_each(|runner| operations::start_upkeep(runner, cluster.clone(), sql.clone(), name.clone()));
        if let (Some(runner), Some(webhook)) = (&runner, webhook) {
            runner.start_alerts(webhook);
        }
        let mut guards = vec![migrations, AbortOnDropHandle::new(tokio::spawn(repair_suspects(cluster.clone())))];
        guards.push(AbortOnDropHandle::new(tokio::spawn(operations::erasure::run(cluster.clone()))));
        guards.push(AbortOnDropHandle::new(tokio::spawn(operations::deploy::alterations::resume(cluster.clone()))));
        guards.extend(config.runs.then(|| AbortOnDropHandle::new(tokio::spawn(verify_daily(cluster.clone())))));
        guards.extend((!config.runs).then(|| AbortOnDropHandle::new(tokio::spawn(runner::drain_changes(cluster.clone())))));
        let admission = Arc::new(Admission::of(config.write_buffer_bytes));
        let pg_port = config.postgres.address().map(|address| address.port());
        query::lookup::register_metrics();
        crate::rest::subscription::register_metrics();
        let app = App::new(Role::Gateway, cluster.clone(), requests_sql);
        let stop = CancellationToken::new();
        let app = Arc::new(App {
            subscriptions: Some((gate.clone(), stop.clone())),
            runner: runner.clone(),
            admission,
            query_timeout: timeout,
            pg_port,
            sql_writer: Some(|app, write| Box::pin(crate::frontend::dml::execute(app, write))),
            copy_checker: Some(|app, old, copy| Box::pin(crate::frontend::dml::check_copy(app, old, copy))),
            ..app
        });
        let frontend = Frontend::new(app.clone(), gate.clone(), stop.clone());
        let grpc = services(&frontend);
        let routes = crate::rest::guard(router(app.clone()).merge(grpc.clone()), gate.clone(), address, &config.allowed_hosts)?;
        let routes = Routes::new(delay.announce_in(routes), grpc, app.clone(), gate.clone(), address, &config.allowed_hosts, delay.flag())?;
        let processors = std::thread::available_parallelism().map_or(MIN_HTTP_THREADS, std::num::NonZero::get);
        let threads = Pool::new(env.threads, "http", processors.max(MIN_HTTP_THREADS))?;
        guards.push(AbortOnDropHandle::new(threads.spawn(gate.clone().run(None))));
        let server = threads.spawn(connections::serve(listener, routes, stop.clone()));
        let reporter = Reporter::start(app, name, address, env.threads);
        Ok(Self {
            address,
            cluster,
            gate,
            delay,
            stop,
            server,
            frontend,
            other_servers: TaskTracker::new(),
            runner,
            reporter,
            _guards: guards,
            threads,
        })
    }

    /// Runs the server of another protocol on the request threads. It must end after [`Frontend::stopping`], and a shutdown waits for it.
    pub fn spawn<F: Future<Output = ()> + Send + 'static>(&self, serve: impl FnOnce(Frontend) -> F) {
        self.threads.spawn(self.other_servers.track_future(serve(self.frontend.clone())));
    }

    /// Where it listens, for HTTP/1.1 and HTTP/2.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Its connection to the cluster.
    #[must_use]
    pub fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// Releases the runner's claims, tells the master leader that it leaves, and keeps serving for the shutdown delay. Then it accepts
    /// no more connections or requests, and waits up to 20 s for those in flight.
    ///
    /// # Errors
    /// `Internal` if the server had failed before.
    pub async fn shutdown(self) -> Result<()> {
        let stop_serving = async {
            self.delay.pass().await;
            self.stop.cancel();
        };
        let stop_runner = async {
            if let Some(runner) = &self.runner
                && tokio::time::timeout(RUNNER_STOP_TIMEOUT, runner.stop()).await.is_err()
            {
                tracing::warn!("claimed windows could not be released; their claims will expire");
            }
        };
        tokio::join!(stop_serving, stop_runner, self.reporter.leave());
        let abort = self.server.abort_handle();
        self.other_servers.close();
        let drained = tokio::time::timeout(DRAIN_TIMEOUT, async { tokio::join!(self.server, self.other_servers.wait()).0 }).await;
        self.gate.flush_audit().await;
        match drained {
            Ok(Ok(())) => Ok(()),
            Ok(Err(e)) => Err(Error::internal(format!("the HTTP server ended: {e}"))),
            // A client that holds its request open cannot hold the process.
            Err(_) => {
                tracing::warn!("aborting requests that are still running after {} s", DRAIN_TIMEOUT.as_secs());
                abort.abort();
                Ok(())
            }
        }
    }
}
