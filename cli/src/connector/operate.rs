//! The commands that list and control deployed sources and exports.

use crate::client::{ChangeArgs, Client, UrlArgs};
use crate::print::{self, Grid};
use anyhow::{Result, bail};
use bytesize::ByteSize;
use clap::{Args, Subcommand};
use gateway::api::Connectors;
use protocol::connectors::{ConnectorKind, ConnectorState, ConnectorStatus, TableCondition, TableStatus};
use reqwest::Method;
use std::collections::HashSet;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// `--wait` gives up on a connector that has had an error for this long.
const MAX_FAILING_MS: u64 = 15_000;
/// A database keeps up to this much log for a source that is up to date.
const MIN_SHOWN_LOG_BYTES: u64 = 64 << 20;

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
    /// Continue after `pause`, or try again after an incompatible change or a stopped table.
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
    // The status goes with the connector, and may name what stays in the other database.
    let last = if action.is_none() { fetch(&client, kind, Some(&name)).await.unwrap_or_default() } else { Vec::new() };
    client.done(client.request(if action.is_some() { Method::POST } else { Method::DELETE }, &path).query(parameter.as_slice())).await?;
    println!("{name}: {} requested", action.unwrap_or("removal"));
    for status in &last {
        for remark in status.detail.iter().filter(|_| status.state == ConnectorState::Paused).chain(&status.warnings) {
            eprintln!("last status of {name}: {}", print::escape(remark));
        }
    }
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
        catch_up(client, kind, name, |_| true).await?;
    }
    let connectors = fetch(client, kind, name).await?;
    match json {
        true => println!("{}", serde_json::to_string_pretty(&Connectors { connectors })?),
        false => print!("{}", render(&connectors)),
    }
    Ok(())
}

/// Waits until connectors have delivered all changes before the call. Of a source's tables, only the `is_awaited` ones count.
pub async fn catch_up(client: &Client, kind: ConnectorKind, name: Option<&str>, is_awaited: impl Fn(&TableStatus) -> bool) -> Result<()> {
    let (began, mut reported) = (Instant::now(), HashSet::new());
    loop {
        let (waited, mut behind) = (began.elapsed(), fetch(client, kind, name).await?);
        let is_recent = |lag_ms: Option<u64>| lag_ms.is_some_and(|lag| Duration::from_millis(lag) < waited);
        behind.retain(|status| {
            if status.table_states.iter().all(&is_awaited) {
                return status.state != ConnectorState::Streaming || !is_recent(status.lag_ms);
            }
            let mut awaited = status.table_states.iter().filter(|table| is_awaited(table));
            status.state == ConnectorState::Starting
                || !awaited.all(|table| table.state == TableCondition::Following && is_recent(table.lag_ms))
        });
        if behind.is_empty() {
            return Ok(());
        }
        // The error of a table that is not awaited can be old, so it counts only once the others have had their time.
        let has_failed = |status: &ConnectorStatus| {
            let is_excused = status.table_states.iter().any(|table| table.error.is_some() && !is_awaited(table));
            status.failing_ms > Some(MAX_FAILING_MS) && (!is_excused || waited > Duration::from_millis(MAX_FAILING_MS))
        };
        if let Some(stuck) = behind.iter().find(|status| status.state == ConnectorState::Paused || has_failed(status)) {
            bail!("{} is {}: {}", stuck.id, stuck.state.name(), stuck.error.as_deref().unwrap_or("resume it"));
        }
        for status in &behind {
            if let Some(error) = status.error.as_ref().filter(|_| reported.insert(status.id.name.clone())) {
                eprintln!("waiting for {}: {error}", status.id);
            }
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
        let kept = status.retained_log.filter(|log| log.bytes >= MIN_SHOWN_LOG_BYTES && log.warning().is_none());
        let kept = kept.map(|log| format!("the database keeps {} of log for it", ByteSize::b(log.bytes).display().iec()));
        let remarks = status.error.iter().chain(&status.detail).chain(&status.warnings).chain(&kept);
        notes.extend(remarks.map(|remark| format!("{name}: {}\n", print::escape(remark))));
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
    grid.render("", 160) + &notes + &render_tables(connectors)
}

/// The tables that are behind their source, or in which values became null.
fn render_tables(connectors: &[ConnectorStatus]) -> String {
    let tables = connectors.iter().flat_map(|status| &status.table_states);
    let notable: Vec<_> = tables.filter(|table| table.state != TableCondition::Following || table.null_values > 0).collect();
    let mut grid = Grid::with(&["table", "state", ">lag", ">null values", "error"]);
    for TableStatus { table, state, lag_ms, error, null_values } in &notable {
        let lag = lag_ms.map(|ms| print::time(Duration::from_millis(ms))).unwrap_or_default();
        grid.push(vec![table.clone(), state.name().to_owned(), lag, null_values.to_string(), error.clone().unwrap_or_default()]);
    }
    if notable.is_empty() { String::new() } else { format!("\n{}", grid.render("", 1000)) }
}
