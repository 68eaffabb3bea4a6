//! Server roles: runs a master, tablet server, gateway or updater, or all roles in one process.
//!
//! - `local`: the single-process cluster of `stele up`.
//! - `updater`: the process that maintains one derived table.
//! - `settings`: merges options, environment variables and the settings file.
//! - `schema`: lists a role's settings.
//! - `file`: reads the settings file.
//! - `lock`: locks a data folder.
//! - `signal`: shutdown signals and graceful shutdown.

mod file;
mod local;
mod lock;
mod schema;
mod settings;
mod signal;
mod updater;

pub use local::Local;
pub use lock::FolderLock;
pub use schema::{Field, Kind, RoleConfig, fields, schema};
pub use settings::{GatewayArgs, MasterArgs, Settings, TabletServerArgs};
pub use signal::{END_WITH_STDIN, ShutdownSignal};
pub use updater::{UpdaterArgs, updater};

use crate::logging;
use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use common::ErrorKind;
use common::time::SystemClock;
use master::Report;
use protocol::config::{GatewayConfig, TabletServerConfig};
use protocol::rpc::net::Tcp;
use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// The default log filter of a role. The `info` messages of openraft are too verbose.
const ROLE_LOG_FILTER: &str = "info,openraft=warn";
/// The delay between attempts to start a new incarnation of a tablet server.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Options of `stele up`.
#[derive(Debug, Args)]
pub struct UpArgs {
    /// The data folder. It holds the object store, the master's state and the tablet server's WAL.
    #[arg(long, default_value = "./stele-data", env = "STELE_DATA_DIR")]
    dir: PathBuf,
    /// The HTTP address. Port 0 picks a free port.
    #[arg(long, default_value = "127.0.0.1:8080", env = "STELE_LISTEN")]
    listen: SocketAddr,
    /// A URL that receives a JSON POST when a derived table fails, becomes staler than its `freshness`, or recovers.
    #[arg(long, env = "STELE_WEBHOOK", value_name = "URL")]
    webhook: Option<String>,
    /// Host names that requests may use besides `localhost` and loopback addresses, such as that of a reverse proxy.
    #[arg(long, env = "STELE_ALLOWED_HOSTS", value_delimiter = ',', value_name = "HOST")]
    allowed_hosts: Vec<String>,
    /// Bytes of memory that all SQL queries may use together [default: as for `stele gateway`].
    #[arg(long, env = "STELE_QUERY_MEMORY_BYTES", value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    query_memory_bytes: Option<u64>,
}

impl UpArgs {
    fn gateway_config(&self) -> GatewayConfig {
        let defaults = GatewayConfig::new(self.listen, Vec::new());
        let query_memory_bytes = self.query_memory_bytes.unwrap_or(defaults.query_memory_bytes);
        GatewayConfig { webhook: self.webhook.clone(), allowed_hosts: self.allowed_hosts.clone(), query_memory_bytes, ..defaults }
    }
}

/// Runs all roles until told to end, or until one of them fails.
pub async fn up(args: UpArgs) -> Result<ExitCode> {
    logging::start("warn")?;
    let mut signals = ShutdownSignal::listen()?;
    let Some(mut local) = unless_shutdown(&mut signals, Local::start(&args.dir, args.gateway_config())).await? else {
        return Ok(ExitCode::SUCCESS);
    };
    announce(local.address())?;
    print_urls(local.address())?;
    tokio::select! {
        () = signals.requested() => {}
        why = local.failed() => return Err(why),
    }
    signals.end(local.shutdown()).await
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
    Restore(MasterArgs),
}

/// Runs a master, or does what else was asked.
pub async fn master(args: MasterCommand) -> Result<ExitCode> {
    match args.command {
        None => run_master(args.settings).await,
        Some(MasterVerb::Init(settings)) => {
            let cluster = master::bootstrap_cluster(&settings.config()?).await.context("cannot bootstrap the cluster")?;
            let mut out = std::io::stdout().lock();
            writeln!(out, "cluster {cluster} is bootstrapped: start `stele master` with the same settings")?;
            Ok(ExitCode::SUCCESS)
        }
        Some(MasterVerb::Restore(settings)) => restore_master(&settings).await,
    }
}

async fn restore_master(args: &MasterArgs) -> Result<ExitCode> {
    logging::start("warn")?;
    let config = args.config()?;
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
    logging::start(ROLE_LOG_FILTER)?;
    let (config, mut signals) = (args.config()?, ShutdownSignal::listen()?);
    let starting = async {
        master::check_bootstrapped(&config).await.context("the master does not start")?;
        master::Master::start(config, SystemClock::shared()).await.context("the master does not start")
    };
    let Some(running) = unless_shutdown(&mut signals, starting).await? else { return Ok(ExitCode::SUCCESS) };
    announce(running.local_addr())?;
    tokio::select! {
        () = signals.requested() => {}
        why = running.failed() => return Err(why).context("the master has failed"),
    }
    signals.end(async { Ok(running.shutdown().await?) }).await
}

/// Runs a tablet server until shutdown. A server that was declared dead restarts as a new incarnation.
pub async fn tabletserver(args: TabletServerArgs) -> Result<ExitCode> {
    logging::start(ROLE_LOG_FILTER)?;
    let (mut config, mut signals) = (args.config()?, ShutdownSignal::listen()?);
    let mut announced = false;
    loop {
        let starting = start_tabletserver(&config, announced);
        let Some(running) = unless_shutdown(&mut signals, starting).await? else { return Ok(ExitCode::SUCCESS) };
        // Port 0 is a free one once only: others find the next life where this one was.
        config.listen = running.local_addr();
        if !announced {
            announce(running.local_addr())?;
            announced = true;
        }
        tokio::select! {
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
    logging::start(ROLE_LOG_FILTER)?;
    let (config, mut signals) = (args.config()?, ShutdownSignal::listen()?);
    let starting = async { gateway::Gateway::start(config, SystemClock::shared()).await.context("the gateway does not start") };
    let Some(running) = unless_shutdown(&mut signals, starting).await? else { return Ok(ExitCode::SUCCESS) };
    announce(running.local_addr())?;
    tokio::select! {
        () = signals.requested() => {}
        why = running.cluster().rejected() => return Err(why).context("the gateway has lost its cluster"),
    }
    signals.end(async { Ok(running.shutdown().await?) }).await
}

/// Makes runs for the gateway that has started this process.
pub async fn worker() -> Result<ExitCode> {
    logging::start("warn")?;
    // On a thread of its connections: each answer of a tablet would else have to wake this one.
    let served = tokio::spawn(runner::compute::worker::serve()).await;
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
fn announce(address: SocketAddr) -> Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "listening on {address}")?;
    Ok(out.flush()?)
}

/// Where to go on.
pub fn print_urls(address: SocketAddr) -> Result<()> {
    let mut out = std::io::stdout().lock();
    for (what, path) in [("REST", "/v1/tables"), ("docs", "/docs"), ("OpenAPI", "/openapi.json")] {
        writeln!(out, "  {what:<8} http://{address}{path}")?;
    }
    Ok(out.flush()?)
}
