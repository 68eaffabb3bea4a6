//! `stele updater`: a process that computes the due windows of one derived table.

use super::fit;
use super::security::TlsArgs;
use super::signal::ShutdownSignal;
use crate::logging;
use anyhow::{Result, bail};
use clap::Args;
use cluster_client::Cluster;
use common::time::SystemClock;
use operations::api::TableStatus;
use protocol::rpc::probes;
use protocol::rpc::readiness::Readiness;
use query::Sql;
use runner::Runner;
use runner::execute::worker::{Cgroup, MemoryShares, Workers};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};

/// Options of `stele updater`.
#[derive(Debug, Args)]
pub struct UpdaterArgs {
    /// The derived table, `dataset.name`.
    #[arg(long)]
    table: String,
    /// RPC addresses of the master nodes, `host:port`.
    #[arg(long, env = "STELE_MASTERS", value_delimiter = ',', required = true)]
    masters: Vec<String>,
    /// Keep running and compute windows as they become due, until stopped or until the table is removed.
    #[arg(long)]
    watch: bool,
    /// The memory limit of a run in bytes, unless the definition sets its own. Default: a share of the container's memory limit, or
    /// 2 GiB without a limit.
    #[arg(long, env = "STELE_RUN_MEMORY_BYTES")]
    run_memory_bytes: Option<u64>,
    /// The cgroup (v2) under which runs get their own cgroups, as for `stele gateway`.
    #[arg(long, env = "STELE_RUN_CGROUP")]
    run_cgroup: Option<PathBuf>,
    /// The updater's name in run records.
    #[arg(long, env = "STELE_NAME", default_value = "updater")]
    name: String,
    /// Address on which `/healthz`, `/readyz` and `/metrics` are served. Port 0 picks a free port. Default: no port.
    #[arg(long, env = "STELE_LISTEN")]
    listen: Option<SocketAddr>,
    /// Folder to which runs spill sorts, joins and aggregates that exceed their memory. Default: the system's temporary folder.
    #[arg(long, env = "STELE_SPILL_DIR")]
    spill_dir: Option<PathBuf>,
    /// Disk space in bytes that one run may use in the spill folder.
    #[arg(long, env = "STELE_SPILL_BYTES", default_value_t = 100 << 30)]
    spill_bytes: u64,
    #[command(flatten)]
    tls: TlsArgs,
}

/// The readiness of an updater or a connector: it has its catalog, and a master leader answers.
#[derive(Debug, Default)]
pub(super) struct Connected(pub OnceLock<Arc<Cluster>>);

#[async_trait::async_trait]
impl Readiness for Connected {
    async fn check(&self) -> common::Result<()> {
        self.0.get().ok_or_else(|| common::Error::unavailable("the process is connecting to the masters"))?.check_ready().await
    }
}

/// Runs what is due of one derived table, and ends; fails if a run does. It also ends when the table is removed.
pub async fn updater(args: UpdaterArgs) -> Result<ExitCode> {
    let _logging = logging::start_role("updater", if args.watch { "info" } else { "warn" })?;
    tls::install(&args.tls.config()?, tls::Authentication::Off)?;
    let mut signals = ShutdownSignal::listen()?;
    let run_memory_bytes = args.run_memory_bytes.map_or_else(fit::updater_run_memory_bytes, Ok)?;
    let shares = fit::updater_shares(run_memory_bytes)?;
    query::spill::configure(args.spill_dir.as_deref(), args.spill_bytes)?;
    let connected = Arc::new(Connected::default());
    let server = match args.listen {
        Some(listen) => Some(probes::serve(listen, connected.clone()).await?),
        None => None,
    };
    if let Some(server) = &server {
        println!("listening on {}", server.local_addr());
    }
    upgrade::check_masters(&protocol::rpc::net::Tcp::shared(), &args.masters).await?;
    let cluster = tokio::select! {
        () = signals.requested() => return Ok(ExitCode::SUCCESS),
        cluster = Cluster::connect_for(&args.table, &args.masters, SystemClock::shared()) => cluster?,
    };
    if cluster.catalog().definition(&args.table).is_none() {
        bail!("there is no derived table '{}': `stele derived status` lists the derived tables", args.table);
    }
    let cgroup = args.run_cgroup.as_deref().map(Cgroup::open).transpose()?;
    let workers = Workers::new(cluster.clone(), 1, run_memory_bytes, cgroup).within(shares);
    let probe_limits = MemoryShares::probe_limits(shares, runner::detect::probe::limits(run_memory_bytes));
    let sql = Sql::isolated(cluster.clone(), Arc::new(MemoryShares::session_template(shares)?), probe_limits);
    let runner = Runner::start_for(args.table.clone(), args.watch, workers, cluster.clone(), sql, args.name);
    connected.0.get_or_init(|| cluster.clone());
    tracing::info!(table = %args.table, run_memory_bytes, "the updater has started");
    let finished = async {
        if args.watch {
            std::future::pending::<()>().await;
        }
        runner.wait_until_idle(&args.table).await
    };
    let wait_until_idle = tokio::select! {
        () = signals.requested() => None,
        why = cluster.rejected() => bail!("the updater has lost its cluster: {why}"),
        () = removed(&cluster, &args.table) => {
            println!("{}: the table was removed or renamed: nothing is left to run", args.table);
            None
        }
        status = finished => Some(status),
    };
    runner.stop().await;
    wait_until_idle.map_or(Ok(ExitCode::SUCCESS), |status| report(&status))
}

/// Waits until no definition makes a table any more.
async fn removed(cluster: &Cluster, table: &str) {
    let mut catalog = cluster.catalog();
    while catalog.definition(table).is_some() {
        catalog = cluster.catalog_after(catalog.version).await;
    }
}

fn report(status: &TableStatus) -> Result<ExitCode> {
    if let Some(why) = status.broken.as_ref().or(status.failures.first().map(|f| &f.error)) {
        bail!("{}: {why}", status.table);
    }
    println!("{}: {}, version {}", status.table, status.state, status.version);
    for wait in &status.waits {
        println!("  waits: {}", wait.why);
    }
    Ok(ExitCode::SUCCESS)
}
