//! The commands that list and control deployed sources and exports.

use crate::client::{ChangeArgs, Client, UrlArgs};
use crate::print::{self, Grid};
use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use gateway::api::Connectors;
use protocol::connectors::{ConnectorKind, ConnectorState, ConnectorStatus};
use reqwest::Method;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// `--wait` gives up on a connector that has had an error for this long.
const MAX_FAILING_MS: u64 = 15_000;

/// The subcommands that sources and exports share.
#[derive(Debug, Subcommand)]
pub enum OperateCommand {
    /// Show the state and the lag.
    #[command(visible_alias = "status")]
    List {
        /// Show only this one.
        name: Option<String>,
        /// Wait until all changes made so far are delivered. Fail if that is not possible.
        #[arg(long)]
        wait: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: UrlArgs,
    },
    /// Stop delivering changes until `resume`.
    Pause(Named),
    /// Continue after `pause`, or try again after an incompatible change.
    Resume(Named),
    /// Copy all rows again.
    Resnapshot {
        #[command(flatten)]
        connector: Named,
        /// Copy only this table, as dataset.name.
        #[arg(long)]
        table: Option<String>,
    },
    /// Stop for good, and keep the rows. Remove it from the project too, or the next apply deploys it again.
    Remove {
        #[command(flatten)]
        connector: Named,
        /// Do not clean up the other database. A replication slot must then be dropped by hand.
        #[arg(long)]
        force: bool,
    },
}

/// One connector of a cluster.
#[derive(Debug, Args)]
pub struct Named {
    /// The name, as `list` shows it.
    name: String,
    #[command(flatten)]
    url: ChangeArgs,
}

/// Runs the command.
pub async fn run(kind: ConnectorKind, command: OperateCommand) -> Result<()> {
    let (Named { name, url }, action, parameter) = match command {
        OperateCommand::List { name, wait, json, url } => return list(&Client::new(&url.url)?, kind, name.as_deref(), wait, json).await,
        OperateCommand::Pause(connector) => (connector, Some("pause"), None),
        OperateCommand::Resume(connector) => (connector, Some("resume"), None),
        OperateCommand::Resnapshot { connector, table } => (connector, Some("resnapshot"), table.map(|table| ("table", table))),
        OperateCommand::Remove { connector, force } => (connector, None, Some(("force", force.to_string()))),
    };
    let (client, path): (_, Vec<_>) = (url.client()?, ["connectors", kind.name(), &name].into_iter().chain(action).collect());
    client.done(client.request(if action.is_some() { Method::POST } else { Method::DELETE }, &path).query(parameter.as_slice())).await?;
    println!("{name}: {} requested", action.unwrap_or("removal"));
    Ok(())
}

async fn fetch(client: &Client, kind: ConnectorKind, name: Option<&str>) -> Result<Vec<ConnectorStatus>> {
    Ok(match name {
        Some(name) => vec![client.get(&["connectors", kind.name(), name]).await?],
        None => client.get::<Connectors>(&["connectors"]).await?.connectors.into_iter().filter(|status| status.id.kind == kind).collect(),
    })
}

async fn list(client: &Client, kind: ConnectorKind, name: Option<&str>, wait: bool, json: bool) -> Result<()> {
    if wait {
        catch_up(client, kind, name).await?;
    }
    let connectors = fetch(client, kind, name).await?;
    match json {
        true => println!("{}", serde_json::to_string_pretty(&Connectors { connectors })?),
        false => print!("{}", render(&connectors)),
    }
    Ok(())
}

/// Waits until connectors have delivered all changes before the call.
pub async fn catch_up(client: &Client, kind: ConnectorKind, name: Option<&str>) -> Result<()> {
    let began = Instant::now();
    loop {
        let (waited, mut behind) = (began.elapsed(), fetch(client, kind, name).await?);
        behind.retain(|status| {
            status.state != ConnectorState::Streaming || status.lag_ms.is_none_or(|lag| Duration::from_millis(lag) >= waited)
        });
        if behind.is_empty() {
            return Ok(());
        }
        if let Some(stuck) = behind.iter().find(|status| status.state == ConnectorState::Paused || status.failing_ms > Some(MAX_FAILING_MS))
        {
            bail!("{} is {}: {}", stuck.id, stuck.state.name(), stuck.error.as_deref().unwrap_or("resume it"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// A table of connectors, followed by their errors and warnings.
pub fn render(connectors: &[ConnectorStatus]) -> String {
    let (mut grid, mut notes) = (Grid::with(&["kind", "name", "state", ">lag", ">rows", ">dead letters", "database"]), String::new());
    for status in connectors {
        let lag = status.lag_ms.map(|ms| print::time(Duration::from_millis(ms))).unwrap_or_default();
        let [kind, name, state] = [status.id.kind.name(), &status.id.name, status.state.name()].map(str::to_owned);
        let remarks = status.error.iter().chain(&status.detail).chain(&status.warnings);
        notes.extend(remarks.map(|remark| format!("{name}: {remark}\n")));
        grid.push(vec![
            kind,
            name,
            state,
            lag,
            status.rows.to_string(),
            status.dead_letters.to_string(),
            status.url.clone().unwrap_or_default(),
        ]);
    }
    grid.render("", 160) + &notes
}
