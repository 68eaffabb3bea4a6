//! `stele connector`: a process that runs only sources and exports. Gateways run the same supervisor.

use super::security::TlsArgs;
use super::signal::ShutdownSignal;
use super::updater::Connected;
use crate::connector::SecretArgs;
use crate::logging;
use anyhow::{Result, bail};
use clap::Args;
use cluster_client::Cluster;
use common::time::SystemClock;
use connector_api::Secrets;
use connector_runtime::{Scope, Supervisor};
use gateway::Gateway;
use protocol::config::ConnectorConfig;
use protocol::connectors::ConnectorId;
use protocol::rpc::probes;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use tokio_util::task::AbortOnDropHandle;

/// Options of `stele connector`.
#[derive(Debug, Args)]
pub struct ConnectorArgs {
    /// RPC addresses of the master nodes, `host:port`.
    #[arg(long, env = "STELE_MASTERS", value_delimiter = ',', required = true)]
    masters: Vec<String>,
    /// The connectors to run, as source/NAME or export/NAME. Default: all with `runner: pod`.
    #[arg(long, env = "STELE_ONLY", value_delimiter = ',')]
    only: Vec<ConnectorId>,
    /// The name of this process in the status.
    #[arg(long, env = "STELE_NAME", default_value = "connector")]
    name: String,
    /// Address on which `/healthz`, `/readyz` and `/metrics` are served. Port 0 picks a free port. Default: no port.
    #[arg(long, env = "STELE_LISTEN")]
    listen: Option<SocketAddr>,
    #[command(flatten)]
    secrets: SecretArgs,
    /// The folders and object store URLs under which Parquet exports may write with this process's own permissions.
    #[arg(long, env = "STELE_EXPORT_LOCATIONS", value_delimiter = ',')]
    export_locations: Vec<String>,
    #[command(flatten)]
    tls: TlsArgs,
}

/// Runs connectors until the process is stopped.
pub async fn connector(args: ConnectorArgs) -> Result<ExitCode> {
    let _logging = logging::start_role("connector", "info")?;
    tls::install(&args.tls.config()?, tls::Authentication::Off)?;
    let (mut signals, connected) = (ShutdownSignal::listen()?, Arc::new(Connected::default()));
    let _server = match args.listen {
        Some(listen) => {
            Some(probes::serve(listen, connected.clone()).await.inspect(|server| println!("listening on {}", server.local_addr()))?)
        }
        None => None,
    };
    upgrade::check_masters(&protocol::rpc::net::Tcp::shared(), &args.masters).await?;
    let cluster = tokio::select! {
        () = signals.requested() => return Ok(ExitCode::SUCCESS),
        cluster = Cluster::connect(&args.masters, SystemClock::shared()) => cluster?,
    };
    connected.0.get_or_init(|| cluster.clone());
    let scope = if args.only.is_empty() { Scope::Pods } else { Scope::Only(args.only) };
    let supervisor = Supervisor {
        cluster: cluster.clone(),
        name: args.name,
        scope,
        secrets: Secrets { locations: args.export_locations, ..args.secrets.into() },
        workers: connector_drivers::workers(),
    };
    tokio::select! {
        () = supervisor.run(signals.requested()) => Ok(ExitCode::SUCCESS),
        why = cluster.rejected() => bail!("the connector has lost its cluster: {why}"),
    }
}

/// Runs connectors in a gateway until its shutdown. They stay off its request threads.
pub(super) fn start_in(gateway: &Gateway, name: Option<String>, config: ConnectorConfig) {
    let supervisor = Supervisor {
        cluster: gateway.cluster().clone(),
        name: name.unwrap_or_else(|| gateway.local_addr().to_string()),
        scope: if config.connectors { Scope::Gateway } else { Scope::Only(Vec::new()) },
        secrets: Secrets {
            variables: config.connector_secret_env,
            folder: config.connector_secrets_dir,
            locations: config.export_locations,
        },
        workers: connector_drivers::workers(),
    };
    gateway.spawn(|frontend| {
        let task = AbortOnDropHandle::new(tokio::spawn(supervisor.run(frontend.stopping().clone().cancelled_owned())));
        async { _ = task.await }
    });
}
