//! `stele admin abandon-wal`: shows the writes that a lost volume takes with it, and reopens its tablets without them.

use super::watch::{POLL_INTERVAL, WaitArgs};
use crate::client::Client;
use crate::confirm;
use crate::print::{Grid, count};
use anyhow::{Result, bail};
use clap::Args;
use gateway::api::LostWal;
use reqwest::Method;
use serde_json::Value;
use std::time::{Duration, Instant};

/// Options of `stele admin abandon-wal`.
#[derive(Debug, Args)]
pub struct AbandonWalArgs {
    /// The id of the server that wrote the WAL, as `stele admin servers` lists it.
    server: u64,
    /// Only list what may be lost.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

/// Runs the command.
pub async fn run(args: &AbandonWalArgs) -> Result<()> {
    let (client, server) = (args.wait.url.client()?, args.server);
    let mut lost = request(&client, server, args.yes).await?;
    if !args.yes && !args.dry_run && !lost.tablets.is_empty() {
        confirm::ask(&format!("giving up the WAL of server {server} cannot be undone:\n{}", listing(&lost)))?;
        lost = request(&client, server, true).await?;
    }
    if args.wait.json {
        println!("{}", serde_json::to_string_pretty(&lost)?);
    } else if lost.tablets.is_empty() {
        println!("no tablet waits for the volume of server {server}");
    } else {
        print!("{}", listing(&lost));
    }
    if !lost.abandoned || lost.tablets.is_empty() || args.wait.no_wait {
        return Ok(());
    }
    wait_until_open(&client, &lost, Duration::from_secs(args.wait.timeout)).await?;
    if !args.wait.json {
        println!("the WAL of server {server} is given up: {} open again", count(lost.tablets.len() as u64, "tablet"));
    }
    Ok(())
}

async fn request(client: &Client, server: u64, confirm: bool) -> Result<LostWal> {
    let request = client.request(Method::POST, &["admin", "servers", &server.to_string(), "abandon-wal"]);
    client.json(request.query(&[("confirm", confirm)])).await
}

fn listing(lost: &LostWal) -> String {
    let mut grid = Grid::with(&["table", "tablet", "effect"]);
    for tablet in &lost.tablets {
        grid.push(vec![tablet.table.clone(), tablet.tablet.to_string(), tablet.effect.clone()]);
    }
    grid.render("", usize::MAX)
}

async fn wait_until_open(client: &Client, lost: &LostWal, timeout: Duration) -> Result<()> {
    let began = Instant::now();
    let mut after = None;
    loop {
        let request = client.request(Method::GET, &["admin", "tablets"]).query(&[("after", &after)]);
        let page: Value = client.json(request).await?;
        let is_closed = |tablet: &&Value| tablet["state"] != "open" && lost.tablets.iter().any(|lost| tablet["id"] == lost.tablet);
        match (page["tablets"].as_array().and_then(|tablets| tablets.iter().find(is_closed)), page["next"].as_str()) {
            (None, None) => return Ok(()),
            (None, Some(next)) => after = Some(next.to_owned()),
            (Some(closed), _) if began.elapsed() > timeout => bail!(
                "the WAL is given up, but tablet {} is not open after {} s: start a tablet server, or see `stele admin tablets`",
                closed["id"],
                timeout.as_secs()
            ),
            (Some(_), _) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}
