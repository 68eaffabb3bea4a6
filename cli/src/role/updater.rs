//! `stele updater`: a process that computes the due windows of one derived table.

use super::signal::ShutdownSignal;
use crate::logging;
use anyhow::{Result, bail};
use clap::Args;
use cluster_client::Cluster;
use common::time::SystemClock;
use query::{SessionTemplate, Sql};
use runner::Runner;
use runner::api::TableStatus;
use runner::compute::worker::{Cgroup, Workers};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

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
    /// The memory limit of a run in bytes, unless the definition sets its own.
    #[arg(long, env = "STELE_RUN_MEMORY_BYTES", default_value_t = 2 << 30)]
    run_memory_bytes: u64,
    /// The cgroup (v2) under which runs get their own cgroups, as for `stele gateway`.
    #[arg(long, env = "STELE_RUN_CGROUP")]
    run_cgroup: Option<PathBuf>,
    /// The updater's name in run records.
    #[arg(long, env = "STELE_NAME", default_value = "updater")]
    name: String,
}

/// Runs what is due of one derived table, and ends; fails if a run does. It also ends when the table is removed.
pub async fn updater(args: UpdaterArgs) -> Result<ExitCode> {
    logging::start("warn")?;
    let mut signals = ShutdownSignal::listen()?;
    let cluster = Cluster::connect_for(&args.table, &args.masters, SystemClock::shared()).await?;
    if cluster.catalog().definition(&args.table).is_none() {
        bail!("there is no derived table '{}': `stele derived status` lists the derived tables", args.table);
    }
    let cgroup = args.run_cgroup.as_deref().map(Cgroup::open).transpose()?;
    let workers = Workers::new(cluster.clone(), 1, args.run_memory_bytes, cgroup);
    let sql = Sql::isolated(cluster.clone(), Arc::new(SessionTemplate::new()?), runner::detect::probe::limits(args.run_memory_bytes));
    let runner = Runner::start_for(args.table.clone(), workers, cluster.clone(), sql, args.name);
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
