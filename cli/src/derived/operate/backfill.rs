//! `backfill`: marks time ranges for recomputation, and optionally shows progress until they are published.

use super::status::{permanent_failure, waiting_windows};
use crate::client::{ChangeArgs, Client};
use crate::derived::support::applied::{TablesArgs, TimesArgs};
use crate::print;
use anyhow::{Result, bail};
use clap::Args;
use common::time::Micros;
use indicatif::{ProgressBar, ProgressStyle};
use operations::api::DefinitionView;
use reqwest::Method;
use serde_json::json;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// How often progress is asked for.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Options of `backfill`.
#[derive(Clone, Debug, Args)]
pub struct BackfillArgs {
    #[command(flatten)]
    tables: TablesArgs,
    #[command(flatten)]
    times: TimesArgs,
    /// Make downstream tables wait until the whole range is published, or until the table is paused or fails permanently.
    #[arg(long)]
    hold_downstream: bool,
    /// Include the windows that an earlier, shorter retention has frozen. Load their expired input rows again first, or their results are lost.
    #[arg(long)]
    unfreeze: bool,
    /// Release the downstream tables that a backfill holds, without starting a new backfill.
    #[arg(long, conflicts_with_all = ["hold_downstream", "unfreeze", "from", "to", "wait"])]
    release: bool,
    /// Show progress until all windows are published. `stele derived status` also shows it.
    #[arg(long)]
    wait: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    url: ChangeArgs,
}

/// Runs the command.
pub async fn run(args: BackfillArgs) -> Result<ExitCode> {
    let client = args.url.client()?;
    let tables = args.tables.some(&client).await?;
    let body = json!({
        "from": args.times.from.map(Micros::to_rfc3339), "to": args.times.to.map(Micros::to_rfc3339), "hold_downstream": args.hold_downstream,
        "unfreeze": args.unfreeze,
    });
    let (verb, outcome) = if args.release { ("release", "no longer holds its readers") } else { ("backfill", "is due again") };
    for table in &tables {
        let request = client.request(Method::POST, &["derived", table, verb]);
        client.done(if args.release { request } else { request.json(&body) }).await?;
        if !args.release {
            args.times.warn_if_ignored(&client, table).await;
        }
        if !args.json {
            println!("{table} {outcome}");
        }
    }
    let began = Instant::now();
    let windows = if args.wait { Some(follow(&client, &tables).await?) } else { None };
    if args.json {
        println!("{:#}", json!({ "order": verb, "tables": tables, "windows_published": windows }));
    } else if let Some(windows) = windows {
        println!("{} published anew in {}", print::count(windows, "window"), print::time(began.elapsed()));
    }
    Ok(ExitCode::SUCCESS)
}

/// Shows progress until no backfill of these tables is left; how many windows they had.
async fn follow(client: &Client, tables: &[String]) -> Result<u64> {
    let bar = ProgressBar::new(0).with_style(ProgressStyle::with_template("  {bar:30} {pos}/{len} windows  {elapsed}  {msg}")?);
    // The last count of each table.
    let mut counts = vec![0; tables.len()];
    loop {
        let (mut windows, mut done, mut is_over) = (0, 0, true);
        for (table, count) in tables.iter().zip(&mut counts) {
            let applied: DefinitionView = client.get(&["derived", table]).await?;
            if let Some(backfill) = applied.backfill {
                (*count, windows, done) = (backfill.windows, windows + backfill.windows, done + backfill.done);
                is_over = false;
            }
        }
        let all: u64 = counts.iter().sum();
        if is_over {
            bar.finish_and_clear();
            waiting_windows(client, tables).await?.iter().for_each(|waiting| eprintln!("not published yet: {waiting}"));
            return Ok(all);
        }
        bar.set_length(all);
        // Tables that are done are no longer told of.
        bar.set_position(all - windows + done);
        if let Some(sentence) = permanent_failure(client, tables).await? {
            bar.finish_and_clear();
            bail!("{done} of {windows} windows are published; {sentence}");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
