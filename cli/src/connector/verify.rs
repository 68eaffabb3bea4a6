//! `stele source verify`: requests a verification, follows it, and prints its results.

use crate::client::{ChangeArgs, Client, Unreachable};
use crate::print::{Grid, escape_line};
use anyhow::{Result, bail, ensure};
use clap::Args;
use protocol::connectors::verification::{Verdict, Verification};
use protocol::connectors::{ConnectorState, ConnectorStatus, TableStatus};
use reqwest::Method;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the source may fail, or the gateway be unreachable, before the command gives up.
const MAX_OUTAGE: Duration = Duration::from_secs(15);

/// Options of `stele source verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// The source's name, as `list` shows it.
    name: String,
    /// Verify only this table, as dataset.name. It can be repeated.
    #[arg(long)]
    table: Vec<String>,
    /// Repair nothing, and fail if a row differs.
    #[arg(long)]
    dry_run: bool,
    /// Only start the verification.
    #[arg(long)]
    no_wait: bool,
    /// Start nothing, and show the last verification. If it still runs, wait for it, unless --no-wait is given.
    #[arg(long, conflicts_with_all = ["table", "dry_run"])]
    last: bool,
    /// Cancel the running verification.
    #[arg(long, conflicts_with_all = ["table", "dry_run", "no_wait", "last", "json"])]
    cancel: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    url: ChangeArgs,
}

pub(super) async fn run(args: VerifyArgs) -> Result<()> {
    let (client, name) = (args.url.client()?, args.name.as_str());
    let path = ["connectors", "source", name, "verify"];
    if args.cancel {
        client.done(client.request(Method::DELETE, &path)).await?;
        println!("{name}: verification cancelled");
        return Ok(());
    }
    let mut verification: Verification = if args.last {
        client.get(&path).await?
    } else {
        ensure_running(&client.get(&path[..3]).await?)?;
        let mut query: Vec<_> = args.table.iter().map(|table| ("table", table.clone())).collect();
        query.push(("dry_run", args.dry_run.to_string()));
        client.json(client.request(Method::POST, &path).query(&query)).await?
    };
    ensure!(verification.id != 0, "source '{name}' has not been verified: run the command without --last");
    if !args.no_wait {
        verification = follow(&client, &path, verification).await?;
    }
    match args.json {
        true => println!("{}", serde_json::to_string_pretty(&verification)?),
        false => print!("{}", render(&verification)),
    }
    conclude(&verification)
}

fn ensure_running(status: &ConnectorStatus) -> Result<()> {
    // A source with a stopped table is failing too, but its other tables advance.
    let advances = |table: &TableStatus| table.error.is_none() && table.lag_ms.is_none_or(|ms| Duration::from_millis(ms) < MAX_OUTAGE);
    let is_partly_stopped = status.table_states.iter().any(|table| table.error.is_some()) && status.table_states.iter().any(advances);
    let is_down = matches!(status.state, ConnectorState::Failing | ConnectorState::Waiting)
        && !is_partly_stopped
        && status.failing_ms.is_some_and(|ms| Duration::from_millis(ms) > MAX_OUTAGE);
    if is_down || status.state == ConnectorState::Paused {
        let why = status.error.as_deref().unwrap_or("resume it");
        bail!("{} is {}, and is verified only while it streams: {why}", status.id, status.state.name());
    }
    Ok(())
}

async fn follow(client: &Client, path: &[&str; 4], mut verification: Verification) -> Result<Verification> {
    let (id, mut answered) = (verification.id, Instant::now());
    while verification.is_running {
        tokio::time::sleep(POLL_INTERVAL).await;
        let (status, present): (ConnectorStatus, Verification) = match tokio::try_join!(client.get(&path[..3]), client.get(path)) {
            Err(error) if error.is::<Unreachable>() && answered.elapsed() < MAX_OUTAGE => continue,
            answers => answers?,
        };
        answered = Instant::now();
        ensure!(present.id <= id, "another verification has replaced this one: run the command with --last");
        // Another gateway may not know the request yet.
        if present.id == id {
            verification = present;
        }
        if verification.is_running {
            ensure_running(&status)
                .map_err(|error| anyhow::anyhow!("{error}; the verification continues with it, unless you --cancel it"))?;
        }
    }
    Ok(verification)
}

fn render(verification: &Verification) -> String {
    let (mut grid, mut notes) = (Grid::with(&["table", "result", ">rows", ">skipped", ">missing", ">extra", ">changed"]), String::new());
    for result in &verification.tables {
        let counts = [result.rows, result.skipped, result.missing, result.extra, result.changed].map(|count| count.to_string());
        grid.push([result.table.clone(), result.verdict.name().to_owned()].into_iter().chain(counts).collect());
        let partial = result.is_partial.then_some("too much differed to compare row by row, so the counts are lower bounds");
        let remarks = partial.into_iter().chain(result.copied.then_some("a new copy replaces the table")).chain(result.error.as_deref());
        notes.extend(remarks.map(|remark| format!("{}: {}\n", result.table, escape_line(remark))));
    }
    grid.render("", 160) + &notes
}

fn conclude(verification: &Verification) -> Result<()> {
    let with = |verdicts: &[Verdict]| {
        let tables = verification.tables.iter().filter(|result| verdicts.contains(&result.verdict));
        tables.map(|result| result.table.as_str()).collect::<Vec<_>>().join(", ")
    };
    let (differing, unknown) = (with(&[Verdict::Differs]), with(&[Verdict::Failed, Verdict::Cancelled]));
    let remedy = if verification.dry_run { "run the command without --dry-run to repair them" } else { "a new copy did not repair them" };
    ensure!(differing.is_empty(), "rows of {differing} differ from the source: {remedy}");
    ensure!(unknown.is_empty(), "{unknown} could not be verified");
    Ok(())
}
