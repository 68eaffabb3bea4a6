//! Orders to the runner about tables of a cluster.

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

/// Orders about tables.
#[derive(Debug, Subcommand)]
pub enum OrderCommand {
    /// Compute tables anew, or some of their times, whatever their schedules say. The cluster does it, whoever looks on.
    #[command(visible_alias = "run")]
    Backfill(backfill::BackfillArgs),
    /// Make times of tables due as if their inputs had changed there; schedules and intervals say when they run.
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
    /// End a run, or all runs of a table, wherever they are; what they computed stays due. Exit code 2 if one was under way.
    Cancel {
        /// A run's number, or dataset.name.
        run: String,
        /// Let it begin again at once; else the table rests until `stele derived resume`.
        #[arg(long)]
        again: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
    /// Compare all rows of tables with what their runs have published; exit code 2 if something is wrong.
    Verify {
        #[command(flatten)]
        tables: TablesArgs,
        /// Have computed anew what is wrong.
        #[arg(long)]
        repair: bool,
        /// Build a table that cannot be read anew also if it has frozen windows: they lose their rows.
        #[arg(long, requires = "repair")]
        drop_frozen: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
    /// Let tables rest: their last good versions serve.
    Pause {
        #[command(flatten)]
        tables: TablesArgs,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
    /// End tables' rest, and try again what has failed.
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

/// Does it.
pub async fn run(command: OrderCommand) -> Result<ExitCode> {
    match command {
        OrderCommand::Backfill(args) => return backfill::run(args).await,
        OrderCommand::Cancel { run, again, json, url } => return cancel(&url.client()?, &run, again, json).await,
        OrderCommand::Verify { tables, repair, drop_frozen, json, url } => {
            let client = url.client()?;
            return verify::run(&client, tables.names(&client).await?, (repair, drop_frozen), json).await;
        }
        OrderCommand::Invalidate { tables, times, json, url } => {
            let range = json!({ "from": times.from.map(Micros::to_rfc3339), "to": times.to.map(Micros::to_rfc3339) });
            order(&url, &tables, "invalidate", &range, "is due", json).await?;
        }
        OrderCommand::Pause { tables, json, url } => order(&url, &tables, "pause", &json!({}), "rests", json).await?,
        OrderCommand::Resume { tables, json, url } => order(&url, &tables, "resume", &json!({}), "runs again", json).await?,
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
        let then = if again { "it begins again" } else { "its table rests until `stele derived resume`" };
        ended.iter().for_each(|r| println!("run {} of {} has ended; {then}", r["run"], r["table"].as_str().unwrap_or_default()));
        match place {
            _ if !ended.is_empty() => {}
            "runs" => println!("run {run} was cancelled before"),
            _ => println!("no run of {run} was under way{}", if again { "" } else { "; it rests until `stele derived resume`" }),
        }
    }
    Ok(if ended.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(CHANGES) })
}
