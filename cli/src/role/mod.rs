//! Server roles: runs a master, tablet server, gateway, updater or controller, or all roles in one process.
//!
//! - `local`: the single-process cluster of `stele up`.
//! - `up_settings`, `store_binding`: its settings, and the record of its folder's object store.
//! - `frontends`: assembles a gateway with the Bigtable, PostgreSQL and Flight SQL front ends.
//! - `master_api`: the admin console on a master's port.
//! - `stage_worker`: the child process of a tablet server that executes query stages, and its supervisor.
//! - `updater`: the process that maintains one derived table.
//! - `controller`: the process that keeps an updater pod for each table that asks for one.
//! - `fit`: derives memory defaults from the container's limit.
//! - `settings`: merges options, environment variables and the settings file.
//! - `schema`: lists a role's settings.
//! - `file`: reads the settings file.
//! - `security`: loads certificates, and warns about open ports.
//! - `connector`: runs sources and exports, alone or in a gateway.
//! - `self_metrics`: stores the metrics of this process in a metrics table.
//! - `cluster_restore`: restores a cluster from a backup repository.
//! - `lock`: locks a data folder.
//! - `reserve`: the disk space that a start on a full disk uses.
//! - `run_marker`: detects a folder of `stele up` that was copied while it ran.
//! - `zone`: reads the zone of a Kubernetes node.
//! - `signal`: shutdown signals and graceful shutdown.

mod cluster_restore;
mod connector;
mod controller;
mod file;
mod fit;
mod frontends;
mod local;
mod lock;
mod master_api;
mod reserve;
mod run_marker;
mod schema;
mod security;
mod self_metrics;
mod settings;
mod signal;
mod stage_worker;
mod store_binding;
mod up_settings;
mod updater;
mod zone;

pub use connector::{ConnectorArgs, connector};
pub use controller::{ControllerArgs, controller};
pub use frontends::PgPort;
pub use local::Local;
pub use lock::FolderLock;
pub use schema::{Field, Kind, RoleConfig, fields, schema};
pub use settings::{GatewayArgs, MasterArgs, Settings, TabletServerArgs};
pub use signal::{END_WITH_STDIN, ShutdownSignal};
pub use stage_worker::serve as stage_worker;
pub use up_settings::{UpArgs, UpConfig};
pub use updater::{UpdaterArgs, updater};

use crate::logging;
use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use common::ErrorKind;
use common::time::SystemClock;
use fit::{Process, Sizes};
use frontends::Frontends;
use master::Report;
use protocol::config::TabletServerConfig;
use protocol::rpc::net::Tcp;
use protocol::runtime::RuntimeEnv;
use stage_worker::{Supervisor, WorkerSettings};
use std::io::Write;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;
use tls::Authentication;

/// The default log filter of a role. The `info` messages of openraft are too verbose.
const ROLE_LOG_FILTER: &str = "info,openraft=warn";
/// The default log filter of `stele up`: warnings, and the memory settings in a container.
const UP_LOG_FILTER: &str = "warn,stele::role::fit=info,common::store::credentials=info";
/// The delay between attempts to start a new incarnation of a tablet server.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Runs all roles until told to end, or until one of them fails.
pub async fn up(args: UpArgs) -> Result<ExitCode> {
    let _logging = logging::start_role("up", UP_LOG_FILTER)?;
    let (config, mut signals) = (UpConfig::of(&args.layers()?)?, ShutdownSignal::listen()?);
    let delay = Duration::from_secs(config.gateway.shutdown_delay_seconds);
    let Some(mut local) = unless_shutdown(&mut signals, Local::start(config)).await? else {
        return Ok(ExitCode::SUCCESS);
    };
    announce(local.address());
    print_urls(local.address(), local.pg_port());
    tokio::select! {
        () = signals.requested() => {}
        why = local.failed() => return Err(why),
    }
    signals.end_after(delay, local.shutdown()).await
}

/// Options of `stele master`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct MasterCommand {
    #[command(subcommand)]
    command: Option<MasterVerb>,
    #[command(flatten)]
    settings: MasterArgs,
}

#[derive(Debug, Subcommand)]
enum MasterVerb {
    /// Bootstrap a new cluster on an object store that has none, with an empty data folder.
    ///
    /// Run this once. Then start the master with the same settings.
    Init(MasterArgs),
    /// Restore the masters' state from its checkpoint in the object store, after all masters have lost their data folders.
    ///
    /// The data folder must be empty. Pass the settings that the master will be started with. The other masters then join as new
    /// nodes.
    ///
    /// With --from, the object store is lost too. The whole cluster is then restored from a backup into an empty store.
    Restore(cluster_restore::RestoreArgs),
}

/// Runs a master, or does what else was asked.
pub async fn master(args: MasterCommand) -> Result<ExitCode> {
    match args.command {
        None => run_master(args.settings).await,
        Some(MasterVerb::Init(settings)) => {
            let config = settings.config()?;
            tls::install(&config.tls, Authentication::Off)?;
            let cluster = master::bootstrap_cluster(&config).await.context("cannot bootstrap the cluster")?;
            let mut out = std::io::stdout().lock();
            writeln!(out, "cluster {cluster} is bootstrapped: start `stele master` with the same settings")?;
            Ok(ExitCode::SUCCESS)
        }
        Some(MasterVerb::Restore(args)) => match &args.from {
            Some(url) => cluster_restore::run(url, &args).await,
            None => restore_master(&args.settings).await,
        },
    }
}

async fn restore_master(args: &MasterArgs) -> Result<ExitCode> {
    logging::start("warn")?;
    let config = args.config()?;
    tls::install(&config.tls, Authentication::Off)?;
    let done = master::restore(&config, &Tcp::shared(), SystemClock::shared().now()).await;
    let Report { cluster, node, copied, restored } = done.context("nothing was restored")?;
    let mut out = std::io::stdout().lock();
    writeln!(
        out,
        "cluster {cluster} is restored from the copy at entry {copied}, as master node {node}: {} tables, {} tablets",
        restored.tables, restored.tablets
    )?;
    for (tablet, server) in &restored.on_volumes {
        writeln!(out, "tablet {tablet} waits for server {server}, whose volume has rows that are not flushed")?;
    }
    for tablet in &restored.unknown {
        writeln!(out, "tablet {tablet} belongs to no table: its objects stay under tablets/{tablet}")?;
    }
    writeln!(out, "start `stele master` on {} now", config.data_dir.display())?;
    Ok(ExitCode::SUCCESS)
}

/// Runs a master until told to end, or until its Raft cannot go on.
async fn run_master(args: MasterArgs) -> Result<ExitCode> {
    let _logging = logging::start_role("master", ROLE_LOG_FILTER)?;
    let (mut config, mut signals) = (args.config()?, ShutdownSignal::listen()?);
    security::secure_client_port(&config.tls, &config.auth, config.listen, Authentication::On)?;
    security::warn_if_rpc_is_open(config.listen);
    zone::resolve(&mut config.zone).await;
    config.allowed_hosts.iter().try_for_each(|host| gateway::rest::check_allowed_host(host))?;
    let env = RuntimeEnv::machine(SystemClock::shared());
    reserve::release_if_full(&config.data_dir);
    let starting = async {
        upgrade::check_masters(&env.net, &config.masters).await.context("the master does not start")?;
        master::check_bootstrapped(&config).await.context("the master does not start")?;
        master::Master::start_in(config.clone(), env.clone()).await.context("the master does not start")
    };
    let Some(running) = unless_shutdown(&mut signals, starting).await? else { return Ok(ExitCode::SUCCESS) };
    let _reserve = reserve::keep(config.data_dir.clone());
    let own_address = config.advertise.clone().unwrap_or_else(|| running.local_addr().to_string());
    let masters = [own_address].into_iter().chain(config.masters.clone()).collect();
    let _self_metrics = config.self_metrics.then(|| self_metrics::start(masters, running.local_addr()));
    let audit_flush = master_api::serve(&running, &config, &env)?;
    announce(running.local_addr());
    tokio::select! {
        () = signals.requested() => {}
        why = running.failed() => return Err(why).context("the master has failed"),
    }
    audit_flush.await;
    signals.end(async { Ok(running.shutdown().await?) }).await
}

/// Runs a tablet server until shutdown. A server that was declared dead restarts as a new incarnation.
pub async fn tabletserver(args: TabletServerArgs) -> Result<ExitCode> {
    let _logging = logging::start_role("tabletserver", ROLE_LOG_FILTER)?;
    let (mut config, mut signals) = (args.config()?, ShutdownSignal::listen()?);
    tls::install(&config.tls, Authentication::Off)?;
    security::warn_if_rpc_is_open(config.listen);
    zone::resolve(&mut config.zone).await;
    fit::review(Process::TabletServer, Sizes::of(Some(&config), None))?;
    let worker_settings = WorkerSettings::of(&config, args.is_variable("spill_dir"))?;
    upgrade::check_masters(&Tcp::shared(), &config.masters).await.context("the tablet server does not start")?;
    let (mut announced, mut supervisor) = (false, None);
    loop {
        reserve::release_if_full(&config.data_dir);
        let starting = start_tabletserver(&config, announced);
        let Some(running) = unless_shutdown(&mut signals, starting).await? else { return Ok(ExitCode::SUCCESS) };
        let _reserve = reserve::keep(config.data_dir.clone());
        // Port 0 is a free one once only: others find the next life where this one was.
        config.listen = running.local_addr();
        let _self_metrics = config.self_metrics.then(|| self_metrics::start(config.masters.clone(), config.listen));
        if !announced {
            announce(running.local_addr());
            announced = true;
            // One worker serves all incarnations.
            supervisor = worker_settings.clone().map(|settings| Supervisor::start(settings, running.cluster().clone()));
        }
        tokio::select! {
            never = stage_worker::forward_reports(supervisor.as_ref(), running.stage_worker()) => match never {},
            () = signals.requested() => return signals.end(async { Ok(running.shutdown().await?) }).await,
            ended = running.wait() => match ended {
                Err(e) if e.kind == ErrorKind::Fenced => tracing::warn!(error = %e, "the tablet server was fenced and restarts as a new incarnation"),
                other => other.context("the tablet server has failed")?,
            }
        }
    }
}

/// Starts an incarnation of a tablet server. The first start fails on any error. A restart has run with these settings before, so
/// it retries while a dependency is unavailable.
async fn start_tabletserver(config: &TabletServerConfig, again: bool) -> Result<tabletserver::TabletServer> {
    loop {
        match tabletserver::TabletServer::start(config.clone(), SystemClock::shared()).await {
            Err(e) if again && e.kind == ErrorKind::Unavailable => {
                tracing::warn!(error = %e, "the tablet server failed to start; retrying");
                tokio::time::sleep(RESTART_DELAY).await;
            }
            started => return started.context("the tablet server does not start"),
        }
    }
}

/// Runs a gateway until told to end.
pub async fn gateway(args: GatewayArgs) -> Result<ExitCode> {
    let _logging = logging::start_role("gateway", ROLE_LOG_FILTER)?;
    let (config, mut signals) = (args.config()?, ShutdownSignal::listen()?);
    security::secure_client_port(&config.tls, &config.auth, config.listen, Authentication::On)?;
    let shares = fit::review(Process::Gateway { runs: config.runs }, Sizes::of(None, Some(&config)))?;
    let (delay, env) = (Duration::from_secs(config.shutdown_delay_seconds), RuntimeEnv::machine(SystemClock::shared()));
    upgrade::check_masters(&env.net, &config.masters).await.context("the gateway does not start")?;
    let frontends = Frontends::bind(&config)?;
    let (pg_port, starting) = (frontends.pg_port, frontends.start(config, &env, shares));
    let Some(running) = unless_shutdown(&mut signals, starting).await? else { return Ok(ExitCode::SUCCESS) };
    let _metrics = stage_worker::export_usable_workers(running.cluster());
    announce(running.local_addr());
    print_pg_port(pg_port);
    tokio::select! {
        () = signals.requested() => {}
        why = running.cluster().rejected() => return Err(why).context("the gateway has lost its cluster"),
    }
    signals.end_after(delay, async { Ok(running.shutdown().await?) }).await
}

/// Makes runs for the gateway that has started this process.
pub async fn worker() -> Result<ExitCode> {
    logging::start("warn")?;
    tls::inherit()?;
    // On a thread of its connections: each answer of a tablet would else have to wake this one.
    let served = tokio::spawn(runner::execute::worker::serve()).await;
    // Nothing cancels it, and who panics ends the process.
    served.unwrap_or_else(|e| std::panic::resume_unwind(e.into_panic()))?;
    Ok(ExitCode::SUCCESS)
}

/// Awaits `starting`, or returns `None` if a shutdown signal arrives first.
async fn unless_shutdown<T>(signals: &mut ShutdownSignal, starting: impl Future<Output = Result<T>>) -> Result<Option<T>> {
    tokio::select! {
        () = signals.requested() => Ok(None),
        started = starting => started.map(Some),
    }
}

/// The line that scripts wait for.
fn announce(address: SocketAddr) {
    print_status(&format!("listening on {address}"));
}

/// Prints the URLs of the console and of each protocol.
pub fn print_urls(address: SocketAddr, pg_port: PgPort) {
    let urls = [("REST", "/v1/tables"), ("docs", "/docs"), ("OpenAPI", "/openapi.json"), ("console", "/console/")];
    let (scheme, grpc) = if tls::serves_https() { ("https", "grpc+tls") } else { ("http", "grpc") };
    print_status(&urls.map(|(what, path)| format!("  {what:<8} {scheme}://{address}{path}")).join("\n"));
    // Google's clients use no TLS with this variable.
    let variable = if tls::serves_https() { "" } else { "BIGTABLE_EMULATOR_HOST=" };
    print_status(&format!("  Bigtable {variable}{address}\n  Flight   {grpc}://{address}"));
    print_pg_port(pg_port);
}

fn print_pg_port(port: PgPort) {
    if let Some(text) = port.describe() {
        print_status(&format!("  psql     {text}"));
    }
}

/// Prints a server's status on stdout. A failure does not stop the server: a script may close the pipe after the first line.
pub fn print_status(text: &str) {
    let mut out = std::io::stdout().lock();
    if let Err(e) = writeln!(out, "{text}").and_then(|()| out.flush())
        && e.kind() != std::io::ErrorKind::BrokenPipe
    {
        tracing::warn!(error = %e, "cannot write to stdout");
    }
}
