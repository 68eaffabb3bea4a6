//! `stele cluster`: a cluster of separate processes on this machine, for experiments and tests.
//!
//! - `layout`: the addresses of the processes, stored in a file.
//! - `credentials`: its certificates and its admin token.
//! - `member`: starts and stops one process.
//! - `local`: starts, watches and stops the whole cluster.

mod credentials;
mod layout;
mod local;
mod member;

use anyhow::Result;
use clap::{Args, Subcommand};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

/// Subcommands of `stele cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Run masters, tablet servers and gateways as separate processes on this machine.
    ///
    /// Each process has a data folder and a log file in the cluster's folder. `cluster.json` in that folder lists their addresses
    /// and process ids. The line `ready` on stdout means that all processes have started. Starting again on the same folder resumes
    /// the cluster. A process that exits is reported but not restarted. Ctrl-C stops the gateways, then the tablet servers, then
    /// the masters.
    Local(LocalArgs),
}

/// Options of `stele cluster local`.
#[derive(Debug, Args)]
pub struct LocalArgs {
    /// The number of masters: 1, 3 or 5.
    #[arg(long, default_value_t = 3, value_parser = odd)]
    masters: u16,
    /// The number of tablet servers.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=64))]
    tabletservers: u16,
    /// Where the tablet servers store their WALs. A later start may change it. The processes of each role take turns in three zones.
    #[arg(long, default_value = "object", value_parser = ["object", "disk", "replicated"])]
    log: String,
    /// The number of gateways.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=64))]
    gateways: u16,
    /// The object store: s3://…, gs://…, az://… or a folder [default: a folder under --dir].
    #[arg(long, visible_alias = "s3", value_name = "URL")]
    store: Option<String>,
    /// The folder for the processes' data, logs and addresses.
    #[arg(long, default_value = "./stele-cluster")]
    dir: PathBuf,
    /// The HTTP address of the first gateway. The others use the following ports. Port 0 picks free ports.
    #[arg(long, default_value = "127.0.0.1:8080")]
    listen: SocketAddr,
    /// The PostgreSQL address of the first gateway, with ports as for --listen. Default: none.
    #[arg(long)]
    pg_listen: Option<SocketAddr>,
    /// Turn on authentication, and mutual TLS between the processes. The admin token is written to `admin-token` in the folder.
    /// Later starts on that folder keep both on.
    #[arg(long)]
    auth: bool,
}

fn odd(text: &str) -> Result<u16, String> {
    match text.parse() {
        Ok(n @ (1 | 3 | 5)) => Ok(n),
        _ => Err("write 1, 3 or 5: the masters need a majority to make progress".into()),
    }
}

/// Runs the command.
pub async fn run(command: ClusterCommand) -> Result<ExitCode> {
    match command {
        ClusterCommand::Local(args) => local::run(args).await,
    }
}
