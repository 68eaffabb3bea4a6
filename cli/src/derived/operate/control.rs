//! Operator commands for deployed tables: `backfill`, `invalidate`, `cancel`, `verify`, `pause` and `resume`.

use super::{backfill, verify};
use crate::client::{ChangeArgs, Client};
use crate::derived::support::applied::{TablesArgs, TimesArgs};
use crate::exit::CHANGES;
use anyhow::Result;
use clap::Subcommand;
use common::time::Micros;
use reqwest::Method;
use serde_json::{Value, json};
use std::process::ExitCode;

/// Subcommands that control the runs of deployed tables.
#[derive(Debug, Subcommand)]
pub enum ControlCommand {
    /// Recompute tables, or a time range of them, regardless of their schedules. The backfill continues after this command exits.
    #[command(visible_alias = "run")]
    Backfill(backfill::BackfillArgs),
    /// Mark a time range of tables as dirty, as if their inputs had changed. It is recomputed according to their schedules and
    /// intervals.
    Invalidate {
        #[command(flatten)]
        tables: TablesArgs,
        #[command(flatten)]
        times: TimesArgs,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
    /// Cancel a run, or all runs of a table. Their windows remain due. Exit code 2: a run was cancelled.
    Cancel {
        /// A run id, or a table as dataset.name.
        run: String,
        /// Let the run restart immediately. Without this option, the table is paused until `stele derived resume`.
        #[arg(long)]
        again: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
    /// Check all stored rows of tables against what their runs published. Exit code 2: damage was found.
    Verify {
        #[command(flatten)]
        tables: TablesArgs,
        /// Recompute the damaged data.
        #[arg(long)]
        repair: bool,
        /// Rebuild an unreadable table even if it has frozen windows. Those windows lose their rows.
        #[arg(long, requires = "repair")]
        drop_frozen: bool,
        /// Also evaluate the SQL again, and compare its result with the stored rows. It costs as much as a rebuild.
        #[arg(long)]
        recompute: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
    /// Pause the runs of tables. Their last published versions stay readable.
    Pause {
        #[command(flatten)]
        tables: TablesArgs,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
    /// Resume paused tables, and retry failed runs.
    Resume {
        #[command(flatten)]
        tables: TablesArgs,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
}

/// Runs the command.
pub async fn run(command: ControlCommand) -> Result<ExitCode> {
    match command {
        ControlCommand::Backfill(args) => return backfill::run(args).await,
        ControlCommand::Cancel { run, again, json, url } => return cancel(&url.client()?, &run, again, json).await,
        ControlCommand::Verify { tables, repair, drop_frozen, recompute, json, url } => {
            return verify::run(&url.client()?, &tables, (repair, drop_frozen), recompute, json).await;
        }
        ControlCommand::Invalidate { tables, times, json, url } => {
            let range = json!({ "from": times.from.map(Micros::to_rfc3339), "to": times.to.map(Micros::to_rfc3339) });
            order(&url, &tables, "invalidate", &range, "is due", json).await?;
            let client = url.client()?;
            for table in tables.names(&client).await? {
                times.warn_if_ignored(&client, &table).await;
            }
        }
        ControlCommand::Pause { tables, json, url } => order(&url, &tables, "pause", &json!({}), "is paused", json).await?,
        ControlCommand::Resume { tables, json, url } => order(&url, &tables, "resume", &json!({}), "is resumed", json).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn order(url: &ChangeArgs, tables: &TablesArgs, verb: &str, body: &Value, outcome: &str, json: bool) -> Result<()> {
    let client = url.client()?;
    let tables = tables.some(&client).await?;
    for table in &tables {
        client.done(client.request(Method::POST, &["derived", table, verb]).json(body)).await?;
        if !json {
            println!("{table} {outcome}");
        }
    }
    if json {
        println!("{:#}", json!({ "order": verb, "tables": tables }));
    }
    Ok(())
}

async fn cancel(client: &Client, run: &str, again: bool, json: bool) -> Result<ExitCode> {
    let place = if run.parse::<u64>().is_ok() { "runs" } else { "derived" };
    let found: Value = client.put_json(Method::POST, &[place, run, "cancel"], &json!({ "again": again })).await?;
    let ended: Vec<&Value> = found["cancelled"].as_array().into_iter().flatten().collect();
    if json {
        println!("{}", serde_json::to_string_pretty(&found)?);
    } else {
        let then = if again { "it restarts" } else { "its table is paused until `stele derived resume`" };
        ended.iter().for_each(|r| println!("run {} of {} has ended; {then}", r["run"], r["table"].as_str().unwrap_or_default()));
        match place {
            _ if !ended.is_empty() => {}
            "runs" => println!("run {run} was already cancelled"),
            _ => println!("no run of {run} was active{}", if again { "" } else { "; it is paused until `stele derived resume`" }),
        }
    }
    Ok(if ended.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(CHANGES) })
}
