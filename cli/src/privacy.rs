//! `stele privacy`: erases subjects, and shows the receipts.

use crate::client::{ChangeArgs, Client, UrlArgs};
use crate::print::{Grid, count};
use anyhow::{Context, Result};
use clap::Subcommand;
use gateway::api::Erasures;
use operations::erasure::{Erasure, ErasureRequest, ErasureState};
use reqwest::Method;
use std::process::ExitCode;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Subcommands of `stele privacy`.
#[derive(Debug, Subcommand)]
pub enum PrivacyCommand {
    /// Erase subjects from all tables and files, and print the receipt. This cannot be undone.
    Erase {
        /// The values of the subject column.
        #[arg(required = true, value_name = "SUBJECT", allow_negative_numbers = true)]
        subjects: Vec<String>,
        /// The kind of the subjects, if the tables declare several.
        #[arg(long)]
        kind: Option<String>,
        /// Return once the erasure is recorded.
        #[arg(long)]
        no_wait: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
    /// Show the progress or the receipt of an erasure.
    Receipt {
        /// The erasure id.
        id: u64,
        /// Wait until the erasure is done.
        #[arg(long)]
        wait: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: UrlArgs,
    },
    /// List erasures, newest first.
    List {
        #[command(flatten)]
        url: UrlArgs,
    },
}

/// Runs the command.
pub async fn run(command: PrivacyCommand) -> Result<ExitCode> {
    match command {
        PrivacyCommand::Erase { subjects, kind, no_wait, json, url } => {
            let client = url.client()?;
            let erasure = client.put_json(Method::POST, &["privacy", "erasures"], &ErasureRequest { subjects, kind }).await?;
            show(&if no_wait { erasure } else { follow(&client, erasure).await? }, json)?;
        }
        PrivacyCommand::Receipt { id, wait, json, url } => {
            let client = Client::new(&url.url)?;
            let erasure = fetch(&client, id).await?;
            show(&if wait { follow(&client, erasure).await? } else { erasure }, json)?;
        }
        PrivacyCommand::List { url } => {
            let Erasures { erasures } = Client::new(&url.url)?.get(&["privacy", "erasures"]).await?;
            let row = |e: Erasure| {
                vec![e.id.to_string(), e.state.name().into(), e.subjects.to_string(), e.requested_at, e.finished_at.unwrap_or_default()]
            };
            print_grid(&["erasure", "state", "subjects", "requested", "finished"], erasures.into_iter().map(row));
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn fetch(client: &Client, id: u64) -> Result<Erasure> {
    client.get(&["privacy", "erasures", &id.to_string()]).await
}

/// Reports the steps of an erasure until it is done.
async fn follow(client: &Client, mut erasure: Erasure) -> Result<Erasure> {
    let (id, mut reported) = (erasure.id, String::new());
    while erasure.state != ErasureState::Done {
        if reported != status(&erasure) {
            reported = status(&erasure);
            eprintln!("{reported}");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        erasure = fetch(client, id).await.with_context(|| format!("erasure {id} continues: run `stele privacy receipt {id} --wait`"))?;
    }
    Ok(erasure)
}

fn status(erasure: &Erasure) -> String {
    let waiting = erasure.waiting_for.as_ref().map(|what| format!(", waiting for {what}")).unwrap_or_default();
    let finished = erasure.finished_at.as_ref().map(|at| format!(" at {at}")).unwrap_or_default();
    let what = match erasure.subjects {
        0 => format!("earlier subjects in {}", count(erasure.copies.len() as u64, "table")),
        subjects => count(subjects, "subject"),
    };
    format!("erasure {} of {what}: {}{waiting}{finished}", erasure.id, erasure.state.name())
}

fn show(erasure: &Erasure, json: bool) -> Result<()> {
    if json {
        println!("{}", serde_json::to_string_pretty(erasure)?);
        return Ok(());
    }
    println!("{}", status(erasure));
    if !erasure.tables.is_empty() {
        let rows = erasure.tables.iter().map(|t| vec![t.table.clone(), t.rows_deleted.to_string(), t.purged.to_string()]);
        print_grid(&["table", "rows deleted", "files rewritten"], rows);
    }
    for environment in &erasure.dropped_environments {
        println!("dropped environment {environment}");
    }
    for place in &erasure.remains {
        println!("may remain until {}: {} ({}): {}", place.until, place.name, place.kind, place.detail);
    }
    Ok(())
}

fn print_grid(headings: &[&str], rows: impl Iterator<Item = Vec<String>>) {
    let mut grid = Grid::with(headings);
    rows.for_each(|row| grid.push(row));
    print!("{}", grid.render("", usize::MAX));
}
