//! The `stele` binary: runs the server roles, and is the command line client.
//!
//! Client commands use the REST API, as any other client would. Only the roles and `inspect` access storage or RPC directly.
//!
//! - `role`, `cluster`, `config`: run and configure servers.
//! - `table`, `rows`, `ingest`, `sql`: manage, read and load tables.
//! - `derived`: develops, deploys and operates derived tables.
//! - `connector`: discovers and operates sources and exports.
//! - `admin`, `inspect`: manage the cluster, and examine stored objects.
//! - `auth`, `certs`: log in, and manage tokens, quotas and certificates.
//! - `privacy`: erases data subjects.
//! - `import`: converts a dbt project, and copies the history of metrics.
//! - `demo`: runs an example project.
//! - `client`, `project`: the REST client, and the loader of project files.
//! - `print`, `terminal`, `logging`, `exit`: output, logs and exit codes.

#[macro_use]
mod terminal;

mod admin;
mod auth;
mod certs;
mod client;
mod cluster;
mod config;
mod confirm;
mod connector;
mod demo;
mod derived;
mod exit;
mod import;
mod ingest;
mod inspect;
mod logging;
mod print;
mod privacy;
mod project;
mod role;
mod rows;
mod sql;
mod table;

use ::sql_dialect::parse::STACK_BYTES;
use anyhow::Result;
use clap::{CommandFactory, Parser, Subcommand};
use common::time::Timing;
use runner::execute::worker::{BLOCKING_THREADS, WorkerPriority, lower_priority};
use std::process::ExitCode;

/// A wide-column store on object storage that keeps SQL-defined tables up to date.
#[derive(Debug, Parser)]
#[command(name = "stele", version, propagate_version = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    trust: client::TrustArgs,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run all roles in one process on a local folder.
    Up(role::UpArgs),
    /// Run an example project: load events, build derived tables, and query them.
    Demo(demo::DemoArgs),
    /// Run a master, bootstrap a cluster, or restore the masters' state from a checkpoint.
    Master(role::MasterCommand),
    /// Run a tablet server.
    Tabletserver(role::TabletServerArgs),
    /// Run a gateway.
    Gateway(role::GatewayArgs),
    /// Compute the due windows of one derived table.
    Updater(role::UpdaterArgs),
    /// Run sources and exports in a process of their own.
    Connector(role::ConnectorArgs),
    /// Keep a Kubernetes pod for each derived table with `runner: pod`.
    Controller(role::ControllerArgs),
    /// Execute runs for the parent process.
    #[command(hide = true)]
    Worker,
    /// Execute queries and compile projects for the parent gateway.
    #[command(hide = true)]
    QueryWorker,
    /// Execute query stages beside the parent tablet server.
    #[command(hide = true)]
    StageWorker,
    /// Run a cluster of several processes.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Show the available and the effective settings of a role.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Log in to a cluster, and save the token for later commands.
    ///
    /// The variables STELE_TOKEN and STELE_TOKEN_FILE take precedence over a saved login.
    Login(auth::LoginArgs),
    /// Delete the saved login of a cluster, and revoke its refresh token at the OIDC provider. An API token stays valid.
    Logout(client::UrlArgs),
    /// Manage API tokens and quotas, and show roles and the audit log.
    Auth(auth::AuthArgs),
    /// Create certificates for TLS.
    #[command(subcommand)]
    Certs(certs::CertsCommand),
    /// Infer, create, change, list, show and delete tables.
    #[command(subcommand)]
    Table(table::TableCommand),
    /// Read rows by key.
    #[command(subcommand)]
    Rows(rows::RowsCommand),
    /// Load CSV, JSON, Parquet or Arrow files into a table.
    Ingest(Box<ingest::IngestArgs>),
    /// Run a SQL query, or start an interactive shell.
    Sql(sql::SqlArgs),
    /// Verify a stored object, and show its contents.
    #[command(subcommand)]
    Inspect(inspect::InspectCommand),
    /// Monitor the cluster, and manage servers, tablets, snapshots, clones and backups.
    #[command(subcommand)]
    Admin(admin::AdminCommand),
    /// Develop, deploy and operate derived tables.
    #[command(subcommand)]
    Derived(derived::DerivedCommand),
    /// Replicate tables from PostgreSQL, MySQL, MariaDB, MongoDB and Kafka.
    #[command(subcommand)]
    Source(connector::SourceCommand),
    /// Show and control the copies of derived tables in other databases.
    #[command(subcommand)]
    Export(connector::operate::OperateCommand),
    /// Erase data subjects, and show the receipts.
    #[command(subcommand)]
    Privacy(privacy::PrivacyCommand),
    /// Convert a dbt project, or copy the history of metrics from Prometheus.
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Print the script with which a shell completes commands and options.
    ///
    /// For example, add `source <(stele completions bash)` to ~/.bashrc.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

/// Planning and running small queries is a good deal of `malloc`: with glibc's it was 15 % of what it took to build 1,000 derived tables.
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(e) => return refused(&e),
    };
    // The stack of the main thread is too small for deep SQL, and cannot be changed.
    match std::thread::Builder::new().name("main".into()).stack_size(STACK_BYTES).spawn(move || execute(cli)) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        Err(e) => {
            eprintln!("error: cannot start a thread: {e}");
            ExitCode::FAILURE
        }
    }
}

fn execute(cli: Cli) -> ExitCode {
    if let Err(e) = install_timing(&cli.command) {
        logging::report_fatal(&e);
        return ExitCode::FAILURE;
    }
    cli.trust.install();
    operations::deploy::connectors::set_driver_check(connector_drivers::check);
    // Connections and the disk cache need more than the usual soft limit. Both adapt to the limit that is in force.
    let _ = common::open_files::raise_limit();
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.thread_stack_size(STACK_BYTES);
    match cli.command {
        // Before there are other threads: they do as this one.
        Command::Worker | Command::QueryWorker | Command::StageWorker => {
            lower_priority(if matches!(cli.command, Command::Worker) { WorkerPriority::Last } else { WorkerPriority::Behind });
            runtime.max_blocking_threads(BLOCKING_THREADS);
        }
        // Requests, the log and the master have threads of their own.
        Command::Up(_) | Command::Demo(_) | Command::Gateway(_) => {
            runtime.on_thread_start(|| lower_priority(WorkerPriority::Behind));
        }
        _ => {}
    }
    let runtime = runtime.enable_all().build();
    let done = runtime.map_err(anyhow::Error::from).and_then(|runtime| runtime.block_on(run(cli.command)));
    match done {
        Ok(code) => code,
        // The reader of our output has left: nothing is wrong.
        Err(e) if is_broken_pipe(&e) => ExitCode::SUCCESS,
        Err(e) => {
            logging::report_fatal(&e);
            ExitCode::FAILURE
        }
    }
}

/// In `stele up`, the gateway that would retry a write ends together with the tablet server.
fn install_timing(command: &Command) -> Result<()> {
    let timing = Timing::from_env()?;
    let is_one_process = matches!(command, Command::Up(_) | Command::Demo(_));
    let timing = if is_one_process { timing } else { timing.with_remote_retries() };
    Ok(timing.install()?)
}

/// Help that was asked for, or what is wrong with the options. By itself clap ends with 2 then, which says here that something changes.
fn refused(e: &clap::Error) -> ExitCode {
    // Nobody may read it any more.
    if !e.use_stderr() {
        let _ = e.print();
        return ExitCode::SUCCESS;
    }
    // clap echoes the wrong argument, which may hold control characters.
    let _ = std::io::Write::write_all(&mut std::io::stderr(), print::escape(&e.to_string()).as_bytes());
    ExitCode::FAILURE
}

async fn run(command: Command) -> Result<ExitCode> {
    match command {
        Command::Up(args) => role::up(args).await,
        Command::Demo(args) => demo::run(args).await,
        Command::Master(args) => role::master(args).await,
        Command::Tabletserver(args) => role::tabletserver(args).await,
        Command::Gateway(args) => role::gateway(args).await,
        Command::Updater(args) => role::updater(args).await,
        Command::Connector(args) => role::connector(args).await,
        Command::Source(command) => connector::source(command).await,
        Command::Export(command) => connector::export(command).await,
        Command::Controller(args) => role::controller(args).await,
        Command::Worker => role::worker().await,
        Command::QueryWorker => {
            logging::start("warn")?;
            tls::inherit()?;
            ::gateway::query_worker::serve().await?;
            Ok(ExitCode::SUCCESS)
        }
        Command::StageWorker => role::stage_worker().await,
        Command::Cluster(command) => cluster::run(command).await,
        Command::Config(command) => config::run(command),
        Command::Login(args) => auth::login(args).await,
        Command::Logout(args) => auth::logout(args).await,
        Command::Auth(args) => auth::run(args).await,
        Command::Certs(command) => certs::run(command).await,
        Command::Table(command) => table::run(command).await,
        Command::Rows(command) => rows::run(command).await,
        Command::Ingest(args) => ingest::run(*args).await,
        Command::Privacy(command) => privacy::run(command).await,
        Command::Import(command) => import::run(command).await,
        Command::Sql(args) => sql::run(args).await,
        Command::Inspect(command) => inspect::run(command).await,
        Command::Admin(command) => admin::run(command).await,
        Command::Derived(command) => derived::run(command).await,
        Command::Completions { shell } => print_completions(shell),
    }
}

fn print_completions(shell: clap_complete::Shell) -> Result<ExitCode> {
    // The generator would offer hidden commands, and panics if it cannot write.
    let (all, mut script) = (Cli::command(), Vec::new());
    let visible = all.get_subcommands().filter(|command| !command.is_hide_set());
    let mut command = clap::Command::new("stele").version(env!("CARGO_PKG_VERSION")).args(all.get_arguments()).subcommands(visible);
    clap_complete::generate(shell, &mut command, "stele", &mut script);
    terminal::write(&String::from_utf8(script)?);
    Ok(ExitCode::SUCCESS)
}

fn is_broken_pipe(e: &anyhow::Error) -> bool {
    e.chain().any(|cause| cause.downcast_ref::<std::io::Error>().is_some_and(|io| io.kind() == std::io::ErrorKind::BrokenPipe))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_are_consistent() {
        Cli::command().debug_assert();
    }
}
